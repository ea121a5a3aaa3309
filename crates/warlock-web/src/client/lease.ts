/** The time for which a session may be relied on. Threads share it. Its end is final. */

import { pause, type Signal } from '../util.js';
import { WarlockError } from './error.js';
import type { Http } from './http.js';
import { nodeProcess } from './system.js';

/** Clock rates may differ by 5 %. The other 5 % of the TTL are for the holder to stop. */
export const TRUSTED_SHARE = 0.9;

/** Timers stand still while the device sleeps, so the clocks are read this often. */
export const LOOK_MS = 250;

/** Why a lease is over. */
export const LOSSES = {
  unconfirmed: 'no renewal was confirmed in time',
  overdue: 'the lock was held for longer than maxHold',
  ended: 'it has ended',
};

/** The places in the memory. A moment takes two. */
const [RENEWED, LIMIT, LOSS, CELLS] = [0, 2, 4, 5];

/** By both clocks: the steady one may stop during sleep, and the date may be set back. */
export type Moment = [steady: number, date: number];

export function now(): Moment {
  const steady = nodeProcess ? Number(nodeProcess.hrtime.bigint() / 1_000_000n) : performance.now();
  return [Math.floor(steady), Date.now()];
}

/** A lease, as it can be sent to another thread. */
export interface LeaseState {
  session: number;
  ttl: number;
  cells: BigInt64Array;
  /** It is the session of the client's locks, and does not by itself keep Node from exiting. */
  isForLocks: boolean;
}

/** A holder of a lock, or a waiter, which has no token. */
export interface Claim {
  names: string[];
  owner: string;
  token: number | null;
}

/** The claims of a session, at some time after the steady clock has shown `askedAt`. */
export interface Listing {
  session: number;
  askedAt: number;
  claims: Claim[];
}

export class Lease {
  constructor(readonly state: LeaseState) {}

  static begin(state: Omit<LeaseState, 'cells'>, sent: Moment): Lease {
    const Memory = nodeProcess ? SharedArrayBuffer : ArrayBuffer;
    const lease = new Lease({ ...state, cells: new BigInt64Array(new Memory(8 * CELLS)) });
    lease.#store(RENEWED, sent);
    lease.limit(Number.MAX_SAFE_INTEGER);
    return lease;
  }

  /** Lets it end after so many milliseconds, whether or not it is renewed. */
  limit(ms: number): void {
    this.#store(
      LIMIT,
      now().map((it) => it + ms),
    );
  }

  end(loss: string): void {
    const number = BigInt(Object.values(LOSSES).indexOf(loss) + 1);
    Atomics.compareExchange(this.state.cells, LOSS, 0n, number);
  }

  /** Why it is over. This reads the clocks, so it is right at once after a pause. */
  get loss(): string | undefined {
    if (this.leftMs <= 0) this.end(this.#since(LIMIT) >= 0 ? LOSSES.overdue : LOSSES.unconfirmed);
    return Object.values(LOSSES)[Number(Atomics.load(this.state.cells, LOSS)) - 1];
  }

  get leftMs(): number {
    return Math.min(this.state.ttl * TRUSTED_SHARE - this.#since(RENEWED), -this.#since(LIMIT));
  }

  /** Renews it whenever a `share` of the TTL has passed, until it is over. Throws a refusal. */
  async keep(http: Http, share: number, signal: Signal, renewed: () => unknown): Promise<void> {
    while (!this.loss && !signal.aborted) {
      const dueMs = this.state.ttl * share - this.#since(RENEWED);
      if (dueMs > 0) await pause(Math.min(dueMs, 4 * LOOK_MS), signal, this.state.isForLocks);
      else await this.#renew(http, signal).then(renewed);
    }
  }

  async list(http: Http, signal: Signal): Promise<Listing> {
    const [[askedAt], { session }] = [now(), this.state];
    const request = { method: 'POST', path: '/v1/command', body: ['SESSION.INFO', `${session}`] };
    const { result } = await http.send({ ...request, signal, isHarmless: true });
    return { session, askedAt, claims: (result as { locks: Claim[] }).locks };
  }

  async #renew(http: Http, signal: Signal): Promise<void> {
    const [sent, path] = [now(), `/v1/sessions/${this.state.session}`];
    try {
      await http.send({ method: 'PUT', path, signal, timeoutMs: Infinity, isHarmless: true });
      // The other thread may have renewed while this one was blocked.
      const isLatest = sent[0] >= Atomics.load(this.state.cells, RENEWED);
      if (isLatest && !this.loss) this.#store(RENEWED, sent);
    } catch (error) {
      // A new password may still be on its way to the file.
      if (!(error instanceof WarlockError && error.status === 401 && http.credentials)) throw error;
      await pause(this.state.ttl / 8, signal);
    }
  }

  #store(place: number, moment: number[]): void {
    moment.forEach((ms, clock) => Atomics.store(this.state.cells, place + clock, BigInt(ms)));
  }

  #since(place: number): number {
    const then = (clock: number) => Number(Atomics.load(this.state.cells, place + clock));
    return Math.max(...now().map((ms, clock) => ms - then(clock)));
  }
}
