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
  /** The lowest serial that the client still waits for, or else the next one. */
  lowest = 1;
  #next = 1;
  /** The serials above the lowest for which the client no longer waits. */
  readonly #ended = new Set<number>();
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

  get isIdle(): boolean {
    return this.lowest === this.#next;
  }

  /** Returns the first of `count` new serials. Each must be passed to `track`. */
  take(count: number, deadline: number): number | Promise<number> {
    if (this.#next + count <= this.lowest + WINDOW) return (this.#next += count) - count;
    return this.#awaitProgress(deadline).then(() => this.take(count, deadline));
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
      if (serial === this.lowest) this.lowest += 1;
      else this.#ended.add(serial);
      while (this.#ended.size > 0 && this.#ended.delete(this.lowest)) this.lowest += 1;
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
