/** Requests to the gateways, with failover. */

import { Ending, isRecord, onAbort, type Signal } from '../util.js';
import type { Credentials } from './credentials.js';
import { WarlockError, type Problem } from './error.js';
import type { Nodes } from './nodes.js';
import { exchange, stream, type Answer, type Fetch, type Route } from './system.js';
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
  /** A bearer token, in place of a password. */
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
  signal?: Signal | undefined;
  /** Sees each response, and whether another attempt is in doubt. If it throws, the node failed. */
  inspect?: (response: Record<string, unknown>, isInDoubt: boolean) => void;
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
    return stream(url, ...this.#complete(request, address));
  }

  #complete(request: Fetch, address: string | undefined): [Fetch, Route] {
    const file = this.credentials?.current();
    const authorization = this.#authorization(file);
    // This keeps the browser from opening its own password dialog.
    const headers: Record<string, string> = {
      'X-Requested-With': 'warlock-web',
      ...request.headers,
    };
    if (authorization) headers['Authorization'] = authorization.join(' ');
    if (this.cluster && this.keepsToCluster) headers[CLUSTER] = this.cluster;
    return [
      { ...request, headers },
      { pems: file?.pems, address },
    ];
  }

  /** The JSON of the response. */
  async send(request: Request): Promise<Record<string, unknown>> {
    const body = request.body === undefined ? undefined : JSON.stringify(request.body);
    const uploadMs = (body?.length ?? 0) / BYTES_PER_MS;
    const ending = new Ending();
    const undo = onAbort([request.signal, this.closing.signal], () => ending.abort());
    const attempt = async (
      url: string,
      over: Signal,
      address: string | undefined,
      isInDoubt: () => boolean,
    ) => {
      const response = await this.#attempt(url, request, body, over, address);
      if (!over.aborted) request.inspect?.(response, isInDoubt());
      return response;
    };
    try {
      return await this.nodes.race(attempt, {
        hedgeMs: this.hedgeMs + uploadMs / 10,
        timeoutMs: (request.timeoutMs ?? this.timeoutMs) + uploadMs,
        signal: ending,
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
    over: Signal,
    address?: string,
  ) {
    const ending = new Ending();
    const limitMs = ATTEMPT_MS + (body?.length ?? 0) / BYTES_PER_MS;
    const timer = setTimeout(() => ending.abort(), limitMs);
    const undo = onAbort([over], () => ending.abort());
    let answer: Answer;
    try {
      const { method, path, headers } = request;
      const whole = this.#complete({ method, headers, body, signal: ending }, address);
      answer = await exchange(url + path, ...whole);
    } catch (error) {
      throw unreachable(url, error);
    } finally {
      clearTimeout(timer);
      undo();
    }
    // A script or a transaction that was executed and has failed. The caller reports its error.
    const { status, text } = answer;
    const hasFailed = status === 500 && isRecord(parseResponse(text)?.['error']);
    if (status >= 300 && !hasFailed) throw refusal(url, status, text);
    const json = parseResponse(text || '{}');
    if (json === undefined) throw refusal(url, 502, text);
    if (!(this.cluster && this.keepsToCluster)) this.cluster = answer.header(CLUSTER) ?? undefined;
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
  return errorOf(json as unknown as Problem, status);
}

/** The error for a problem that the gateway has reported. */
export function errorOf(problem: Problem, status = problem.status): WarlockError {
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
