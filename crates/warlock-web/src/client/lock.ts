/** Native locks. Each has a session of its own, so it is kept for as long as this program runs. */

import { onAbort, randomId } from '../util.js';
import { closedError, WarlockError } from './error.js';
import type { LockEvents } from './events.js';
import { Waiter } from './queue.js';
import { checkTime, type Session, type Sessions } from './session.js';
import type { Reply, Word } from './words.js';

export interface LockOptions {
  /** Milliseconds in the queue before the call fails with `lock-held`. The default is no limit. */
  wait?: number;
  /**
   * Milliseconds after which the cluster frees the lock if this program is gone. The default is
   * 30,000, and the minimum 1,000.
   */
  ttl?: number;
  /** Take a read lock. */
  shared?: boolean;
  /** Take one of so many permits of a semaphore. */
  permits?: number;
  /** More names. All are granted together, under one token. */
  also?: readonly string[];
  /**
   * Milliseconds after the grant at which the lock counts as lost. It is released a tenth of `ttl`
   * later, or expires if the event loop is blocked. The default is no limit.
   */
  maxHold?: number;
  /** Gives up the wait. */
  signal?: AbortSignal;
}

interface Executor {
  command(...words: Word[]): Promise<Reply>;
  transaction(commands: Word[][]): Promise<Reply[]>;
}

/** What locks need of their client. */
export interface Locker {
  sessions: Sessions;
  events: LockEvents;
  executor: Executor;
}

/**
 * A lock that was granted. It is renewed in the background. If an operator forces it, the holder
 * notices at the next renewal, after at most a third of `ttl`.
 *
 * Node renews on a worker thread while the event loop is blocked, and warns if a bundle lacks the
 * files of that thread. A page that is blocked for too long loses its locks.
 */
export class Lock {
  /** Whether the first `releaseAfter` has found the lock held, and released it. */
  #hasFinished: Promise<boolean> | undefined;

  private constructor(
    readonly name: string,
    /** The fencing token. A later grant has a greater one. */
    readonly token: number,
    private readonly session: Session,
    private readonly executor: Executor,
  ) {}

  /** @internal */
  static async acquire(
    { sessions, events, executor }: Locker,
    name: string,
    { wait = Infinity, ttl, shared, permits, also = [], maxHold = Infinity, signal }: LockOptions,
    candidate?: string,
  ): Promise<Lock> {
    if (wait !== Infinity) checkTime('wait', wait, 0);
    if (maxHold !== Infinity) checkTime('maxHold', maxHold, 1);
    if (Array.isArray(name) || !Array.isArray(also)) {
      throw new TypeError("lock several names as in lock('a', { also: ['b', 'c'] })");
    }
    if (shared && permits !== undefined) {
      throw new WarlockError('ERR', 'give either shared or permits', 'not-executed', 400);
    }
    const [path, deadline] = [`/v1/locks/${encodeURIComponent(name)}`, Date.now() + wait];
    const session = await sessions.open({ ttl, name: 'warlock-web' });
    const owner = candidate ? `${candidate}#${session.id}` : `web-${randomId()}`;
    const claim = { name, also, owner, session: session.id, shared, permits };
    const ending = new AbortController();
    const undo = onAbort([signal, session.signal], () => ending.abort());
    try {
      const waiter = new Waiter(sessions.http, events, claim, deadline, ending.signal);
      const token = await waiter.wait().finally(undo);
      session.signal.throwIfAborted();
      session.hold(`${path}?token=${token}`, maxHold);
      return new Lock(name, token, session, executor);
    } catch (error) {
      if (sessions.isClosed) throw closedError();
      const reason: unknown = session.signal.aborted ? session.signal.reason : error;
      // This also takes back a request whose outcome is unknown.
      session.close().catch(() => undefined);
      throw reason instanceof WarlockError ? WarlockError.of(reason) : reason;
    }
  }

  /** Aborts when the lock is released or lost. Stop the work that it protects then. */
  get signal(): AbortSignal {
    return this.session.signal;
  }

  /** Whether it was neither released nor lost. `guard` is the only check without a delay. */
  get isHeld(): boolean {
    return this.session.isAlive;
  }

  /** Executes a command only if this grant still holds the lock. Fails with `FENCED` otherwise. */
  guard(...words: Word[]): Promise<Reply> {
    // After the longest hold the cluster would still execute it, until the release.
    if (this.session.isOverdue) return Promise.reject(this.signal.reason as WarlockError);
    return this.executor.command(...this.#guarded(words)).catch((error: unknown) => {
      if (!this.#isLoss(error)) throw error;
      this.release().catch(() => undefined);
      throw (error as WarlockError).unexecuted();
    });
  }

  /** As `guard`, and releases the lock in the same step, even if the command fails. */
  async releaseAfter(...words: Word[]): Promise<Reply> {
    if (this.session.isOverdue) throw this.signal.reason;
    const commands = [this.#guarded(words), ['LOCK.RELEASE', this.name, this.token]];
    this.session.abort();
    const replies = this.executor.transaction(commands).catch((error: unknown) => {
      throw this.#isLoss(error) ? (error as WarlockError).unexecuted() : error;
    });
    this.#hasFinished ??= replies.then(
      () => true,
      (it: unknown) => it instanceof WarlockError && it.outcome === 'executed',
    );
    // Nobody needs to wait for this. If it fails, the session expires.
    this.#hasFinished.then(() => this.session.close()).catch(() => undefined);
    return (await replies)[0] ?? null;
  }

  /** @internal Whether it has lasted. Asks the cluster, because an operator may have forced it. */
  verify(): Promise<boolean> {
    return this.#hasFinished ?? this.session.verify();
  }

  /** Releases all names of the lock. */
  async release(): Promise<void> {
    if (!this.#hasFinished || !(await this.#hasFinished)) await this.session.close();
  }

  /** A command itself may be refused for another token. */
  #isLoss(error: unknown): boolean {
    const isFenced = error instanceof WarlockError && error.code === 'FENCED';
    return isFenced && error.detail.startsWith(`token ${this.token} `);
  }

  #guarded(words: Word[]): Word[] {
    return ['LOCK.GUARD', this.name, this.token, ...words.flat()];
  }
}
