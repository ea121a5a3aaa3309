/** What a caller asks of a lock. */

import type { Signal } from '../util.js';
import { checkTime } from './clock.js';
import { WarlockError } from './error.js';
import type { SectionOptions } from './lock.js';
import { toArgument, toCommand, type Command } from './values.js';

const READS_MAX = 16;

export interface Terms {
  name: string;
  also: readonly string[];
  /** The arguments for the mode. */
  mode: Command;
  /** How many may hold the lock together. */
  permits: number;
  /** The keys whose values are to come with the grant. */
  reads: readonly string[];
  wait: number;
  ttl: number;
  maxHold: number;
  signal: Signal | undefined;
  candidate: string | undefined;
  /** That of a job, or 0. */
  period: number;
  /** Whether the library will know which calls the holder makes. */
  isTracked: boolean;
}

/** Throws if an argument is wrong. */
export function termsOf(name: string, options: SectionOptions, candidate?: string): Terms {
  const { wait = Infinity, ttl = 30_000, maxHold = Infinity } = options;
  const { shared, permits, also = [], signal } = options;
  if (wait !== Infinity) checkTime('wait', wait, 0);
  if (maxHold !== Infinity) checkTime('maxHold', maxHold, 1);
  checkTime('ttl', ttl, 1000);
  if (Array.isArray(name) || !Array.isArray(also)) {
    throw new TypeError("lock several names as in lock('a', { also: ['b', 'c'] })");
  }
  if (shared && permits !== undefined) {
    throw new WarlockError('ERR', 'give either shared or permits', 'not-executed', 400);
  }
  return {
    name: toArgument(name) as string,
    also: [...(also as string[])].map(toArgument) as string[],
    mode: permits === undefined ? (shared ? ['SHARED'] : []) : toCommand(['PERMITS', permits]),
    permits: permits ?? (shared ? Infinity : 1),
    reads: options.reads === undefined ? [] : checkedReads(options.reads),
    wait,
    ttl,
    maxHold,
    signal,
    candidate,
    period: 0,
    isTracked: false,
  };
}

function checkedReads(keys: readonly string[]): string[] {
  if (!Array.isArray(keys) || keys.some((it) => typeof it !== 'string')) {
    throw new TypeError("reads is a list of keys, such as ['balance']");
  }
  if (keys.length > READS_MAX) throw new RangeError(`reads has at most ${READS_MAX} keys`);
  return [...new Set<string>(keys)].map(toArgument) as string[];
}

export function namesOf({ name, also }: Terms): string[] {
  return [name, ...also];
}

export function isSameLock(one: Terms, other: Terms): boolean {
  const covers = (all: Terms, some: Terms) => namesOf(some).every((it) => hasName(all, it));
  return one.permits === other.permits && covers(one, other) && covers(other, one);
}

/** The name that a request cannot get until one of these holds ends, if there is any. */
export function blockedName(terms: Terms, holds: Terms[]): string | undefined {
  return namesOf(terms).find((name) => {
    const limits = holds.filter((it) => hasName(it, name)).map((it) => it.permits);
    return limits.length > 0 && [terms.permits, ...limits].some((it) => it <= limits.length);
  });
}

export function hasName(terms: Terms, name: string): boolean {
  return terms.name === name || terms.also.includes(name);
}
