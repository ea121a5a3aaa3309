/** The sessions of a client, until they are closed or have expired. */

import { Ending, inBackground, type Timer } from '../util.js';
import { checkTime, now } from './clock.js';
import type { Dispatcher, Limits } from './dispatcher.js';
import { closedError, hasCode } from './error.js';
import { Lease } from './lease.js';
import { Serials } from './serials.js';
import { Session, type SessionOptions } from './session.js';
import { Standby } from './standby.js';
import { processName } from './system.js';
import type { Transport } from './transport.js';
import { toCommand, toReason } from './values.js';

/** How long a session outlasts its last lock, and the thread its last session. */
export const IDLE_MS = 60_000;

/** The session for writes without a lock needs no stream and no timer: writes renew it. */
const WRITING_TTL_MS = 3_600_000;
const WRITING_RENEWAL_MS = WRITING_TTL_MS / 6;

const SHUTDOWN = 'shutdown: the program has closed its client';

export class Sessions {
  readonly transport: Transport;
  readonly standby: Standby;
  /** Aborts when the client begins to close. */
  readonly closing = new Ending();
  /** The serials with a call of unknown outcome that could still be executed. */
  readonly unsettled = new Set<Serials>();
  readonly #all = new Set<Session>();
  #writing: { serials: Serials; renewedAt: number } | undefined;
  #idle: Timer | undefined;

  constructor(readonly dispatcher: Dispatcher) {
    this.transport = dispatcher.transport;
    this.standby = new Standby(this.transport);
  }

  get isSettled(): boolean {
    return this.unsettled.size === 0;
  }

  /** The caller must `start` the session. */
  async open({ ttl = 30_000, name }: SessionOptions, limits?: Limits): Promise<Session> {
    checkTime('ttl', ttl, 1000);
    this.transport.keepToCluster();
    const { id, sentAt } = await this.#openOnCluster(ttl, name, limits);
    const session = new Session(this, id, new Lease(ttl, sentAt));
    this.#all.add(session);
    clearTimeout(this.#idle);
    return session;
  }

  /** The serials for writes that are repeated for `timeoutMs`, which the session must outlast. */
  async forCalls(timeoutMs: number, deadline: number): Promise<Serials> {
    const writing = this.#writing;
    if (writing?.serials.isUsable) {
      if (now() > writing.renewedAt + WRITING_RENEWAL_MS) {
        writing.renewedAt = now();
        this.dispatcher
          .send(['SESSION.RENEW', `${writing.serials.session}`])
          .catch(() => undefined);
      }
      return writing.serials;
    }
    for (const { observer, lease, serials, isAlive } of this.#all) {
      if (observer && isAlive && serials.isUsable && lease.ttl > timeoutMs) return serials;
    }
    const { id, sentAt } = await this.#openOnCluster(WRITING_TTL_MS, processName(), { deadline });
    const raise = (lowest: number, limit: number) => this.raiseOnCluster(id, lowest, limit);
    const serials = new Serials(id, raise, this.unsettled);
    // Another queue of calls has been faster.
    if (!this.#writing?.serials.isUsable) this.#writing = { serials, renewedAt: sentAt };
    else this.closeOnCluster(serials, 'shutdown: the session is unused').catch(() => undefined);
    return this.#writing.serials;
  }

  /** After this, no call that was given up can take effect any more. */
  async settle(deadline: number): Promise<void> {
    await Promise.all([...this.unsettled].map((it) => it.settle(deadline)));
  }

  async raiseOnCluster(id: number, lowest: number, deadline: number): Promise<void> {
    const renewal = toCommand(['SESSION.RENEW', id, 'LOWEST', lowest]);
    await this.dispatcher.read(renewal, { deadline }).catch((error: unknown) => {
      if (!hasCode(error, 'NOSESSION')) throw error;
    });
  }

  /** The history shows the reason for each lock that the session still has. */
  async closeOnCluster(serials: Serials, reason: string, deadline?: number): Promise<void> {
    const command = ['SESSION.CLOSE', `${serials.session}`, 'REASON', toReason(reason)];
    try {
      await this.dispatcher.send(command, { deadline });
    } catch (error) {
      if (!hasCode(error, 'NOSESSION', 'closed')) throw error;
    }
    this.unsettled.delete(serials);
  }

  forget(session: Session): void {
    if (this.#all.delete(session) && this.#all.size === 0 && !this.closing.aborted) {
      this.#idle = inBackground(() => this.standby.stop(), IDLE_MS);
    }
  }

  async close(): Promise<void> {
    this.closing.abort();
    clearTimeout(this.#idle);
    const closed = [...this.#all].map((it) => it.closeFor(SHUTDOWN));
    if (this.#writing) closed.push(this.closeOnCluster(this.#writing.serials, SHUTDOWN));
    this.#writing = undefined;
    this.standby.stop();
    await Promise.allSettled(closed);
  }

  async #openOnCluster(ttl: number, name: string | undefined, limits: Limits | undefined) {
    const command = toCommand(['SESSION.OPEN', ttl, ...(name === undefined ? [] : ['NAME', name])]);
    if (this.closing.aborted) throw closedError();
    const request = this.dispatcher.submit(() => command, { ...limits, isHarmless: true });
    const id = (await request.result.promise) as number;
    // This session holds nothing, and expires.
    if (this.closing.aborted) throw closedError();
    return { id, sentAt: request.sentAt };
  }
}
