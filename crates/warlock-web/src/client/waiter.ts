/**
 * Waits for a lock by keeping a place in its queue. A request that blocks would lose its place with
 * its node, and would take one of a browser's six connections to a gateway.
 */

import { Ending, onAbort, pause, type Signal } from '../util.js';
import { WarlockError } from './error.js';
import { now } from './lease.js';
import type { Ledger, Request } from './ledger.js';
import { encode, type Word } from './words.js';

/** The pause after a request that has failed, and the longest one that a timer takes. */
const RETRY_MS = 250;
const PAUSE_MAX_MS = 2 ** 30;

/** How long a request that has given up looks for the holder. */
const HOLDER_PATIENCE_MS = 1000;

export interface Terms {
  also: readonly string[];
  shared: boolean | undefined;
  permits: number | undefined;
  deadline: number;
  signal: Signal | undefined;
}

export class Waiter {
  #stopListening: (() => void) | undefined;

  constructor(
    private readonly ledger: Ledger,
    private readonly request: Request,
    private readonly terms: Terms,
  ) {}

  /** Returns the token, or fails with `lock-held` at the deadline. */
  wait(): Promise<number> {
    return new Promise((resolve, reject) => {
      const over = new Ending();
      const undo = onAbort([this.terms.signal, this.ledger.session.signal], () => {
        reject(new WarlockError('aborted', 'the call was aborted'));
        over.abort();
        this.request.news.abort();
      });
      const leave = () => [undo, this.#stopListening].forEach((it) => it?.());
      this.#contend(over).finally(leave).then(resolve, reject);
    });
  }

  async #contend(over: Ending): Promise<number> {
    const { request, ledger } = this;
    const { events } = ledger.owner;
    this.#stopListening = events.listen(request.owner, (token) => request.hear(token));
    while (!over.aborted) {
      const mayWait = this.#leftMs > 0;
      [request.news, request.knownAt] = [new Ending(), Infinity];
      const reply = await this.#ask(mayWait).catch((error: WarlockError) => {
        if (error.isPermanent !== false || error.code === 'closed' || !this.#leftMs) throw error;
        return pause(RETRY_MS, over);
      });
      if (typeof reply === 'number') request.hear(reply);
      if (reply === 'QUEUED' && mayWait && !over.aborted && !request.token) {
        request.knownAt = now()[0];
        events.open();
        ledger.noteWaiter();
        await pause(Math.min(this.#leftMs, PAUSE_MAX_MS), request.news);
      }
      if (request.token) return request.token;
      if (!mayWait) break;
    }
    const names = [request.name, ...this.terms.also];
    const holder = over.aborted ? undefined : await this.#holder(names);
    if (request.token) return request.token;
    const detail = holder ?? `${names.join(' or ')} is held`;
    throw new WarlockError('lock-held', detail, 'not-executed', 409);
  }

  /** Describes the oldest holder of the first name that has one, if that is found out in time. */
  async #holder(names: string[]): Promise<string | undefined> {
    const done = new Ending();
    const find = async () => {
      for (const name of names) {
        const reply = await this.ledger.owner.requests.send(encode(['LOCK.INFO', name]), 'read');
        const [first] = (reply['result'] as { holders: { owner: string; age: number }[] }).holders;
        if (first)
          return `${name} is held by ${first.owner}, for ${(first.age / 1000).toFixed(1)} s`;
      }
      return undefined;
    };
    const late = pause(HOLDER_PATIENCE_MS, done).then(() => undefined);
    return Promise.race([find().catch(() => undefined), late]).finally(() => done.abort());
  }

  get #leftMs(): number {
    return Math.max(this.terms.deadline - Date.now(), 0);
  }

  async #ask(mayWait: boolean): Promise<unknown> {
    const [{ name, owner }, { also, shared, permits }] = [this.request, this.terms];
    const { events, requests } = this.ledger.owner;
    const { channel } = events;
    const words: Word[] = ['LOCK.ACQUIRE', name, owner, 'SESSION', this.ledger.session.id];
    if (mayWait) words.push('QUEUE', 0);
    if (shared) words.push('SHARED');
    if (permits !== undefined) words.push('PERMITS', permits);
    const others = also.length > 0 ? ['ALSO', ...also] : [];
    const send = async (...notify: string[]) =>
      (await requests.send(encode([...words, ...notify, ...others]), 'repeatable'))['result'];
    try {
      return await (channel ? send('NOTIFY', channel) : send());
    } catch (error) {
      if (!(channel && error instanceof WarlockError && error.code === 'NOPERM')) throw error;
      const reply = await send();
      events.refuse();
      return reply;
    }
  }
}
