/** Sessions that renew themselves. */

import { inBackground, type Timer } from '../util.js';
import { closedError, WarlockError } from './error.js';
import type { Http } from './http.js';
import { Lease, LOOK_MS, LOSSES, now, TRUSTED_SHARE } from './lease.js';
import { Standby } from './standby.js';

/** How long the thread outlasts the last session, so that a series of them shares one. */
export const IDLE_MS = 60_000;

export interface SessionOptions {
  /**
   * Milliseconds after the last renewal at which the cluster ends it. The default is 30,000, and
   * the minimum 1,000.
   */
  ttl?: number;
  /** A label for operators. */
  name?: string;
}

/** The sessions of a client, until they are closed or have expired. */
export class Sessions {
  readonly standby: Standby;
  readonly #all = new Set<Session>();
  #idle: Timer | undefined;
  #isClosed = false;

  constructor(readonly http: Http) {
    this.standby = new Standby(http);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  async open({ ttl = 30_000, name }: SessionOptions, isForLocks = false): Promise<Session> {
    checkTime('ttl', ttl, 1000);
    this.http.keepsToCluster = true;
    const [body, sent] = [{ ttl: `${ttl}ms`, name }, now()];
    const request = { method: 'POST', path: '/v1/sessions', body, isHarmless: true };
    const { id } = await this.http.send(request);
    // This session holds nothing, and expires.
    if (this.#isClosed) throw closedError();
    const session = new Session(
      this,
      Lease.begin({ session: id as number, ttl, isForLocks }, sent),
    );
    this.#all.add(session);
    clearTimeout(this.#idle);
    return session;
  }

  forget(session: Session): void {
    if (this.#all.delete(session) && this.#all.size === 0) {
      this.#idle = inBackground(() => this.standby.stop(), IDLE_MS);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.standby.stop();
    await Promise.allSettled([...this.#all].map((it) => it.close()));
  }
}

/** Keeps keys and locks for as long as this program runs and reaches the cluster. */
export class Session {
  readonly id: number;
  readonly #ending = new AbortController();
  #isOver = false;
  #timer: Timer | undefined;
  #release: (() => Promise<unknown>) | undefined;

  /** @internal */
  constructor(
    private readonly owner: Sessions,
    /** @internal */
    readonly lease: Lease,
  ) {
    this.id = lease.state.session;
    keepCurrent(this.signal, () => this.isAlive);
    this.#watch();
    const cover = () => lease.loss ?? owner.standby.cover(lease.state);
    cover();
    lease.keep(owner.http, 1 / 3, this.signal, cover).catch((it: Error) => this.#end(it.message));
  }

  /** Aborts when the session has ended, or may have. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  /** Whether the cluster still has it. */
  get isAlive(): boolean {
    const { loss } = this.lease;
    if (loss) this.#end(loss);
    return !loss;
  }

  /** @internal */
  get isOverdue(): boolean {
    return !this.isAlive && this.lease.loss === LOSSES.overdue;
  }

  /**
   * @internal Ends the session after so many milliseconds, whether or not it is renewed. It first
   * calls `release`, because the history counts a lock that ends with its session as lost.
   */
  limit(ms: number, release?: () => Promise<unknown>): void {
    this.#release = release;
    if (this.isAlive) this.lease.limit(ms);
    this.#watch();
  }

  /** Ends the session, which deletes its keys and releases its locks. */
  async close(): Promise<void> {
    this.#end('it was closed');
    clearTimeout(this.#timer);
    try {
      await this.owner.http.send({ method: 'DELETE', path: `/v1/sessions/${this.id}` });
    } catch (error) {
      if (!(error instanceof WarlockError && ['NOSESSION', 'closed'].includes(error.code))) {
        throw error;
      }
    } finally {
      this.owner.forget(this);
    }
  }

  #watch(): void {
    if (!this.isAlive) return;
    clearTimeout(this.#timer);
    const start = this.lease.state.isForLocks ? inBackground : setTimeout;
    this.#timer = start(() => this.#watch(), Math.min(this.lease.leftMs, LOOK_MS));
  }

  #end(reason: string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.lease.end(LOSSES.ended);
    clearTimeout(this.#timer);
    // After its longest hold, the holder has as long to stop as before an expiry.
    const leave = async () => {
      if (reason !== LOSSES.overdue) return this.owner.forget(this);
      await this.#release?.().catch(() => undefined);
      await this.close().catch(() => undefined);
    };
    this.#timer = inBackground(() => void leave(), this.lease.state.ttl * (1 - TRUSTED_SHARE));
    this.#ending.abort(new WarlockError('lost', `the session is over: ${reason}`));
  }
}

/** No timer has run yet when work that has blocked the event loop looks at a signal. */
export function keepCurrent(signal: AbortSignal, lasts: () => boolean): void {
  const throwIfAborted = () => {
    if (!lasts()) throw signal.reason;
  };
  Object.defineProperties(signal, {
    aborted: { get: () => !lasts() },
    throwIfAborted: { value: throwIfAborted },
  });
}

/** Refuses a time in seconds or with a unit, which other interfaces of Warlock take. */
export function checkTime(name: string, ms: number, least: number): void {
  if (!Number.isInteger(ms) || ms < least || ms >= 2 ** 31) {
    throw new RangeError(`${name} is a whole number of milliseconds, from ${least} to 24 days`);
  }
}
