/** Waits for a lock until one deadline, which includes connecting and outages. */

import { Ending, onAbort, pause, within, type Signal } from '../util.js';
import { performance } from './clock.js';
import type { Dispatcher, Request } from './dispatcher.js';
import { abortedError, closedError, hasCode, WarlockError } from './error.js';
import { OVERDUE, type LockRequest } from './lock-request.js';
import type { LockSession, LockSessions } from './lock-session.js';
import type { Terms } from './terms.js';
import { toCommand, type Command, type Reply } from './values.js';

/** The pause after a request that has failed. */
const RETRY_MS = 250;

/** How long a short wait may take to get an answer, and a longer one to leave the queue. */
const ANSWER_MS = 1000;

/** A short wait asks a second node after this time. */
const HEDGE_MIN_MS = 500;

export interface Grant {
  locks: LockSession;
  request: LockRequest;
}

export class Waiter {
  readonly #dispatcher: Dispatcher;
  /** By `performance.now()`: the end of the wait, and the time until which a node may answer. */
  readonly #deadline: number;
  readonly #answerBy: number;
  #request: LockRequest | undefined;

  constructor(
    private readonly locks: LockSessions,
    private readonly terms: Terms,
  ) {
    this.#dispatcher = locks.sessions.dispatcher;
    const time = performance.now();
    this.#deadline = time + terms.wait;
    this.#answerBy = time + Math.max(terms.wait, ANSWER_MS);
  }

  /** Returns the grant, unless a job is to be skipped. Queues again after a lost session. */
  async wait(): Promise<Grant | undefined> {
    const { name, ttl, signal } = this.terms;
    const undo = signal && onAbort([signal], () => this.#request?.interrupt());
    try {
      for (;;) {
        const known = this.locks.find(ttl);
        const locks = known ?? (await this.#open());
        if (this.#isStopped()) throw abortedError();
        // A session that has ended meanwhile would tell the request nothing.
        if (known || locks.session.isAlive) {
          const request = (this.#request = locks.enter(this.terms));
          try {
            await this.#contend(locks, request);
            if (!request.over.aborted && locks.lasts(request)) return { locks, request };
            if (request.loss === OVERDUE)
              throw new WarlockError('lost', `${name}: ${OVERDUE.reason}`);
          } catch (error) {
            if (hasCode(error, 'NOSESSION')) locks.session.lose('the cluster no longer has it');
            if (locks.session.isAlive && !request.isSkipped) {
              locks.abandon(request);
              throw error;
            }
          }
          locks.abandon(request);
          if (request.isSkipped) return undefined;
        }
        const { failure } = locks.session;
        if (failure?.code === 'NOPERM') throw failure;
        if (performance.now() >= this.#answerBy) throw this.#unavailable();
      }
    } catch (error) {
      if (this.#isStopped())
        throw this.locks.sessions.closing.aborted ? closedError() : abortedError();
      throw error instanceof WarlockError ? error.withOutcome('not-executed') : error;
    } finally {
      undo?.();
    }
  }

  /** Whether the caller has given up, or the client closes. */
  #isStopped(): boolean {
    return this.locks.sessions.closing.aborted || this.terms.signal?.aborted === true;
  }

  #leftMs(): number {
    return this.#deadline === Infinity ? Infinity : this.#deadline - performance.now();
  }

  #hedgeMs(): number {
    return Math.min(this.#dispatcher.transport.hedgeMs, Math.max(this.#leftMs() / 2, HEDGE_MIN_MS));
  }

  #unavailable(): WarlockError {
    return this.#dispatcher.transport.nodes.failure;
  }

  /** Runs a step with a signal that aborts when the waiter is stopped. */
  #stoppable<T>(step: (stop: Signal) => Promise<T>): Promise<T> {
    const stop = new Ending();
    const undo = onAbort([this.terms.signal, this.locks.sessions.closing], () => stop.abort());
    return step(stop).finally(undo);
  }

  /** Pauses before a step is repeated through an outage. Throws an error that is final. */
  async #recover(error: unknown, signal: Signal): Promise<void> {
    const isFinal = hasCode(error, 'aborted', 'closed', 'other-cluster');
    if (isFinal || !(error instanceof WarlockError) || error.isPermanent) throw error;
    if (performance.now() + RETRY_MS >= this.#answerBy) throw error;
    await pause(RETRY_MS, signal);
  }

  #open(): Promise<LockSession> {
    return this.#stoppable(async (stop) => {
      while (!stop.aborted) {
        try {
          const opening = this.locks.open(this.terms.ttl, { hedgeMs: this.#hedgeMs() });
          const opened = await within(this.#answerBy - performance.now(), opening, stop);
          if (!opened) throw this.#unavailable();
          return opened;
        } catch (error) {
          await this.#recover(error, stop);
        }
      }
      throw abortedError();
    });
  }

  /** Returns when the request is granted, lost or interrupted. */
  async #contend(locks: LockSession, request: LockRequest): Promise<void> {
    let answerBy = this.#answerBy;
    for (;;) {
      const sent = this.#acquire(locks, request, answerBy);
      let reply: Reply;
      try {
        reply = await sent.result.promise;
      } catch (error) {
        if (sent.doubts > 0) locks.doubt(request);
        await this.#recover(error, request.over);
        if (request.loss || request.isSkipped) return;
        continue;
      }
      if (sent.doubts > 0) locks.doubt(request);
      if (typeof reply === 'number') locks.grant(request, reply, 0);
      if (Array.isArray(reply)) {
        const token = reply[0] as number;
        locks.grant(request, token, reply[1] as number);
        // The snapshot of a new stream may have told of the grant first, without its values.
        if (request.token === token) request.values ??= reply[2] as Reply[] | undefined;
      }
      if (reply === 'DONE' && !request.token) {
        request.skip();
        locks.forget(request);
      }
      if (reply !== 'QUEUED') break;
      locks.noteQueued();
      answerBy = this.#deadline + ANSWER_MS;
      // The session keeps Node from exiting.
      while (!request.news.aborted && this.#leftMs() > 0)
        await pause(this.#leftMs(), request.news, true);
      if (isDone(request) || this.#leftMs() <= 0) break;
      request.news = new Ending();
    }
    if (!isDone(request)) await this.#leave(locks, request, answerBy);
  }

  /** Ends a wait whose time is over. Throws, unless the request is done in the last moment. */
  async #leave(locks: LockSession, request: LockRequest, deadline: number): Promise<void> {
    const limits = { deadline, hedgeMs: this.#hedgeMs(), signal: request.over };
    if (this.terms.wait > 0) {
      // Only an answer shows that the lock is busy, and not the cluster unavailable.
      const cancel = ['LOCK.CANCEL', request.name, request.owner];
      const token = await this.#dispatcher.send(cancel, limits);
      if (typeof token === 'number' && !request.hold) locks.grant(request, token, 0);
      // The cancellation may have overtaken the news that the job has succeeded.
      if (token === null && this.terms.period > 0) {
        await locks.session.catchUp(Math.min(deadline - performance.now(), ANSWER_MS));
      }
      if (isDone(request)) return;
      if (token === null) locks.forget(request);
    } else {
      locks.forget(request);
    }
    const detail = await this.#stoppable((signal) => this.#describeHolder({ ...limits, signal }));
    throw new WarlockError('lock-held', detail, 'not-executed', 409);
  }

  #acquire(locks: LockSession, request: LockRequest, answerBy: number): Request {
    const { wait, mode, also, reads, period } = this.terms;
    const build = () => {
      const words: Command = ['LOCK.ACQUIRE', request.name, request.owner, 'SESSION', locks.id];
      if (wait === Infinity) words.push('QUEUE', '0');
      else if (wait > 0) words.push('QUEUE', `${Math.max(Math.ceil(this.#leftMs()), 1)}`);
      if (request.hold) words.push('HOLD', `${request.hold.ms}`);
      if (period > 0) words.push('ONCE', `${period}`);
      if (mode.length > 0) words.push(...mode);
      if (this.locks.sessions.isSettled) reads.forEach((key) => words.push('READ', key));
      return also.length > 0 ? words.concat('ALSO', also) : words;
    };
    const deadline = wait === Infinity ? undefined : answerBy;
    const limits = { deadline, hedgeMs: this.#hedgeMs(), signal: request.over };
    return this.#dispatcher.submit(build, limits, wait > 0 && locks.isContended);
  }

  /** Names the oldest holder of the first name that has one, if that is found out in time. */
  async #describeHolder(limits: { deadline: number; signal: Signal }): Promise<string> {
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

function isDone(request: LockRequest): boolean {
  return request.over.aborted || request.token !== 0 || request.loss !== undefined;
}
