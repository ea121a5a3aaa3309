/// <reference lib="esnext.disposable" preserve="true" />
/** Native locks. They belong to a session, so they are kept for as long as this program runs. */

import { checkOptions, keepCurrent } from '../util.js';
import type { Calls } from './calls.js';
import type { Catalog } from './catalog.js';
import { performance } from './clock.js';
import { hasCode, WarlockError, type Outcome } from './error.js';
import { Reporter, type Hook } from './events.js';
import { GONE, OVERDUE, type LockRequest } from './lock-request.js';
import type { LockSession, LockSessions } from './lock-session.js';
import type { Terms } from './terms.js';
import { append, toFlatCommand, toReason, toText } from './values.js';
import type { Command, Reply, Word } from './values.js';
import { Waiter, type Grant } from './waiter.js';

/** How long a call that has found the lock lost waits for the stream to tell why. */
const CAUSE_WAIT_MS = 1000;

export interface LockOptions {
  /**
   * Milliseconds before the call fails with `lock-held`, or as unavailable if no node answers. It
   * may take a second longer. The default is no limit.
   */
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
   * Milliseconds after the grant at which the lock counts as lost. The cluster frees it a tenth of
   * `ttl` later. The default is no limit.
   */
  maxHold?: number;
  /** Gives up the wait. */
  signal?: AbortSignal;
}

export interface SectionOptions extends LockOptions {
  /** Up to 16 keys whose values come with the grant. The first `GET` of each needs no request. */
  reads?: readonly string[];
}

export interface ReleaseOptions {
  /** Up to 1,024 bytes for the history of the lock, such as why the work has failed. */
  reason?: string;
}

/** What locks need of their client. */
export interface Locker {
  locks: LockSessions;
  calls: Calls;
  catalog: Catalog;
  hook: Hook | undefined;
}

/**
 * A lock that was granted. It is renewed in the background, and the cluster reports its loss.
 *
 * Node renews on a worker thread while the event loop is blocked. A page that is blocked for too
 * long loses its locks.
 */
export class Lock {
  readonly name: string;
  /** The fencing token. A later grant has a greater one. */
  readonly token: number;
  readonly #token: string;
  #isLetGo = false;
  #ending: AbortController | undefined;
  /** The result of the first release, which is undefined if that has found the lock lost. */
  #released: Promise<unknown> | undefined;
  readonly #reporter: Reporter | undefined;
  /** @internal The reentrant calls that share the grant now. */
  entries = 0;
  /** @internal */
  readonly request: LockRequest;
  private readonly locks: LockSession;
  private readonly calls: Calls;

  private constructor(
    { request, locks }: Grant,
    /** @internal */
    readonly locker: Locker,
    /** That of the calls when the lock was requested. */
    private readonly epoch: number,
    requestedAt: number,
  ) {
    this.request = request;
    this.locks = locks;
    this.calls = locker.calls;
    this.name = request.name;
    this.token = request.token;
    this.#token = `${request.token}`;
    if (!locker.hook) return;
    this.#reporter = new Reporter(locker.hook, request, requestedAt);
    request.onLoss = () => this.#onLoss();
    if (request.loss) this.#onLoss();
  }

  /** @internal Only a job that is skipped gets no lock. */
  static acquire(locker: Locker, terms: Terms): Promise<Lock | undefined> {
    const { epoch } = locker.calls;
    const requestedAt = locker.hook ? performance.now() : 0;
    const granted = new Waiter(locker.locks, terms).wait();
    return granted.then((grant) => grant && new Lock(grant, locker, epoch, requestedAt));
  }

  /** Aborts when the lock is released or lost. Stop the work that it protects then. */
  get signal(): AbortSignal {
    if (!this.#ending) {
      const { isHeld } = this;
      this.#ending = new AbortController();
      this.request.onLoss = () => this.#onLoss();
      if (!isHeld) this.#ending.abort(this.lostError());
      keepCurrent(this.#ending.signal, () => this.isHeld);
    }
    return this.#ending.signal;
  }

  /** Whether it was neither released nor lost. `guard` is the only check without a delay. */
  get isHeld(): boolean {
    return !this.#isLetGo && this.locks.lasts(this.request);
  }

  /**
   * Executes a command only if this grant still holds the lock. Fails with `FENCED` or `lost`
   * otherwise. No earlier write with an unknown outcome takes effect after a guarded read.
   */
  async guard(...args: Word[]): Promise<Reply> {
    return this.execute(toFlatCommand(args));
  }

  /** @internal As `guard`. Without `isRead`, the catalog tells. */
  async execute(command: Command, isRead?: boolean): Promise<Reply> {
    if (!this.isHeld) throw this.#fencedError();
    const guard = { prefix: this.#guardPrefix(), serials: this.locks.session.serials };
    try {
      return await this.calls.command(command, guard, isRead);
    } catch (error) {
      throw hasCode(error, 'FENCED') && (await this.#isFenced()) ? this.#fencedError() : error;
    }
  }

  /** @internal The reply to a `GET` that has come with the grant, once, unless it may be stale. */
  takeValue(command: Command): Reply | undefined {
    const { values } = this.request;
    if (!values || command.length !== 2 || !/^get$/i.test(toText(command[0]!))) return undefined;
    const at = values.findIndex((it, index) => index % 2 === 0 && it === command[1]);
    if (at === -1 || this.calls.epoch !== this.epoch || !this.isHeld) return undefined;
    return values.splice(at, 2)[1];
  }

  /** As `guard`, and releases the lock in the same step, even if the command fails. */
  async releaseAfter(...args: Word[]): Promise<Reply> {
    this.#checkOutermost();
    const guarded = [...this.#guardPrefix(), ...toFlatCommand(args)];
    if (!this.isHeld) throw this.#fencedError();
    const reply = await this.#releaseBy(async () => {
      this.request.isReleasing = true;
      const commands = [guarded, this.locks.releaseCommand(this.name, this.token)];
      const [result, release] = await this.calls.transaction(commands, this.locks.session.serials);
      if (release instanceof WarlockError && !hasCode(release, 'FENCED')) throw release;
      return release instanceof WarlockError ? undefined : { result };
    });
    if (!reply) throw this.#fencedError();
    if (reply.result instanceof WarlockError) throw reply.result;
    return reply.result ?? null;
  }

  /**
   * Releases all names of the lock. Fails with `lost` if the lock was lost before. After any other
   * failure, the client keeps trying.
   */
  async release(options: ReleaseOptions = {}): Promise<void> {
    checkOptions('release', options, 'reason');
    this.#checkOutermost();
    if (this.#released) {
      if ((await this.#released.catch(() => true)) === undefined) throw this.lostError();
      return;
    }
    const reason = toReason(options.reason ?? '');
    const extra = reason ? ['REASON', reason] : [];
    if (!this.isHeld) {
      await (this.#released = this.#giveBackLost(extra));
      throw this.lostError();
    }
    const isReleased = await this.#releaseBy(async () => {
      await this.calls.drained();
      this.request.isReleasing = true;
      try {
        await this.locks.dispatcher.send(this.locks.releaseCommand(this.name, this.token, extra));
        return true;
      } catch (error) {
        if (!hasCode(error, 'FENCED', 'closed')) throw error;
        // An attempt whose reply was lost may have released it, unless the stream says otherwise.
        const isInDoubt = (error as WarlockError).outcome === 'unknown';
        const isOwn =
          hasCode(error, 'closed') || (isInDoubt && this.request.loss?.kind !== 'fenced');
        return isOwn || undefined;
      }
    });
    if (!isReleased) throw this.lostError();
  }

  /** Releases the lock at the end of `await using`. As `withLock`, it fails only with `lost`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.leave();
  }

  /** @internal Releases after work, which a failed release must not make look undone. */
  leave(): Promise<void> {
    return this.release().catch((error: unknown) => {
      if (hasCode(error, 'lost')) throw this.lostError('executed');
    });
  }

  /** @internal Sends `LOCK.COMMIT` with these steps. Returns its reply, unless the lock is lost. */
  commit(steps: Command): Promise<Reply[] | undefined> {
    if (!this.isHeld) throw this.lostError();
    return this.#releaseBy(async () => {
      const { dispatcher, session } = this.locks;
      const { serials } = session;
      const drained = this.calls.drained();
      if (drained) await drained;
      const { deadline } = dispatcher;
      const taken = serials.take(1, deadline);
      const serial = typeof taken === 'number' ? taken : await taken;
      this.request.isReleasing = true;
      const head: Command = ['LOCK.COMMIT', this.locks.id, `${serial}`, `${serials.lowest}`];
      head.push(this.name, this.#token);
      const command = append(head, steps);
      const call = dispatcher.submit(() => command, { deadline });
      try {
        const decided = await serials.track(serial, call.result.promise);
        return decided[0] === 'FENCED' ? undefined : decided;
      } catch (error) {
        if (hasCode(error, 'NOSESSION') && call.doubts === 0) return undefined;
        throw error;
      }
    });
  }

  /** @internal */
  lostError(outcome?: Outcome): WarlockError {
    const { loss } = this.request;
    const detail = loss ? `${this.name} was lost: ${loss.reason}` : `${this.name} was released`;
    return new WarlockError('lost', detail, outcome);
  }

  #onLoss(): void {
    // A release that is under way may still succeed, and reports the end itself.
    if (!this.#isLetGo) this.#reporter?.end(this.request.loss?.reason);
    this.#ending?.abort(this.lostError());
  }

  #checkOutermost(): void {
    if (this.entries === 0) return;
    throw new TypeError(
      `a reentrant call shares ${this.name}: leave the release to the outer call`,
    );
  }

  #guardPrefix(): Command {
    return ['LOCK.GUARD', this.name, this.#token];
  }

  /** `FENCED` if the cluster has ended the hold, and `lost` if only this client has. */
  #fencedError(): WarlockError {
    const error = this.lostError();
    const isFenced = (this.request.loss?.kind ?? 'fenced') === 'fenced';
    return isFenced ? new WarlockError('FENCED', error.detail, 'not-executed', 409) : error;
  }

  /** Lets the lock go by `release`, which returns undefined if it has found the lock lost. */
  #releaseBy<T>(release: () => Promise<T | undefined>): Promise<T | undefined> {
    this.#isLetGo = true;
    const ended = (this.#released = this.#finish(release));
    // No request is sent before the next microtask, so the work learns of the end first.
    this.#ending?.abort(this.lostError());
    return ended;
  }

  async #finish<T>(release: () => Promise<T | undefined>): Promise<T | undefined> {
    try {
      const result = await release();
      if (result === undefined) await this.#noteLoss();
      this.#reporter?.end(result === undefined ? this.request.loss?.reason : undefined);
      this.locks.forget(this.request);
      return result;
    } catch (error) {
      this.#reporter?.end(this.request.loss?.reason);
      this.locks.abandon(this.request);
      throw error;
    }
  }

  async #giveBackLost(options: string[]): Promise<void> {
    this.#isLetGo = true;
    const { request, locks } = this;
    if (request.loss === OVERDUE && locks.session.isAlive) {
      request.isReleasing = true;
      const release = locks.releaseCommand(this.name, this.token, ['OVERDUE', ...options]);
      // If this fails, the cluster frees the lock by itself.
      const deadline = performance.now() + CAUSE_WAIT_MS;
      await locks.dispatcher.send(release, { deadline }).catch(() => undefined);
    }
    locks.forget(request);
  }

  /** Whether a `FENCED` is about this lock. A guarded command may be refused for another token. */
  async #isFenced(): Promise<boolean> {
    if (this.request.loss?.kind === 'fenced') return true;
    const check = this.locks.dispatcher.read(['LOCK.CHECK', this.name, this.#token]);
    if (!hasCode(await check.catch((error: unknown) => error), 'FENCED')) return false;
    if (!this.#isLetGo) await this.#noteLoss();
    return true;
  }

  async #noteLoss(): Promise<void> {
    if (!this.request.loss) await this.locks.session.catchUp(CAUSE_WAIT_MS);
    this.request.lose(GONE);
    this.locks.forget(this.request);
  }
}
