/** Runs a function of the application under a lock: plainly, as a section, or as a job. */

import { checkOptions } from '../util.js';
import type { Lock, Locker, LockOptions, SectionOptions } from './lock.js';
import { acquire, enterAgain, findOuter, inBlock } from './nesting.js';
import { Section } from './section.js';
import { nodeProcess } from './system.js';
import { termsOf, type Terms } from './terms.js';

export const LOCK_OPTIONS = 'wait ttl shared permits also maxHold signal';

const OPTIONS = {
  withLock: `${LOCK_OPTIONS} reentrant`,
  section: `${LOCK_OPTIONS} reads`,
  once: 'wait ttl maxHold signal reads',
};

export interface WithLockOptions extends LockOptions {
  /**
   * If the caller is work that runs under this lock, with the same names and mode, the call shares
   * its grant. The outer call releases, after the inner ones have ended. Only Node has this option.
   */
  reentrant?: boolean;
}

export type OnceOptions = Omit<SectionOptions, 'shared' | 'permits' | 'also'>;

export function withLock<T>(
  locker: Locker,
  name: string,
  work: (lock: Lock) => Promise<T> | T,
  options: WithLockOptions = {},
): Promise<T> {
  const terms = checked('withLock', name, work, options);
  const outer = options.reentrant ? findOuter(locker, terms) : undefined;
  if (outer) return enterAgain(outer, terms, work);
  return acquire(locker, terms, async (granted) => {
    const lock = (await granted)!;
    let result: T;
    try {
      result = await inBlock(lock, work, lock);
    } catch (error) {
      return releaseAndThrow(lock, error);
    }
    await lock.leave();
    return result;
  });
}

export function section<T>(
  locker: Locker,
  name: string,
  work: (section: Section) => Promise<T> | T,
  options: SectionOptions = {},
): Promise<T> {
  return runSection(locker, checked('section', name, work, options), work) as Promise<T>;
}

export function once(
  locker: Locker,
  name: string,
  period: number,
  work: (section: Section) => unknown,
  options: OnceOptions = {},
): Promise<boolean> {
  const terms = checked('once', name, work, options);
  if (!Number.isSafeInteger(period) || period < 1) {
    throw new RangeError('period is a whole number of milliseconds, from 1');
  }
  return runSection(locker, { ...terms, period }, work) as Promise<boolean>;
}

/** The result is that of the work. For a job, it is whether the work was done. */
function runSection(locker: Locker, terms: Terms, work: (section: Section) => unknown) {
  return acquire(locker, terms, async (granted) => {
    const { catalog } = locker;
    // The first read needs the catalog, which can share the round trip of the lock.
    if (!catalog.isLoaded) catalog.load().catch(() => undefined);
    const lock = await granted;
    if (!lock) return false;
    try {
      const section = new Section(lock, catalog, terms);
      const result = await inBlock(lock, work, section);
      await section.commit();
      return terms.period > 0 ? true : result;
    } catch (error) {
      return releaseAndThrow(lock, error);
    }
  });
}

function checked(call: keyof typeof OPTIONS, name: string, work: unknown, options: LockOptions) {
  if (typeof work !== 'function') {
    const period = call === 'once' ? 'period, ' : '';
    throw new TypeError(`call ${call}(name, ${period}function, options)`);
  }
  checkOptions(call, options, OPTIONS[call]);
  const terms = termsOf(name, options);
  terms.isTracked = nodeProcess !== undefined;
  return terms;
}

async function releaseAndThrow(lock: Lock, error: unknown): Promise<never> {
  await lock.release().catch(() => undefined);
  throw error;
}
