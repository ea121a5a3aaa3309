/** Sessions that renew themselves. */

import { onAbort, pause } from '../util.js';
import { WarlockError } from './error.js';
import type { Http } from './http.js';

/** The share of its TTL for which a session counts as alive. Clocks run at different rates. */
const TRUSTED_SHARE = 0.9;

export interface SessionOptions {
  /** Milliseconds after the last renewal at which the cluster ends it. The default is 30,000. */
  ttl?: number;
  /** A label for operators. */
  name?: string;
}

/** Keeps keys and locks for as long as this program runs and reaches the cluster. */
export class Session {
  readonly #ending = new AbortController();
  /**
   * When the last confirmed renewal was sent, by both clocks: one may stop while the device sleeps.
   */
  #renewed: [number, number];
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** @internal A further condition that each renewal checks. */
  check: (() => Promise<void>) | undefined;

  private constructor(
    private readonly http: Http,
    readonly id: number,
    private readonly ttl: number,
    opened: [number, number],
  ) {
    this.#renewed = opened;
    this.#watch();
    const undo = onAbort([http.closing.signal], () => this.#end('the client is closed'));
    void this.#renew().finally(undo);
  }

  /** @internal */
  static async open(http: Http, { ttl = 30_000, name }: SessionOptions): Promise<Session> {
    checkTime('ttl', ttl, 1000);
    const [body, opened] = [{ ttl: `${ttl}ms`, name }, now()];
    const { id } = await http.send({
      method: 'POST',
      path: '/v1/sessions',
      body,
      isHarmless: true,
    });
    return new Session(http, id as number, ttl, opened);
  }

  /** Aborts when the session has ended, or may have. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  /**
   * Whether the cluster still has it. Unlike `signal`, this needs no timer, which a browser delays.
   */
  get isAlive(): boolean {
    if (this.#leftMs() <= 0) this.#end('no renewal was confirmed in time');
    return !this.signal.aborted;
  }

  /** Ends the session, which deletes its keys and releases its locks. */
  async close(): Promise<void> {
    this.#end('it was closed');
    try {
      await this.http.send({ method: 'DELETE', path: `/v1/sessions/${this.id}` });
    } catch (error) {
      if (!(error instanceof WarlockError && ['NOSESSION', 'closed'].includes(error.code))) {
        throw error;
      }
    }
  }

  async #renew(): Promise<void> {
    const { signal } = this;
    while (await pause(this.ttl / 3, signal).then(() => this.isAlive)) {
      const sent = now();
      try {
        const path = `/v1/sessions/${this.id}`;
        await this.http.send({
          method: 'PUT',
          path,
          signal,
          timeoutMs: Infinity,
          isHarmless: true,
        });
        await this.check?.();
      } catch (error) {
        return this.#end((error as Error).message);
      }
      if (this.isAlive) this.#renewed = sent;
    }
  }

  #watch(): void {
    if (this.isAlive) this.#timer = setTimeout(() => this.#watch(), this.#leftMs());
  }

  #leftMs(): number {
    const [[steady, wall], [steadyThen, wallThen]] = [now(), this.#renewed];
    return this.ttl * TRUSTED_SHARE - Math.max(steady - steadyThen, wall - wallThen);
  }

  #end(reason: string): void {
    clearTimeout(this.#timer);
    this.#ending.abort(new WarlockError('lost', `the session is over: ${reason}`));
  }
}

function now(): [number, number] {
  return [performance.now(), Date.now()];
}

/** Refuses a time in seconds or with a unit, which other interfaces of Warlock take. */
export function checkTime(name: string, ms: number, least: number): void {
  if (!Number.isInteger(ms) || ms < least || ms >= 2 ** 31) {
    throw new RangeError(`${name} is a whole number of milliseconds, from ${least} to 24 days`);
  }
}
