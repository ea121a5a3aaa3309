/** Warns of calls that may wait for a lock which their own caller holds. */

import { performance } from './clock.js';
import type { LockRequest } from './lock-request.js';
import { nodeProcess } from './system.js';
import { blockedName, hasName, namesOf, type Terms } from './terms.js';

const SCAN_MS = 5000;

const reported = new WeakSet<LockRequest>();

/** Warns once for each hold that keeps a request waiting. */
export function warnOfOwnWait(terms: Terms, holds: LockRequest[], holder: string): void {
  const held = holds.map((it) => it.terms);
  // A reader waits behind a writer, which waits for the earlier readers.
  const name =
    terms.permits === Infinity
      ? namesOf(terms).find((name) => held.some((it) => hasName(it, name)))
      : blockedName(terms, held);
  if (name === undefined) return;
  const causes = holds.filter((it) => hasName(it.terms, name) && !reported.has(it));
  if (causes.length === 0) return;
  causes.forEach((it) => reported.add(it));
  const text =
    `warlock-web: a call waits for the lock ${name}, which ${holder} holds. If the holder awaits ` +
    'that call, this is a deadlock: release first, pass the lock on, or use a reentrant withLock.';
  if (nodeProcess) nodeProcess.emitWarning(text);
  else console.warn(text);
}

/** Finds long waits for those holds of a client whose holder the library does not know. */
export class OwnWaits {
  #scannedAt = 0;
  /** The requests of the latest scan, with the tokens that they had. */
  #seen = new WeakMap<LockRequest, number>();

  constructor(private readonly requests: () => LockRequest[]) {}

  scanIfDue(): void {
    if (performance.now() < this.#scannedAt + SCAN_MS) return;
    this.#scannedAt = performance.now();
    const all = this.requests().filter((it) => !it.loss && !it.isReleasing);
    const unchanged = all.filter((it) => this.#seen.get(it) === it.token);
    this.#seen = new WeakMap(all.map((it) => [it, it.token]));
    const holds = new Map<string, LockRequest[]>();
    for (const hold of unchanged.filter((it) => it.token && !it.terms.isTracked)) {
      for (const name of namesOf(hold.terms)) {
        if (!holds.get(name)?.push(hold)) holds.set(name, [hold]);
      }
    }
    // A candidate is meant to wait for as long as another leads.
    for (const { terms } of unchanged.filter((it) => !it.token && !it.terms.candidate)) {
      const own = new Set(namesOf(terms).flatMap((name) => holds.get(name) ?? []));
      warnOfOwnWait(terms, [...own], 'the same client');
      // The first waiter of a name stands for all, which keeps the scan linear.
      namesOf(terms).forEach((name) => holds.delete(name));
    }
  }
}
