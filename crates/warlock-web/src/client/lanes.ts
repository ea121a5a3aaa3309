/** The sessions whose serials make writes exactly-once. One is in use at a time. */

import { WarlockError } from './error.js';
import type { Http } from './http.js';

/** A session is never renewed. It is used for half of its life, and the rest is for repeats. */
const SESSION_MS = 3_600_000;

export interface Lane {
  id: number;
  /** The next one. */
  serial: number;
  usableUntil: number;
}

export class Lanes {
  #current: Lane | undefined;
  /** An attempt may still arrive in these. */
  readonly #doubtful = new Set<Lane>();

  constructor(private readonly http: Http) {}

  /** The one in use, unless a new one is due. */
  get current(): Lane | undefined {
    return this.#current && Date.now() < this.#current.usableUntil ? this.#current : undefined;
  }

  get isSettled(): boolean {
    return this.#doubtful.size === 0;
  }

  async open(timeoutMs: number): Promise<Lane> {
    const usableUntil = Date.now() + SESSION_MS / 2;
    const body = { ttl: `${SESSION_MS}ms`, name: 'warlock-web' };
    const request = { method: 'POST', path: '/v1/sessions', body, isHarmless: true };
    const { id } = await this.http.send({ ...request, timeoutMs });
    return (this.#current = { id: id as number, serial: 1, usableUntil });
  }

  /** Gives up a lane, because its next serial must not be used for another call. */
  abandon(lane: Lane): void {
    if (lane !== this.#current) return;
    this.#current = undefined;
    this.#doubtful.add(lane);
    this.settle(this.http.timeoutMs).catch(() => undefined);
  }

  /** After this, no call of an abandoned lane can take effect any more. */
  async settle(timeoutMs: number): Promise<void> {
    for (const lane of [...this.#doubtful]) {
      const request = { method: 'DELETE', path: `/v1/sessions/${lane.id}`, isHarmless: true };
      await this.http.send({ ...request, timeoutMs }).catch((error: unknown) => {
        if (!(error instanceof WarlockError && error.code === 'NOSESSION')) throw error;
      });
      this.#doubtful.delete(lane);
    }
  }

  /** Closes the sessions. They would expire anyway. */
  async close(timeoutMs: number): Promise<void> {
    if (this.#current) this.#doubtful.add(this.#current);
    this.#current = undefined;
    await this.settle(timeoutMs).catch(() => undefined);
  }
}
