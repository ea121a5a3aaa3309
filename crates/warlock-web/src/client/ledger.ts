/**
 * The session that the locks with one TTL share, and what has become of each request.
 *
 * Waiters learn by events. One listing of the session finds what those have not told: grants,
 * forced locks, and claims that nobody wants.
 */

import { Ending, inBackground, onAbort, randomId, type Timer } from '../util.js';
import { WarlockError } from './error.js';
import type { LockEvents } from './events.js';
import { now, type Claim, type Listing } from './lease.js';
import type { Pipeline } from './pipeline.js';
import { IDLE_MS, type Session, type Sessions } from './session.js';
import { processName } from './system.js';

/** The pause between two listings while requests wait, with events and without. */
const AUDIT_MS = 2000;
const POLL_MIN_MS = 2;
const POLL_MAX_MS = 250;

export const REVOKED = 'it was force-released, or the user may not read its name';

/** One acquisition, from its request until its release. */
export class Request {
  /** Aborts when the waiter has a grant, or must ask again. */
  news = new Ending();
  /** The grant, for all that is known. */
  token: number | undefined;
  /** When the cluster has last confirmed the claim, by the steady clock. */
  knownAt = Infinity;
  /** Set once the application has the lock. */
  lose: ((reason: string) => void) | undefined;

  constructor(
    readonly name: string,
    readonly owner: string,
  ) {}

  /** Takes a token, or else has the waiter ask again. */
  hear(token: number | undefined): void {
    this.token = token;
    this.knownAt = token ? now()[0] : Infinity;
    this.news.abort();
  }
}

export class Ledgers {
  readonly #all = new Set<Ledger>();
  readonly #opening = new Map<number, Promise<Ledger>>();

  constructor(
    readonly sessions: Sessions,
    readonly events: LockEvents,
    /** For the requests for locks and their withdrawals, none of which waits for another. */
    readonly requests: Pipeline,
  ) {}

  /** A lock with a longest hold needs its session `alone`, because that hold ends the session. */
  async enter(ttl: number, alone: boolean, name: string, candidate?: string) {
    let ledger = [...this.#all].find((it) => it.takes(ttl, alone));
    if (!ledger && !alone && !this.#opening.has(ttl)) {
      const opening = this.#open(ttl, false).finally(() => this.#opening.delete(ttl));
      this.#opening.set(ttl, opening);
    }
    ledger ??= await (alone ? this.#open(ttl, true) : this.#opening.get(ttl)!);
    return [ledger, ledger.enter(name, candidate)] as const;
  }

  /** Takes the listings that the thread has made while the event loop was blocked. */
  catchUp(): void {
    for (let listing; (listing = this.sessions.standby.takeListing());) {
      for (const ledger of this.#all) ledger.compare(listing);
    }
  }

  async #open(ttl: number, alone: boolean): Promise<Ledger> {
    const name = processName();
    const session = await this.sessions.open({ ttl, name }, true);
    const ledger = new Ledger(this, session, alone, name);
    this.#all.add(ledger);
    onAbort([ledger.session.signal], () => this.#all.delete(ledger));
    return ledger;
  }
}

export class Ledger {
  readonly #requests = new Map<string, Request>();
  readonly #label: string;
  #serial = 0;
  /** It is new, or has requests. */
  #isTaken = true;
  /** It has a lock that its user may not release, and ends with its last request. */
  #isStuck = false;
  /** It may have a claim that nobody wants. */
  #isInDoubt = false;
  #usedAt = Date.now();
  #pollMs = POLL_MIN_MS;
  #audit: { timer: Timer; at: number } | undefined;
  #isAuditing = false;
  /** Keeps Node from exiting while there are requests. */
  #anchor: ReturnType<typeof setInterval> | undefined;

  constructor(
    readonly owner: Ledgers,
    readonly session: Session,
    /** Whether its locks have a longest hold, so that it has one at a time. */
    private readonly isForOne: boolean,
    name: string,
  ) {
    this.#label = `${name}-${randomId()}`;
    onAbort([session.signal], () => {
      clearTimeout(this.#audit?.timer);
      clearInterval(this.#anchor);
      const { detail } = session.signal.reason as WarlockError;
      this.#requests.forEach((it) => (it.lose ? it.lose(detail) : it.news.abort()));
    });
    this.#plan(this.#usualMs);
  }

  takes(ttl: number, alone: boolean): boolean {
    const isFree = alone === this.isForOne && !(alone && this.#isTaken);
    return isFree && !this.#isStuck && this.session.lease.state.ttl === ttl && this.session.isAlive;
  }

  enter(name: string, candidate: string | undefined): Request {
    const label = candidate ? `${candidate}#${this.session.id}` : this.#label;
    const request = new Request(name, `${label}.${(this.#serial += 1)}`);
    if (this.#requests.size === 0 && this.session.isAlive) {
      this.#anchor = setInterval(() => undefined, IDLE_MS);
    }
    this.#requests.set(request.owner, request);
    this.#isTaken = true;
    return request;
  }

  /** Records that a request has joined a queue. */
  noteWaiter(): void {
    this.#pollMs = POLL_MIN_MS;
    this.#plan(this.owner.events.channel ? AUDIT_MS : POLL_MIN_MS);
  }

  /** Forgets a request. Unless it `isSettled`, whatever the cluster has of it is given back. */
  retire(request: Request, isSettled: boolean): void {
    if (!this.#requests.delete(request.owner)) return;
    if (this.isForOne) this.session.limit(Number.MAX_SAFE_INTEGER);
    [this.#isTaken, this.#usedAt] = [this.#requests.size > 0, Date.now()];
    if (this.#requests.size === 0) clearInterval(this.#anchor);
    if (!isSettled) this.abandon(request);
    this.#closeIfSpent();
  }

  /** Gives back, in the background, whatever the cluster has of a request. */
  abandon({ name, owner, token, lose }: Request): void {
    void this.#giveBack({ names: [name], owner, token: (lose && token) ?? null });
  }

  compare({ session, askedAt, claims }: Listing): void {
    if (session !== this.session.id) return;
    const found = new Map(claims.map((it) => [it.owner, it.token]));
    for (const request of [...this.#requests.values()]) {
      if (request.knownAt >= askedAt) continue;
      const token = found.get(request.owner);
      if (request.lose && token !== request.token) request.lose(REVOKED);
      if (!request.lose && token !== null) request.hear(token);
    }
    for (const claim of claims) if (!this.#requests.has(claim.owner)) void this.#giveBack(claim);
  }

  /** A forced lock is noticed as often as the session is renewed. */
  get #usualMs(): number {
    return Math.min(this.session.lease.state.ttl / 3, IDLE_MS);
  }

  /** Has the next listing made within `ms`. */
  #plan(ms: number): void {
    const at = performance.now() + ms;
    if (this.#isAuditing || (this.#audit && this.#audit.at <= at) || !this.session.isAlive) return;
    clearTimeout(this.#audit?.timer);
    this.#audit = { at, timer: inBackground(() => void this.#list(), ms) };
  }

  async #list(): Promise<void> {
    const waiters = () => [...this.#requests.values()].filter((it) => !it.lose);
    [this.#audit, this.#isAuditing, this.#isInDoubt] = [undefined, true, false];
    this.#closeIfSpent();
    this.owner.catchUp();
    try {
      this.compare(await this.session.lease.list(this.owner.sessions.http, this.session.signal));
    } catch (error) {
      this.#isInDoubt = true;
      if ((error as WarlockError).code === 'NOSESSION') this.#close();
      // A user may have the right to a lock, and not the right to look at it.
      if ((error as WarlockError).isPermanent) waiters().forEach((it) => it.hear(it.token));
    }
    this.#isAuditing = false;
    this.#pollMs = Math.min(1.5 * this.#pollMs, POLL_MAX_MS);
    const waitMs = this.owner.events.channel ? AUDIT_MS : this.#pollMs;
    const ms = waiters().length > 0 ? waitMs : this.#isInDoubt ? AUDIT_MS : Infinity;
    this.#plan(Math.min(ms, this.#usualMs));
  }

  async #giveBack({ names: [name = ''], owner, token }: Claim): Promise<void> {
    const send = async (...words: string[]) =>
      (await this.owner.requests.send(words, 'repeatable'))['result'] as number | null;
    try {
      token ??= await send('LOCK.CANCEL', name, owner);
      if (token) await send('LOCK.RELEASE', name, `${token}`);
    } catch (error) {
      const { code } = error as WarlockError;
      // The cluster ends a wait when it takes the right away, but not a grant.
      this.#isStuck ||= code === 'NOPERM' && token !== null;
      this.#isInDoubt ||= code !== 'FENCED';
      if (this.#isInDoubt) this.#plan(AUDIT_MS);
      this.#closeIfSpent();
    }
  }

  #closeIfSpent(): void {
    const isIdle = Date.now() > this.#usedAt + IDLE_MS;
    if (this.#requests.size === 0 && (this.#isStuck || isIdle)) this.#close();
  }

  #close(): void {
    if (this.session.isAlive) this.session.close().catch(() => undefined);
  }
}
