/** Requests to the gateways, with failover. */

import { isRecord, onAbort } from '../util.js';
import { WarlockError, type Problem } from './error.js';
import type { Nodes } from './nodes.js';
import { parse, toBase64, urlSafe } from './words.js';

/** How long one node may take to answer, before the size of the request is counted. */
const ATTEMPT_MS = 15_000;

/** The slowest upload that is not taken for a dead node, in bytes per millisecond. */
const BYTES_PER_MS = 100;

export interface Login {
  user?: string | undefined;
  password?: string | undefined;
  /** A bearer token, in place of a password. It is valid only on the node that has issued it. */
  token?: string | undefined;
}

/** A request that does no harm if it is executed twice. */
export interface Request {
  method: string;
  path: string;
  body?: unknown;
  headers?: Record<string, string>;
  /** It changes nothing that the caller needs to know of, so its outcome is never in doubt. */
  isHarmless?: boolean;
  timeoutMs?: number;
  signal?: AbortSignal | undefined;
}

export class Http {
  /** Aborts when the client is closed. */
  readonly closing = new AbortController();
  readonly #authorization: [scheme: string, secret: string] | undefined;

  constructor(
    readonly nodes: Nodes,
    { user, password, token }: Login,
    readonly timeoutMs: number,
    readonly hedgeMs: number,
  ) {
    if (user !== undefined && password === undefined && token === undefined) {
      throw new TypeError('the option user needs the option password');
    }
    if (password !== undefined) {
      this.#authorization = ['basic', toBase64(`${user ?? 'default'}:${password}`)];
    } else if (token !== undefined) {
      this.#authorization = ['bearer', token];
    }
  }

  get headers(): Record<string, string> {
    // The second header keeps the browser from opening its own password dialog.
    const own = { 'X-Requested-With': 'warlock-web' };
    return this.#authorization ? { ...own, Authorization: this.#authorization.join(' ') } : own;
  }

  /** The subprotocols that log a WebSocket in. */
  get protocols(): string[] {
    const login = this.#authorization?.map(urlSafe).join('.');
    return login === undefined ? [] : ['warlock', `warlock.${login}`];
  }

  /** The JSON of the response. */
  async send(request: Request): Promise<Record<string, unknown>> {
    const body = request.body === undefined ? undefined : JSON.stringify(request.body);
    const uploadMs = (body?.length ?? 0) / BYTES_PER_MS;
    const ending = new AbortController();
    const undo = onAbort([request.signal, this.closing.signal], () => ending.abort());
    const attempt = (url: string, over: AbortSignal) => this.#attempt(url, request, body, over);
    try {
      return await this.nodes.race(attempt, {
        hedgeMs: this.hedgeMs + uploadMs / 10,
        timeoutMs: (request.timeoutMs ?? this.timeoutMs) + uploadMs,
        signal: ending.signal,
      });
    } catch (error) {
      if (!(error instanceof WarlockError)) throw error;
      const isClosed = error.code === 'aborted' && this.closing.signal.aborted;
      const { code, detail } = isClosed
        ? { code: 'closed', detail: 'the client is closed' }
        : error;
      const outcome = request.isHarmless ? 'not-executed' : error.outcome;
      throw new WarlockError(code, detail, outcome, error.status);
    } finally {
      undo();
    }
  }

  async #attempt(url: string, request: Request, body: string | undefined, over: AbortSignal) {
    const ending = new AbortController();
    const limitMs = ATTEMPT_MS + (body?.length ?? 0) / BYTES_PER_MS;
    const timer = setTimeout(() => ending.abort(), limitMs);
    const undo = onAbort([over], () => ending.abort());
    const headers = { ...this.headers, ...request.headers };
    let response: Response, text: string;
    try {
      const { method, path } = request;
      response = await fetch(url + path, { method, headers, body, signal: ending.signal });
      text = await response.text();
    } catch (error) {
      throw unreachable(url, error);
    } finally {
      clearTimeout(timer);
      undo();
    }
    if (!response.ok) throw refusal(url, response.status, text);
    const json = parseResponse(text || '{}');
    if (json === undefined) throw refusal(url, 502, text);
    return json;
  }
}

/** A browser does not say why a request has failed, so the message names the usual causes. */
export function unreachable(url: string, error: unknown): WarlockError {
  const cause = error instanceof Error && isRecord(error.cause) ? error.cause['code'] : undefined;
  const advice =
    typeof location === 'undefined' || url.startsWith(location.origin)
      ? 'check that the node runs, and that this is the port of its gateway.listen'
      : `check that the node runs, and that its gateway.origins has ${location.origin}`;
  const reason = typeof cause === 'string' ? ` (${cause})` : '';
  const outcome = cause === 'ECONNREFUSED' ? 'not-executed' : 'unknown';
  return new WarlockError('unreachable', `cannot reach ${url}${reason}: ${advice}`, outcome);
}

/** The error in a response. One that is not the gateway's comes from a proxy or another server. */
export function refusal(url: string, status: number, text: string): WarlockError {
  const json = parseResponse(text);
  if (typeof json?.['code'] !== 'string') {
    const detail = `${url} answers with the status ${status}, and not as a gateway does`;
    return new WarlockError('unreachable', detail, 'unknown');
  }
  const problem = json as unknown as Problem;
  // No other node can tell either. The status marks it as permanent.
  if (problem.final) return WarlockError.of({ ...problem, status: 410 });
  return WarlockError.of(problem, status === 504 || status === 500 ? 'unknown' : 'not-executed');
}

function parseResponse(text: string): Record<string, unknown> | undefined {
  try {
    const json = parse(text);
    return isRecord(json) ? json : undefined;
  } catch {
    return undefined;
  }
}
