/** Native locks. Each has a session of its own, so it is kept for as long as this program runs. */

import { onAbort, randomId } from '../util.js';
import { WarlockError } from './error.js';
import type { Http } from './http.js';
import { Waiter } from './queue.js';
import { checkTime, Session } from './session.js';
import type { Reply, Word } from './words.js';

export interface LockOptions {
  /** Milliseconds to wait in the queue, after which the call fails with `lock-held`. */
  wait?: number;
  /** Milliseconds after which the cluster frees the lock if this program is gone. */
  ttl?: number;
  /** Take a read lock. */
  shared?: boolean;
  /** Take one of so many permits of a semaphore. */
  permits?: number;
  /** Gives up the wait. */
  signal?: AbortSignal;
}

type Execute = (...words: Word[]) => Promise<Reply>;

export class Lock {
  private constructor(
    readonly name: string,
    /** The fencing token. A later grant has a greater one. */
    readonly token: number,
    private readonly session: Session,
    private readonly execute: Execute,
  ) {}

  /** @internal */
  static async acquire(
    http: Http,
    execute: Execute,
    name: string,
    { wait = Infinity, ttl, shared, permits, signal }: LockOptions,
  ): Promise<Lock> {
    if (wait !== Infinity) checkTime('wait', wait, 0);
    const [path, deadline] = [`/v1/locks/${encodeURIComponent(name)}`, Date.now() + wait];
    const session = await Session.open(http, { ttl, name: 'warlock-web' });
    const claim = { name, owner: `web-${randomId()}`, session: session.id, shared, permits };
    const ending = new AbortController();
    const undo = onAbort([signal, session.signal], () => ending.abort());
    try {
      const token = await new Waiter(http, claim, deadline, ending.signal).wait().finally(undo);
      // Somebody may have forced it.
      const check = { method: 'GET', path: `${path}?token=${token}`, signal: session.signal };
      session.check = async () => void (await http.send({ ...check, timeoutMs: Infinity }));
      if (!session.isAlive) throw session.signal.reason;
      return new Lock(name, token, session, execute);
    } catch (error) {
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
    return this.execute('LOCK.GUARD', this.name, this.token, ...words).catch((error: unknown) => {
      const isFenced = error instanceof WarlockError && error.code === 'FENCED';
      // The command itself may have been refused for another token.
      const isLost = isFenced && error.detail.startsWith(`token ${this.token} `);
      if (isLost) this.release().catch(() => undefined);
      throw error;
    });
  }

  /** @internal Asks the cluster, because an operator may have forced the lock. */
  async verify(): Promise<boolean> {
    const isKnown = await this.session.check?.().then(
      () => true,
      () => false,
    );
    return isKnown === true && this.isHeld;
  }

  release(): Promise<void> {
    return this.session.close();
  }
}
