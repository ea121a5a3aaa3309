/** Native locks. They belong to a session, so they are kept for as long as this program runs. */

import { isRead } from './commands.js';
import { closedError, WarlockError } from './error.js';
import { REVOKED, type Ledger, type Ledgers, type Request } from './ledger.js';
import type { Pipeline } from './pipeline.js';
import { checkTime, keepCurrent } from './session.js';
import { Waiter } from './waiter.js';
import { decode, encode, type Reply, type Word } from './words.js';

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

/** What locks need of their client. */
export interface Locker {
  ledgers: Ledgers;
  calls: Pipeline;
}

const RELEASED = 'it was released';

/**
 * A lock that was granted. It is renewed in the background. If an operator forces it, the holder
 * notices at the next renewal, after at most a third of `ttl`.
 *
 * Node renews on a worker thread while the event loop is blocked, and warns if a bundle lacks the
 * files of that thread. A page that is blocked for too long loses its locks.
 */
export class Lock {
  readonly name: string;
  /** Why it is over. */
  #loss: string | undefined;
  #ending: AbortController | undefined;
  /** Whether the first release has found the lock held. */
  #hasLasted: Promise<boolean> | undefined;

  private constructor(
    /** The fencing token. A later grant has a greater one. */
    readonly token: number,
    private readonly request: Request,
    private readonly ledger: Ledger,
    private readonly calls: Pipeline,
  ) {
    this.name = request.name;
    request.lose = (reason) => {
      this.#end(reason);
      // After its longest hold, the session ends once the holder has had time to stop.
      if (reason === REVOKED) ledger.retire(request, true);
    };
  }

  /** @internal */
  static async acquire(
    { ledgers, calls }: Locker,
    name: string,
    options: LockOptions,
    candidate?: string,
  ): Promise<Lock> {
    const { wait = Infinity, ttl = 30_000, maxHold = Infinity } = options;
    const { shared, permits, also = [], signal } = options;
    if (wait !== Infinity) checkTime('wait', wait, 0);
    if (maxHold !== Infinity) checkTime('maxHold', maxHold, 1);
    if (Array.isArray(name) || !Array.isArray(also)) {
      throw new TypeError("lock several names as in lock('a', { also: ['b', 'c'] })");
    }
    if (shared && permits !== undefined) {
      throw new WarlockError('ERR', 'give either shared or permits', 'not-executed', 400);
    }
    encode([name]);
    const terms = { also, shared, permits, signal, deadline: Date.now() + wait };
    const [ledger, request] = await ledgers.enter(ttl, maxHold !== Infinity, `${name}`, candidate);
    const { session } = ledger;
    try {
      const token = await new Waiter(ledger, request, terms).wait();
      session.signal.throwIfAborted();
      const lock = new Lock(token, request, ledger, calls);
      if (maxHold !== Infinity) session.limit(maxHold, () => lock.finish());
      return lock;
    } catch (error) {
      // If an earlier attempt of a try is granted after all, the next listing finds it.
      const hasNoClaim = wait === 0 && error instanceof WarlockError && error.code === 'lock-held';
      ledger.retire(request, hasNoClaim || ledgers.sessions.isClosed);
      if (ledgers.sessions.isClosed) throw closedError();
      const isGone = error instanceof WarlockError && error.code === 'NOSESSION';
      if (isGone) session.close().catch(() => undefined);
      const reason: unknown = session.isAlive ? error : session.signal.reason;
      throw reason instanceof WarlockError ? WarlockError.of(reason) : reason;
    }
  }

  /** Aborts when the lock is released or lost. Stop the work that it protects then. */
  get signal(): AbortSignal {
    if (!this.#ending) {
      this.#ending = new AbortController();
      if (this.#loss) this.#ending.abort(this.#error());
      keepCurrent(this.#ending.signal, () => this.isHeld);
    }
    return this.#ending.signal;
  }

  /** Whether it was neither released nor lost. `guard` is the only check without a delay. */
  get isHeld(): boolean {
    if (!this.#loss && this.ledger.session.isAlive) this.ledger.owner.catchUp();
    return !this.#loss;
  }

  /**
   * Executes a command only if this grant still holds the lock. Fails with `FENCED` otherwise. No
   * earlier write with an unknown outcome takes effect after a guarded read.
   */
  async guard(...words: Word[]): Promise<Reply> {
    const command = this.#guarded(words);
    try {
      return decode((await this.calls.send(command, isRead(command) ? 'read' : 'write'))['result']);
    } catch (error) {
      if (this.#isLoss(error)) this.request.lose?.(REVOKED);
      throw error;
    }
  }

  /** As `guard`, and releases the lock in the same step, even if the command fails. */
  async releaseAfter(...words: Word[]): Promise<Reply> {
    return (await this.commit([words]))[0] ?? null;
  }

  /** @internal Executes the commands and the release as one transaction. */
  async commit(writes: Word[][]): Promise<Reply[]> {
    const commands = [...writes.map((it) => this.#guarded(it)), this.#release];
    this.#end(RELEASED);
    const replies = this.calls.send(commands, 'write').catch((error: unknown) => {
      throw this.#isLoss(error) ? (error as WarlockError).unexecuted() : error;
    });
    const isExecuted = replies.then(
      () => true,
      (it: unknown) => it instanceof WarlockError && it.outcome === 'executed',
    );
    this.#hasLasted ??= isExecuted;
    this.ledger.retire(this.request, await isExecuted);
    return (decode((await replies)['results']) as Reply[]).slice(0, -1);
  }

  /** Releases all names of the lock. If that fails, the client keeps trying. */
  async release(): Promise<void> {
    await this.finish();
  }

  /** @internal Releases it, and tells whether it has lasted until then. */
  finish(): Promise<boolean> {
    return (this.#hasLasted ??= this.#giveBack());
  }

  /** @internal Why it has not lasted. */
  get loss(): string {
    return this.#loss === undefined || this.#loss === RELEASED ? REVOKED : this.#loss;
  }

  async #giveBack(): Promise<boolean> {
    const wasHeld = this.isHeld;
    this.#end(RELEASED);
    try {
      // A lock that its user may no longer see looks revoked, but the session still renews it.
      if (this.#loss === REVOKED) this.ledger.abandon(this.request);
      else await this.calls.send(this.#release, 'repeatable');
      this.ledger.retire(this.request, true);
      return wasHeld;
    } catch (error) {
      const { code, outcome } = error as WarlockError;
      this.ledger.retire(this.request, ['FENCED', 'closed'].includes(code));
      // An attempt whose reply was lost may have released it.
      if (code === 'FENCED') return wasHeld && outcome === 'unknown';
      if (code === 'closed' || !wasHeld) return wasHeld;
      this.#hasLasted = Promise.resolve(true);
      throw error;
    }
  }

  get #release(): unknown[] {
    return ['LOCK.RELEASE', this.name, `${this.token}`];
  }

  #end(reason: string): void {
    if (this.#loss) return;
    this.#loss = reason;
    this.#ending?.abort(this.#error());
  }

  #error(): WarlockError {
    return new WarlockError('lost', this.#loss ?? RELEASED);
  }

  /** A command itself may be refused for another token. */
  #isLoss(error: unknown): boolean {
    const isFenced = error instanceof WarlockError && error.code === 'FENCED';
    return isFenced && error.detail.startsWith(`token ${this.token} `);
  }

  #guarded(words: Word[]): unknown[] {
    // After the longest hold the cluster would still execute it, until the release.
    if (this.ledger.session.isOverdue) throw this.#error();
    return encode(['LOCK.GUARD', this.name, this.token, ...words.flat()]);
  }
}
