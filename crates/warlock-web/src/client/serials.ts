/** The serials of one session, which make calls exactly-once. */

import { Ending, pause } from '../util.js';
import { WarlockError } from './error.js';
import type { Reply } from './values.js';

/** The cluster refuses a serial so far above the lowest one. */
const WINDOW = 4096;

export class Serials {
  /** Whether new calls may use the session. */
  isUsable = true;
  /** The serial of the latest call that has a position in the order of calls, or 0. */
  lastInOrder = 0;
  #next = 1;
  /** The serials that the client still waits for, in ascending order. */
  readonly #open = new Set<number>();
  /** The highest serial of unknown outcome that could still be executed, or 0. */
  #doubtful = 0;
  #progress = new Ending();

  constructor(
    readonly session: number,
    /** Has the cluster refuse all serials below `lowest`. */
    private readonly raise: (lowest: number, deadline: number) => Promise<unknown>,
    /** The client's serials that are not settled. */
    private readonly unsettled: Set<Serials>,
  ) {}

  get lowest(): number {
    return this.#open.values().next().value ?? this.#next;
  }

  get isIdle(): boolean {
    return this.#open.size === 0;
  }

  /** Returns the first of `count` new serials. Each must be passed to `track`. */
  async take(count: number, deadline: number): Promise<number> {
    while (this.#next + count > this.lowest + WINDOW) await this.#awaitProgress(deadline);
    for (let left = count; left > 0; left -= 1) this.#open.add(this.#next++);
    return this.#next - count;
  }

  /** Waits for the end of a call, and returns its decided reply. */
  async track(serial: number, call: Promise<Reply>): Promise<Reply[]> {
    try {
      return (await call) as Reply[];
    } catch (error) {
      if (error instanceof WarlockError && error.code === 'NOSESSION') {
        this.isUsable = false;
      } else if (error instanceof WarlockError && error.outcome === 'unknown') {
        this.#doubtful = Math.max(this.#doubtful, serial);
        this.unsettled.add(this);
      }
      throw error;
    } finally {
      this.#open.delete(serial);
      this.#progress.abort();
    }
  }

  /** After this, no call with an unknown outcome can take effect any more. */
  async settle(deadline: number): Promise<void> {
    while (this.lowest <= this.#doubtful) await this.#awaitProgress(deadline);
    const { lowest } = this;
    await this.raise(lowest, deadline);
    if (this.#doubtful < lowest) this.unsettled.delete(this);
  }

  async #awaitProgress(deadline: number): Promise<void> {
    const leftMs = deadline - performance.now();
    if (leftMs <= 0) throw new WarlockError('unreachable', 'an earlier call is still unanswered');
    if (this.#progress.aborted) this.#progress = new Ending();
    await pause(leftMs, this.#progress);
  }
}
