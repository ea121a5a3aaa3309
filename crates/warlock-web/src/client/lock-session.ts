/** The session that the locks with one TTL share. Its stream tells each request what happens. */

import { onAbort, pause } from '../util.js';
import { now, performance } from './clock.js';
import type { Dispatcher, Limits } from './dispatcher.js';
import { hasCode, WarlockError } from './error.js';
import { GONE, LockRequest, LockRequests, lossOf, OVERDUE } from './lock-request.js';
import { OwnWaits } from './own-waits.js';
import type { Observer, Session } from './session.js';
import { IDLE_MS, type Sessions } from './sessions.js';
import { processName } from './system.js';
import type { Terms } from './terms.js';
import type { SessionEvent, Snapshot } from './transport.js';
import type { Command, Reply } from './values.js';

/** Requests that a session remembers because an attempt may arrive late. Then it is replaced. */
const DOUBTFUL_MAX = 10_000;

const RETRY_MS = 250;

export class LockSessions {
  /** By TTL. */
  readonly #current = new Map<number, LockSession>();
  readonly #opening = new Map<number, Promise<LockSession>>();
  readonly #ownWaits = new OwnWaits(() => [...this.#current.values()].flatMap((it) => it.requests));

  constructor(readonly sessions: Sessions) {}

  find(ttl: number): LockSession | undefined {
    const known = this.#current.get(ttl);
    return known?.takesRequests ? known : undefined;
  }

  /** Concurrent callers share one session. */
  open(ttl: number, limits: Limits): Promise<LockSession> {
    const opening = this.#opening.get(ttl) ?? this.#open(ttl, limits);
    this.#opening.set(ttl, opening);
    return opening;
  }

  async #open(ttl: number, limits: Limits): Promise<LockSession> {
    const name = processName();
    const session = await this.sessions.open({ ttl, name }, limits).finally(() => {
      this.#opening.delete(ttl);
    });
    const opened = new LockSession(session, this.sessions.dispatcher, name, this.#ownWaits);
    this.#current.set(ttl, opened);
    onAbort([session.signal], () => this.#current.get(ttl) === opened && this.#current.delete(ttl));
    session.start();
    return opened;
  }
}

export class LockSession implements Observer {
  /** That of the session, as an argument. */
  readonly id: string;
  readonly #requests = new LockRequests();
  /** The grants with a longest hold. */
  readonly #limited = new Set<LockRequest>();
  /** The lock's name for each owner of which an attempt is unanswered, and may still be granted. */
  readonly #doubtful = new Map<string, string>();
  /** The tokens that the session had at its latest snapshot, of all up to `lastToken`. */
  #listed = { lastToken: 0, time: 0, tokens: new Set<number>() };
  #count = 0;
  /** Whether the session ends with its last request. */
  #isRetired = false;
  /** Why the cluster has refused a release. Only the end of the session frees that lock. */
  #denial: string | undefined;
  #usedAt = performance.now();
  /** Whether a request has had to queue while the session had others. */
  isContended = false;

  constructor(
    readonly session: Session,
    readonly dispatcher: Dispatcher,
    private readonly label: string,
    private readonly ownWaits: OwnWaits,
  ) {
    this.id = `${session.id}`;
    session.observer = this;
    session.setUsed(false);
    onAbort([session.signal], () => {
      const { detail } = session.signal.reason as WarlockError;
      for (const request of this.#requests.all) {
        request.lose({ kind: 'session', reason: detail });
        request.interrupt();
      }
    });
  }

  get requests(): LockRequest[] {
    return this.#requests.all;
  }

  get takesRequests(): boolean {
    return !this.#isRetired && this.session.isAlive;
  }

  /** Registers a request before it is sent, because its grant may overtake the reply. */
  enter(terms: Terms): LockRequest {
    const { candidate, maxHold } = terms;
    const owner = `${candidate ?? this.label}#${this.id}.${(this.#count += 1)}`;
    const hold = maxHold === Infinity ? undefined : { ms: maxHold, requestedAt: now() };
    const request = new LockRequest(terms, owner, hold);
    this.#requests.add(request);
    if (this.#requests.size === 1) this.session.setUsed(true);
    return request;
  }

  /** Records a grant, of which a reply or the stream has told. */
  grant(request: LockRequest, token: number, logTime: number, values?: Reply[]): void {
    if (request.token === token) return;
    // A late attempt was granted after the release.
    if (request.token) return void this.#giveBack(request.name, request.owner, token);
    request.token = token;
    request.values = values;
    request.news.abort();
    if (this.#isUnlisted(token)) return this.#end(request);
    if (!request.hold) return;
    request.grant = { logTime, heardAt: now() };
    this.#limited.add(request);
    this.session.check();
  }

  noteQueued(): void {
    this.isContended ||= this.#requests.size > 1;
  }

  /** Records that an attempt of a request is unanswered. */
  doubt({ owner, name }: LockRequest): void {
    this.#isRetired ||= this.#doubtful.set(owner, name).size >= DOUBTFUL_MAX;
    this.session.watchAll();
  }

  /** Whether the request is not lost. Reads the clock, and so is right at once after a pause. */
  lasts(request: LockRequest): boolean {
    if (request.hold && !request.isReleasing && this.#holdLeftMs(request) <= 0)
      request.lose(OVERDUE);
    return this.session.isAlive && !request.loss;
  }

  /** Forgets a request of which the cluster has nothing left. */
  forget(request: LockRequest): void {
    if (!this.#requests.delete(request)) return;
    if (request.hold) this.#limited.delete(request);
    if (this.#requests.size > 0) return;
    this.#usedAt = performance.now();
    this.session.setUsed(false);
    if (this.#isRetired) this.#closeIfSpent();
  }

  /** Gives back, in the background, whatever the cluster has of a request. */
  abandon(request: LockRequest): void {
    if (!this.#requests.get(request.owner)) return;
    request.isReleasing = true;
    const { name, owner, token, loss } = request;
    const options = loss === OVERDUE ? ['OVERDUE'] : [];
    void this.#giveBack(name, owner, token, options).then(() => this.forget(request));
  }

  releaseCommand(name: string, token: number, options: string[] = []): Command {
    return ['LOCK.RELEASE', name, `${token}`, 'SESSION', this.id, ...options];
  }

  onEvent(event: SessionEvent): void {
    if (event.kind === 'snapshot') return this.#compare(event);
    const request = this.#requests.get(event.owner);
    if (event.kind === 'granted') {
      this.#found(event, event.values);
    } else if (event.kind === 'withdrawn') {
      if (event.cause === 'done' && !request?.token) request?.skip();
      else request?.news.abort();
    } else if (event.kind === 'ended' && request && [0, event.token].includes(request.token)) {
      if (request.isReleasing && event.cause === 'released') return;
      request.lose(lossOf(event));
      this.forget(request);
    }
  }

  check(): number {
    this.#closeIfSpent();
    this.ownWaits.scanIfDue();
    let dueMs = Infinity;
    for (const request of this.#limited) {
      if (request.isReleasing || !this.lasts(request)) continue;
      dueMs = Math.min(dueMs, this.#holdLeftMs(request));
    }
    return Math.max(dueMs, 0);
  }

  #compare({ lastToken, time, requests }: Snapshot): void {
    if (lastToken >= this.#listed.lastToken && time >= this.#listed.time) {
      this.#listed = { lastToken, time, tokens: new Set(requests.map((it) => it.token)) };
    }
    const owners = new Set(requests.map((it) => it.owner));
    for (const request of this.#requests.all) {
      if (request.token && !request.isReleasing && this.#isUnlisted(request.token)) {
        this.#end(request);
      } else if (!request.token && !owners.has(request.owner)) {
        request.news.abort();
      }
    }
    requests.forEach((it) => this.#found(it));
  }

  /** Takes a request that the cluster has. With the token 0, the request waits. */
  #found({ owner, token, time }: Snapshot['requests'][number], values?: Reply[]): void {
    const [request, name] = [this.#requests.get(owner), this.#doubtful.get(owner)];
    if (request && !request.isReleasing) {
      if (token) this.grant(request, token, time, values);
    } else if (request ? token && token !== request.token : name !== undefined) {
      void this.#giveBack(request?.name ?? name!, owner, token);
    }
  }

  #isUnlisted(token: number): boolean {
    return token <= this.#listed.lastToken && !this.#listed.tokens.has(token);
  }

  /** The hold has ended between two streams, so its cause is unknown. */
  #end(request: LockRequest): void {
    if (this.lasts(request)) request.lose(GONE);
    this.forget(request);
  }

  /** The cluster counts the hold from the grant, however late this client has heard of it. */
  #holdLeftMs({ hold, token, grant }: LockRequest): number {
    if (!hold || !token || grant.heardAt === 0) return Infinity;
    const { sample } = this.session;
    const grantedAt = sample ? sample.sentAt + grant.logTime - sample.logTime : hold.requestedAt;
    return Math.min(grantedAt, grant.heardAt) + hold.ms - now();
  }

  /** Cancels and releases until the cluster has answered, or the session is over. */
  async #giveBack(name: string, owner: string, token: number, options?: string[]): Promise<void> {
    const limits = { deadline: Infinity, signal: this.session.signal };
    const send = (command: Command) => this.dispatcher.send(command, limits);
    while (this.session.isAlive) {
      try {
        token ||= Number(await send(['LOCK.CANCEL', name, owner]));
        if (token) await send(this.releaseCommand(name, token, options));
        return;
      } catch (error) {
        // The cluster ends a wait when it takes the right away, but not a grant.
        if (hasCode(error, 'NOPERM') && token) {
          this.#isRetired = true;
          this.#denial = `denied: ${(error as WarlockError).message}`;
        }
        const isRefused =
          error instanceof WarlockError && error.isPermanent && error.status !== 401;
        if (isRefused) return this.#closeIfSpent();
        await pause(RETRY_MS, limits.signal, true);
      }
    }
  }

  #closeIfSpent(): void {
    if (this.#requests.size > 0 || !this.session.serials.isIdle) return;
    const isSpent = this.#isRetired || performance.now() > this.#usedAt + IDLE_MS;
    if (!isSpent || !this.session.isAlive) return;
    this.session.closeFor(this.#denial ?? 'shutdown: the session is idle').catch(() => undefined);
  }
}
