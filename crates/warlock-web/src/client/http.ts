/** Requests to the gateways, with failover. */

import { isRecord, onAbort } from '../util.js';
import type { Credentials } from './credentials.js';
import { WarlockError, type Problem } from './error.js';
import type { Nodes } from './nodes.js';
import { fetchWith, type Fetch } from './system.js';
import { parse, toBase64, urlSafe } from './words.js';

/** How long one node may take to answer, before the size of the request is counted. */
const ATTEMPT_MS = 15_000;

/** The slowest upload that is not taken for a dead node, in bytes per millisecond. */
const BYTES_PER_MS = 100;

const CLUSTER = 'Warlock-Cluster';

export interface Login {
  /** Without a login, the client acts as `default`. A login needs TLS, except over loopback. */
  user?: string | undefined;
  /** Every visitor of a page can read a password that is in its source. */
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
  /** The id of the cluster that has answered first. */
  cluster: string | undefined;
  /** Whether only that cluster may execute requests. */
  keepsToCluster = false;
  readonly #login: Login;

  constructor(
    readonly nodes: Nodes,
    { user, password, token }: Login,
    readonly timeoutMs: number,
    readonly hedgeMs: number,
    readonly credentials?: Credentials,
  ) {
    this.#login = { user, password, token };
    const file = credentials?.current();
    if ((user ?? file?.user) !== undefined && !this.#authorization() && !file?.pems?.cert) {
      throw new TypeError('the option user needs the option password');
    }
  }

  get login(): Login {
    return this.#login;
  }

  /** The subprotocols that log a WebSocket in. */
  get protocols(): string[] {
    const login = this.#authorization()?.map(urlSafe).join('.');
    return login === undefined ? [] : ['warlock', `warlock.${login}`];
  }

  /** One request with the login, to the node at `address` if that is given. */
  fetch(url: string, request: Fetch, address?: string): Promise<Response> {
    const file = this.credentials?.current();
    const authorization = this.#authorization(file);
    // This keeps the browser from opening its own password dialog.
    const headers: Record<string, string> = {
      'X-Requested-With': 'warlock-web',
      ...request.headers,
    };
    if (authorization) headers['Authorization'] = authorization.join(' ');
    if (this.cluster && this.keepsToCluster) headers[CLUSTER] = this.cluster;
    const whole = { ...request, headers };
    return file?.pems || address ? fetchWith(url, whole, file?.pems, address) : fetch(url, whole);
  }

  /** The JSON of the response. */
  async send(request: Request): Promise<Record<string, unknown>> {
    const body = request.body === undefined ? undefined : JSON.stringify(request.body);
    const uploadMs = (body?.length ?? 0) / BYTES_PER_MS;
    const ending = new AbortController();
    const undo = onAbort([request.signal, this.closing.signal], () => ending.abort());
    const attempt = (url: string, over: AbortSignal, address?: string) =>
      this.#attempt(url, request, body, over, address);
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

  /** The options come before the file, and another user does not get the file's password. */
  #authorization(file = this.credentials?.current()): [scheme: string, secret: string] | undefined {
    const { user = file?.user, token } = this.#login;
    const isOfFile = token === undefined && user === (file?.user ?? user);
    const password = this.#login.password ?? (isOfFile ? file?.password : undefined);
    if (password !== undefined) return ['basic', toBase64(`${user ?? 'default'}:${password}`)];
    return token === undefined ? undefined : ['bearer', token];
  }

  async #attempt(
    url: string,
    request: Request,
    body: string | undefined,
    over: AbortSignal,
    address?: string,
  ) {
    const ending = new AbortController();
    const limitMs = ATTEMPT_MS + (body?.length ?? 0) / BYTES_PER_MS;
    const timer = setTimeout(() => ending.abort(), limitMs);
    const undo = onAbort([over], () => ending.abort());
    let response: Response, text: string;
    try {
      const { method, path, headers } = request;
      response = await this.fetch(
        url + path,
        { method, headers, body, signal: ending.signal },
        address,
      );
      text = await response.text();
    } catch (error) {
      throw unreachable(url, error);
    } finally {
      clearTimeout(timer);
      undo();
    }
    // A script or a transaction that was executed and has failed. The caller reports its error.
    const hasFailed = response.status === 500 && isRecord(parseResponse(text)?.['error']);
    if (!response.ok && !hasFailed) throw refusal(url, response.status, text);
    const json = parseResponse(text || '{}');
    if (json === undefined) throw refusal(url, 502, text);
    if (!(this.cluster && this.keepsToCluster))
      this.cluster = response.headers.get(CLUSTER) ?? undefined;
    return json;
  }
}

/** A browser does not say why a request has failed, so the message names the usual causes. */
export function unreachable(url: string, error: unknown): WarlockError {
  const cause = error instanceof Error && isRecord(error.cause) ? error.cause['code'] : undefined;
  const isUntrusted = typeof cause === 'string' && /CERT|SIGNATURE/.test(cause);
  const advice = isUntrusted
    ? 'check its certificate, and the CA in the option ca or credentials'
    : typeof location === 'undefined' || url.startsWith(location.origin)
      ? 'check that the node runs, and that this is the port of its gateway.listen'
      : `check that the node runs, and that its gateway.origins has ${location.origin}`;
  const reason = typeof cause === 'string' ? ` (${cause})` : '';
  const outcome = cause === 'ECONNREFUSED' || isUntrusted ? 'not-executed' : 'unknown';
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
