/** Waits for a lock until one deadline, which includes connecting and outages. */

import { Ending, onAbort, pause, within } from '../util.js';
import type { Dispatcher } from './dispatcher.js';
import { abortedError, closedError, hasCode, WarlockError } from './error.js';
import { OVERDUE, type LockRequest } from './lock-request.js';
import type { LockSession, LockSessions } from './lock-session.js';
import { toCommand, type Command, type Reply } from './values.js';

/** The pause after a request that has failed. */
const RETRY_MS = 250;

/** How long a short wait may take to get an answer, and a longer one to leave the queue. */
const ANSWER_MS = 1000;

/** A short wait asks a second node after this time. */
const HEDGE_MIN_MS = 500;

export interface Terms {
  name: string;
  /** The arguments for the mode and the other names. */
  mode: Command;
  also: readonly string[];
  wait: number;
  ttl: number;
  maxHold: number;
  candidate: string | undefined;
  signal: AbortSignal | undefined;
}

export class Waiter {
  readonly #dispatcher: Dispatcher;
  /** By `performance.now()`: the end of the wait, and the time until which a node may answer. */
  readonly #deadline: number;
  readonly #answerBy: number;
  /** Aborts when the caller gives up, or the client closes. */
  readonly #stop = new Ending();

  constructor(
    private readonly locks: LockSessions,
    private readonly terms: Terms,
  ) {
    this.#dispatcher = locks.sessions.dispatcher;
    const time = performance.now();
    this.#deadline = time + terms.wait;
    this.#answerBy = time + Math.max(terms.wait, ANSWER_MS);
  }

  /** Returns the grant. Queues again after a lost session. */
  async wait(): Promise<[LockSession, LockRequest]> {
    const { closing } = this.locks.sessions;
    const undo = onAbort([this.terms.signal, closing], () => this.#stop.abort());
    try {
      for (;;) {
        const locks = this.locks.find(this.terms.ttl) ?? (await this.#retry(() => this.#open()));
        const request = await this.#enter(locks);
        if (request) return [locks, request];
        const { failure } = locks.session;
        if (failure?.code === 'NOPERM') throw failure;
        if (performance.now() >= this.#answerBy) throw this.#unavailable();
      }
    } catch (error) {
      if (this.#stop.aborted) throw closing.aborted ? closedError() : abortedError();
      throw error instanceof WarlockError ? error.withOutcome('not-executed') : error;
    } finally {
      undo();
    }
  }

  get #leftMs(): number {
    return this.#deadline - performance.now();
  }

  get #hedgeMs(): number {
    return Math.min(this.#dispatcher.transport.hedgeMs, Math.max(this.#leftMs / 2, HEDGE_MIN_MS));
  }

  #unavailable(): WarlockError {
    return this.#dispatcher.transport.nodes.failure;
  }

  /** Repeats a step through an outage. */
  async #retry<T>(step: () => Promise<T>): Promise<T> {
    for (;;) {
      if (this.#stop.aborted) throw abortedError();
      try {
        return await step();
      } catch (error) {
        const isFinal = hasCode(error, 'aborted', 'closed', 'other-cluster');
        if (isFinal || !(error instanceof WarlockError) || error.isPermanent) throw error;
        if (performance.now() + RETRY_MS >= this.#answerBy) throw error;
        await pause(RETRY_MS, this.#stop);
      }
    }
  }

  async #open(): Promise<LockSession> {
    const opening = this.locks.open(this.terms.ttl, { hedgeMs: this.#hedgeMs });
    const opened = await within(this.#answerBy - performance.now(), opening, this.#stop);
    if (!opened) throw this.#unavailable();
    return opened;
  }

  /** Returns the granted request, or undefined if it has ended with its session or by force. */
  async #enter(locks: LockSession): Promise<LockRequest | undefined> {
    if (this.#stop.aborted) throw abortedError();
    const { name, candidate, maxHold } = this.terms;
    const [request, over] = [locks.enter(name, candidate, maxHold), new Ending()];
    const undo = onAbort([this.#stop, locks.session.signal], () => {
      over.abort();
      request.news.abort();
    });
    try {
      await this.#contend(locks, request, over);
      if (!over.aborted && locks.lasts(request)) return request;
      if (request.loss === OVERDUE) throw new WarlockError('lost', `${name}: ${OVERDUE.reason}`);
    } catch (error) {
      if (hasCode(error, 'NOSESSION')) locks.session.lose('the cluster no longer has it');
      if (locks.session.isAlive) {
        locks.abandon(request);
        throw error;
      }
    } finally {
      undo();
    }
    locks.abandon(request);
    return undefined;
  }

  /** Returns when the request is granted or lost, or `over` has aborted. */
  async #contend(locks: LockSession, request: LockRequest, over: Ending): Promise<void> {
    const isDone = () => over.aborted || request.token !== 0 || request.loss !== undefined;
    let answerBy = this.#answerBy;
    do {
      request.news = new Ending();
      const reply = await this.#retry(() => this.#acquire(locks, request, answerBy, over));
      const [token, logTime = 0] = (Array.isArray(reply) ? reply : [reply]) as number[];
      if (typeof token === 'number') locks.grant(request, token, logTime);
      if (reply !== 'QUEUED') break;
      answerBy = this.#deadline + ANSWER_MS;
      while (!request.news.aborted && this.#leftMs > 0) await pause(this.#leftMs, request.news);
    } while (!isDone() && this.#leftMs > 0);
    if (isDone()) return;
    const limits = { deadline: answerBy, hedgeMs: this.#hedgeMs, signal: over };
    if (this.terms.wait > 0) {
      // Only an answer shows that the lock is busy, and not the cluster unavailable.
      const token = await this.#dispatcher.send(
        ['LOCK.CANCEL', request.name, request.owner],
        limits,
      );
      if (typeof token === 'number' && !request.hold) locks.grant(request, token, 0);
      if (isDone()) return;
      if (token === null) locks.forget(request);
    } else {
      locks.forget(request);
    }
    const detail = await this.#describeHolder({ ...limits, signal: this.#stop });
    throw new WarlockError('lock-held', detail, 'not-executed', 409);
  }

  async #acquire(locks: LockSession, request: LockRequest, answerBy: number, signal: Ending) {
    const { wait, mode, also } = this.terms;
    const head = ['LOCK.ACQUIRE', request.name, request.owner, 'SESSION', `${locks.session.id}`];
    const hold = request.hold ? ['HOLD', `${request.hold.ms}`] : [];
    const others = also.length > 0 ? ['ALSO', ...also] : [];
    const build = () => {
      const leftMs = wait === Infinity ? 0 : Math.max(Math.ceil(this.#leftMs), 1);
      return [...head, ...mode, ...(wait > 0 ? ['QUEUE', `${leftMs}`] : []), ...hold, ...others];
    };
    const deadline = wait === Infinity ? undefined : answerBy;
    const sent = this.#dispatcher.submit(build, { deadline, hedgeMs: this.#hedgeMs, signal });
    try {
      return await sent.promise;
    } finally {
      if (sent.doubts > 0) locks.doubt(request);
    }
  }

  /** Names the oldest holder of the first name that has one, if that is found out in time. */
  async #describeHolder(limits: { deadline: number; signal: Ending }): Promise<string> {
    const names = [this.terms.name, ...this.terms.also];
    const describe = async (name: string) => {
      const info: Reply = await this.#dispatcher.read(toCommand(['LOCK.INFO', name]), limits);
      const [first] = (info as { holders: { owner: string; age: number }[] }).holders;
      return first && `${name} is held by ${first.owner}, for ${(first.age / 1000).toFixed(1)} s`;
    };
    const found = await Promise.all(names.map((it) => describe(it).catch(() => undefined)));
    return found.find(Boolean) ?? `${names.join(' or ')} is held`;
  }
}
