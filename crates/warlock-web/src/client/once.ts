/** Executes commands exactly once, by repeating them under a session and a serial number. */

import { WarlockError, type Problem } from './error.js';
import type { Http } from './http.js';

/** Calls that run at a time. Each has a session of its own, so none waits for another's serial. */
const LANES_MAX = 4;

/** A session is never renewed. It is used for half of its life, and the rest is for repeats. */
const SESSION_MS = 3_600_000;

interface Lane {
  id: number;
  serial: number;
  usableUntil: number;
}

/** Whether the guard in front of a command has refused it. A script may call a guard of its own. */
function isRefusedGuard(body: unknown, { code, detail }: Problem): boolean {
  const [name, , token] = Array.isArray(body) ? body.map(String) : [];
  const isGuard = name?.toUpperCase() === 'LOCK.GUARD';
  return isGuard && code === 'FENCED' && detail.startsWith(`token ${token} `);
}

export class Once {
  readonly #idle: Lane[] = [];
  readonly #waiting: (() => void)[] = [];
  #running = 0;

  constructor(private readonly http: Http) {}

  /** Sends the body of `POST /v1/command`. The time that it waits for a lane counts too. */
  async send(body: unknown, timeoutMs = this.http.timeoutMs): Promise<Record<string, unknown>> {
    let deadline = Date.now() + timeoutMs;
    if (this.#running === LANES_MAX) await new Promise<void>((go) => this.#waiting.push(go));
    else this.#running += 1;
    // A long queue that moves is no reason to fail.
    if (this.#idle.length > 0) deadline = Date.now() + timeoutMs;
    try {
      const response = await this.#execute(body, deadline);
      const problem = response['error'] as Problem | undefined;
      if (!problem) return response;
      throw WarlockError.of(problem, isRefusedGuard(body, problem) ? 'not-executed' : 'executed');
    } finally {
      const next = this.#waiting.shift();
      if (next) next();
      else this.#running -= 1;
    }
  }

  /** Closes the idle sessions. They would expire anyway. */
  async close(timeoutMs: number): Promise<void> {
    await Promise.allSettled(this.#idle.splice(0).map((lane) => this.#close(lane, timeoutMs)));
  }

  async #execute(body: unknown, deadline: number): Promise<Record<string, unknown>> {
    for (;;) {
      const idle = this.#idle.pop();
      const lane = idle && Date.now() < idle.usableUntil ? idle : await this.#open(deadline);
      const headers = { 'Warlock-Session': `${lane.id}`, 'Warlock-Serial': `${lane.serial}` };
      const timeoutMs = deadline - Date.now();
      try {
        const request = { method: 'POST', path: '/v1/command', body, headers, timeoutMs };
        const response = await this.http.send(request);
        this.#idle.push({ ...lane, serial: lane.serial + 1 });
        return response;
      } catch (error) {
        if (!(error instanceof WarlockError)) throw error;
        const isSessionLost = error.status === 410 || ['SERIAL', 'NOSESSION'].includes(error.code);
        if (error.outcome === 'unknown') {
          // An attempt may still arrive, so its serial number must not be used for another call.
          this.#close(lane, this.http.timeoutMs).catch(() => undefined);
        } else if (isSessionLost && lane === idle) {
          continue;
        } else if (!isSessionLost) {
          this.#idle.push(lane);
        }
        throw error;
      }
    }
  }

  async #open(deadline: number): Promise<Lane> {
    const usableUntil = Date.now() + SESSION_MS / 2;
    const body = { ttl: `${SESSION_MS}ms`, name: 'warlock-web' };
    const request = { method: 'POST', path: '/v1/sessions', body, isHarmless: true };
    const { id } = await this.http.send({ ...request, timeoutMs: deadline - Date.now() });
    return { id: id as number, serial: 1, usableUntil };
  }

  #close({ id }: Lane, timeoutMs: number): Promise<unknown> {
    return this.http.send({ method: 'DELETE', path: `/v1/sessions/${id}`, timeoutMs });
  }
}
