/** The time for which a session may be relied on. The end of a lease is final. */

import { now } from './clock.js';
import { nodeProcess } from './system.js';

/** Clock rates may differ by 5 %. The other 5 % of the TTL are for the holder to stop. */
export const TRUSTED_SHARE = 0.9;

/**
 * Moves the end of a lease, unless the lease is over at `time`. Returns the milliseconds that are
 * left. The standby thread runs this function's source.
 */
export function extendLease(cell: BigInt64Array, time: number, until: number): number {
  for (;;) {
    const stored = Atomics.load(cell, 0);
    const end = Number(stored) > time ? Math.max(Number(stored), Math.floor(until)) : 0;
    if (Atomics.compareExchange(cell, 0, stored, BigInt(end)) === stored) {
      return Math.max(end - time, 0);
    }
  }
}

export class Lease {
  /** The end by the clock of leases, or 0 once the lease is over. Threads share this memory. */
  readonly cell = new BigInt64Array(new (nodeProcess ? SharedArrayBuffer : ArrayBuffer)(8));
  readonly trustedMs: number;
  /** The end when `lasts` has last read it. The other thread reports an earlier one. */
  #knownEnd = 0;

  constructor(
    readonly ttl: number,
    sentAt: number,
  ) {
    this.trustedMs = ttl * TRUSTED_SHARE;
    this.cell[0] = BigInt(Math.floor(sentAt + this.trustedMs));
  }

  /** Reads the clock, and so is right at once after a pause. */
  get leftMs(): number {
    return extendLease(this.cell, now(), 0);
  }

  /** As `leftMs > 0`, and cheaper. */
  get lasts(): boolean {
    const time = now();
    if (time >= this.#knownEnd) this.#knownEnd = time + extendLease(this.cell, time, 0);
    return time < this.#knownEnd;
  }

  /** Records a confirmed renewal, whose request was sent at `sentAt`. */
  renew(sentAt: number): void {
    extendLease(this.cell, now(), sentAt + this.trustedMs);
  }

  end(): void {
    this.#knownEnd = 0;
    Atomics.store(this.cell, 0, 0n);
  }
}
