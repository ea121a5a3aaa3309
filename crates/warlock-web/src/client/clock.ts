/** The clock of leases, which counts the time that the machine sleeps. */

import { nodeProcess, type Process } from './system.js';

/** In Node, each use of the global calls a getter. */
export const { performance } = globalThis;

/** Linux reports its uptime in steps of 10 ms, so smaller differences are noise. */
const NOISE_MS = 20;

/** The system's clock takes microseconds to read, so `performance.now()` fills in for so long. */
const READING_KEPT_MS = 100;

const last = { steady: -Infinity, dateAhead: NaN };
let offset = nodeProcess ? -Infinity : 0;

/**
 * Milliseconds that include sleep, ignore the date, and are equal in all threads. On macOS and
 * Windows, `hrtime` includes sleep. The standby thread runs this function's source.
 */
export function systemClock(process: Process): number {
  if (process.platform === 'linux') return process.getBuiltinModule('os').uptime() * 1000;
  const time = process.hrtime();
  return time[0] * 1000 + time[1] / 1e6;
}

/** Milliseconds. A page has no clock that counts sleep, and takes a step of the date for sleep. */
export function now(): number {
  const steady = performance.now();
  const dateAhead = Date.now() - steady;
  const step = dateAhead - last.dateAhead;
  if (Math.abs(step) > NOISE_MS || steady > last.steady + READING_KEPT_MS) {
    const gained = nodeProcess ? systemClock(nodeProcess) - performance.now() : offset + step;
    if (gained > offset + NOISE_MS) offset = gained;
    last.steady = steady;
    last.dateAhead = dateAhead;
  }
  return steady + offset;
}

/** Refuses a time in seconds or with a unit, which other interfaces of Warlock take. */
export function checkTime(name: string, ms: number, least: number): void {
  if (!Number.isInteger(ms) || ms < least || ms >= 2 ** 31) {
    throw new RangeError(`${name} is a whole number of milliseconds, from ${least} to 24 days`);
  }
}
