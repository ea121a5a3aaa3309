/** Native locks. Each has a session of its own, so it is kept for as long as this program runs. */

import { onAbort, pause, randomId } from '../util.js';
import { WarlockError, type Problem } from './error.js';
import type { Http } from './http.js';
import { checkTime, Session } from './session.js';
import { encode, type Reply, type Word } from './words.js';

/** The longest wait of one request. The gateway takes no more. */
const WAIT_MAX_MS = 86_400_000;

/** The pauses of a page between two looks at its place in a queue. */
const POLL_MIN_MS = 10;
const POLL_MAX_MS = 250;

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
    const body = { session: session.id, owner: `web-${randomId()}`, shared, permits };
    try {
      const signals = [signal, session.signal];
      const token = await (typeof location === 'undefined' || wait === 0
        ? request(http, { path, body }, deadline, signals)
        : poll(http, name, body, deadline, signals));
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
      if (isFenced) this.release().catch(() => undefined);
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

/** Asks for the lock, again whenever the client moves to another node. Returns the token. */
async function request(
  http: Http,
  target: { path: string; body: unknown },
  deadline: number,
  signals: (AbortSignal | undefined)[],
): Promise<number> {
  const waitMs = () => Math.min(Math.max(deadline - Date.now(), 0), WAIT_MAX_MS);
  for (;;) {
    const ending = new AbortController();
    const undo = [
      onAbort(signals, () => ending.abort()),
      http.nodes.moves.add(() => ending.abort()),
    ];
    try {
      const timeoutMs = waitMs() + http.timeoutMs;
      const options = { method: 'POST', waitMs, timeoutMs, signal: ending.signal };
      return (await http.send({ ...target, ...options }))['token'] as number;
    } catch (error) {
      const code = error instanceof WarlockError ? error.code : undefined;
      const hasMoved = code === 'aborted' && !signals.some((signal) => signal?.aborted);
      // An earlier request that arrives late takes the place of this one.
      const goesOn = code === 'UNBLOCKED' || (code === 'lock-held' && Date.now() < deadline - 1000);
      if (!hasMoved && !goesOn) throw error;
    } finally {
      undo.forEach((it) => it());
    }
  }
}

/**
 * The same for a page, which keeps a place in the queue and asks again. A browser opens only six
 * connections to a gateway, so requests that wait would starve the holder of the lock.
 */
async function poll(
  http: Http,
  name: string,
  claim: { session: number; owner: string; shared?: boolean; permits?: number },
  deadline: number,
  signals: (AbortSignal | undefined)[],
): Promise<number> {
  const words: Word[] = ['LOCK.ACQUIRE', name, claim.owner, 'SESSION', claim.session, 'QUEUE', 0];
  if (claim.shared) words.push('SHARED');
  if (claim.permits !== undefined) words.push('PERMITS', claim.permits);
  const ending = new AbortController();
  const undo = onAbort(signals, () => ending.abort());
  try {
    const { signal } = ending;
    for (let pauseMs = POLL_MIN_MS; ; pauseMs = Math.min(1.5 * pauseMs, POLL_MAX_MS)) {
      const timeoutMs = Math.max(deadline - Date.now(), 0) + http.timeoutMs;
      const request = {
        method: 'POST',
        path: '/v1/command',
        body: encode(words),
        timeoutMs,
        signal,
      };
      const { result, error } = await http.send(request);
      if (typeof result === 'number') return result;
      if (error) throw WarlockError.of(error as Problem);
      if (Date.now() >= deadline)
        throw new WarlockError('lock-held', `${name} is held`, 'not-executed', 409);
      await pause(Math.min(pauseMs, deadline - Date.now()), signal);
    }
  } finally {
    undo();
  }
}
