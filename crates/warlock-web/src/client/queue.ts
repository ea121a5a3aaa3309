/**
 * Waits for a lock by keeping a place in its queue. A request that blocks would lose its place with
 * its node, and would take one of a browser's six connections to a gateway.
 */

import { onAbort, pause } from '../util.js';
import { WarlockError, type Problem } from './error.js';
import type { LockEvents, News } from './events.js';
import type { Http } from './http.js';
import { encode, type Word } from './words.js';

/** The pause between two looks, with events: none tells of a node that is cut off. */
const AUDIT_MS = 2000;

/** The same without events. */
const PAUSE_MIN_MS = 2;
const PAUSE_MAX_MS = 250;

/** A holder that has been there for long is not about to leave: the pause is this share of it. */
const AGE_SHARE = 0.1;

/** The waiters that one look shows. */
const FRONT = 32;

export interface Claim {
  name: string;
  also: readonly string[];
  owner: string;
  session: number;
  shared: boolean | undefined;
  permits: number | undefined;
}

/** A reply to `LOCK.QUEUE`. */
type Front = Record<'holders' | 'waiters', { owner: string; age: number; token: number | null }[]>;

export class Waiter {
  /** Aborts when there is news since the last request. */
  #news = new AbortController();
  #granted: number | undefined;

  constructor(
    private readonly http: Http,
    private readonly events: LockEvents,
    private readonly claim: Claim,
    private readonly deadline: number,
    private readonly signal: AbortSignal,
  ) {}

  /** Returns the token, or fails with `lock-held` at the deadline. */
  async wait(): Promise<number> {
    const undo = [
      this.events.listen((news) => this.#hear(news)),
      onAbort([this.signal], () => this.#news.abort()),
    ];
    return this.#contend().finally(() => undo.forEach((it) => it()));
  }

  #hear({ owner = this.claim.owner, granted }: News): void {
    if (owner !== this.claim.owner) return;
    this.#granted = granted;
    this.#news.abort();
  }

  async #contend(): Promise<number> {
    for (;;) {
      this.#news = new AbortController();
      const reply = await this.#ask();
      if (typeof reply === 'number') return reply;
      if (this.#leftMs === 0) {
        const names = [this.claim.name, ...this.claim.also].join(' or ');
        throw new WarlockError('lock-held', `${names} is held`, 'not-executed', 409);
      }
      this.events.open();
      const token = (await this.#awaitGrant()) ?? this.#granted;
      if (token) return token;
    }
  }

  get #leftMs(): number {
    return Math.max(this.deadline - Date.now(), 0);
  }

  async #ask(): Promise<unknown> {
    const [{ name, also, owner, session, shared, permits }, { channel }] = [
      this.claim,
      this.events,
    ];
    const words: Word[] = ['LOCK.ACQUIRE', name, owner, 'SESSION', session];
    if (this.#leftMs > 0) words.push('QUEUE', 0);
    if (shared) words.push('SHARED');
    if (permits !== undefined) words.push('PERMITS', permits);
    const others = also.length > 0 ? ['ALSO', ...also] : [];
    try {
      return await this.#send([...words, ...(channel ? ['NOTIFY', channel] : []), ...others]);
    } catch (error) {
      if (!(channel && error instanceof WarlockError && error.code === 'NOPERM')) throw error;
      const reply = await this.#send([...words, ...others]);
      this.events.refuse();
      return reply;
    }
  }

  /** Returns the token, or null when it must ask again. Looking is cheaper: it is a read. */
  async #awaitGrant(): Promise<number | null> {
    const isOwn = ({ owner }: { owner: string }) => owner === this.claim.owner;
    while (this.#leftMs > 0) {
      if (this.events.channel) await pause(Math.min(AUDIT_MS, this.#leftMs), this.#news.signal);
      if (this.#news.signal.aborted) return null;
      const asked = performance.now();
      const { holders, waiters } = await this.#look();
      const [token, ahead] = [holders.find(isOwn)?.token, waiters.findIndex(isOwn)];
      if (token) return token;
      if (ahead < 0) return this.#pause(Infinity).then(() => null);
      const holderMs = PAUSE_MIN_MS + AGE_SHARE * (holders.at(-1)?.age ?? 0);
      // Each waiter ahead needs a round trip to learn of its grant, and one to release it.
      await this.#pause(holderMs + ahead * (holderMs + 2 * (performance.now() - asked)));
    }
    return null;
  }

  async #look(): Promise<Front> {
    try {
      return (await this.#send(['LOCK.QUEUE', this.claim.name, 'LIMIT', 0, FRONT])) as Front;
    } catch (error) {
      // A user may have the right to a lock, and not the right to look at it.
      if (error instanceof WarlockError && error.isPermanent) return { holders: [], waiters: [] };
      throw error;
    }
  }

  #pause(ms: number): Promise<void> {
    return pause(Math.min(ms, PAUSE_MAX_MS, this.#leftMs), this.#news.signal);
  }

  async #send(words: Word[]): Promise<unknown> {
    const request = { method: 'POST', path: '/v1/command', body: encode(words) };
    const timeoutMs = this.#leftMs + this.http.timeoutMs;
    const { result, error } = await this.http.send({ ...request, timeoutMs, signal: this.signal });
    if (error) throw WarlockError.of(error as Problem);
    return result;
  }
}
