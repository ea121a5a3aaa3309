/** Requests to the gateways, with failover. */

import { Ending, inBackground, isRecord, onAbort, utf8, type Signal } from '../../util.js';
import type { Credentials } from '../credentials.js';
import { BYTES_PER_MS } from '../dispatcher.js';
import { describeCause, WarlockError, type Problem } from '../error.js';
import type { Identity } from '../login.js';
import type { Endpoint, Nodes } from '../nodes.js';
import { EventReader } from './events.js';
import { parse } from './json.js';
import { exchange, stream, type Fetch, type Route, type WholeResponse } from './request.js';

/** How long one node may take to answer, before the size of the request is counted. */
const ATTEMPT_MS = 15_000;

const CLUSTER = 'Warlock-Cluster';

export interface Request {
  method: string;
  path: string;
  body?: unknown;
  /** Whether the request lets Node exit. */
  isBackground?: boolean;
}

type Json = Record<string, unknown>;

export class Http {
  /** Aborts when the client is closed. */
  readonly closing = new AbortController();
  /** The id of the cluster that has answered first. */
  cluster: string | undefined;
  /** Whether only that cluster may execute requests. */
  keepsToCluster = false;

  constructor(
    readonly nodes: Nodes,
    readonly credentials: Credentials,
    readonly timeoutMs: number,
    readonly hedgeMs: number,
  ) {}

  /** The subprotocols that log a WebSocket in. */
  get protocols(): string[] {
    const encoding = { alphabet: 'base64url', omitPadding: true } as const;
    const login = authorizationOf(this.credentials.current, encoding)?.join('.');
    return login === undefined ? [] : ['warlock', `warlock.${login}`];
  }

  /** Sends a request that changes nothing to one node after the other. Returns its JSON. */
  async read(request: Request & { timeoutMs?: number; signal?: Signal }): Promise<Json> {
    const { timeoutMs = this.timeoutMs, isBackground = false } = request;
    const signal = new Ending();
    const undo = onAbort([request.signal, this.closing.signal], () => signal.abort());
    const race = { hedgeMs: this.hedgeMs, timeoutMs, signal, isBackground };
    try {
      return await this.nodes.race((endpoint, over) => this.attempt(endpoint, request, over), race);
    } catch (error) {
      if (!(error instanceof WarlockError)) throw error;
      if (this.closing.signal.aborted) throw new WarlockError('closed', 'the client is closed');
      throw error.withOutcome('not-executed');
    } finally {
      undo();
    }
  }

  /** One request to one node. Returns its JSON. */
  async attempt(endpoint: Endpoint, request: Request, over: Signal): Promise<Json> {
    const { method, path, isBackground } = request;
    const body = request.body === undefined ? undefined : JSON.stringify(request.body);
    const [signal, identity, { url }] = [new Ending(), this.credentials.current, endpoint];
    const limitMs = ATTEMPT_MS + (body?.length ?? 0) / BYTES_PER_MS;
    const timer = inBackground(() => signal.abort(), limitMs);
    const undo = onAbort([over], () => signal.abort());
    let response: WholeResponse;
    try {
      const whole = this.#complete({ method, body, signal }, endpoint, isBackground);
      response = await exchange(url + path, ...whole);
    } catch (error) {
      throw this.#unreachable(url, error);
    } finally {
      clearTimeout(timer);
      undo();
    }
    const { status, text } = response;
    if (status >= 300) throw await this.credentials.review(refusal(url, status, text), identity);
    const json = parseResponse(text || '{}');
    if (json === undefined) throw refusal(url, 502, text);
    if (!(this.cluster && this.keepsToCluster))
      this.cluster = response.header(CLUSTER) ?? undefined;
    return json;
  }

  /** Opens a stream of server-sent events on one node. `signal` closes it. */
  async listen(endpoint: Endpoint, path: string, signal: Signal, isBackground = false) {
    const [{ url }, identity] = [endpoint, this.credentials.current];
    const fail = (error: unknown) => Promise.reject(this.#unreachable(url, error));
    const whole = this.#complete({ signal }, endpoint, isBackground);
    const response = await stream(url + path, ...whole).catch(fail);
    if (response.ok) return new EventReader(response.body!);
    const error = refusal(url, response.status, await response.text().catch(fail));
    throw await this.credentials.review(error, identity);
  }

  #complete(request: Fetch, { address }: Endpoint, isBackground?: boolean): [Fetch, Route] {
    const identity = this.credentials.current;
    const authorization = authorizationOf(identity);
    this.credentials.refreshIfOld();
    // This keeps the browser from opening its own password dialog.
    const headers: Record<string, string> = { 'X-Requested-With': 'warlock-web' };
    if (authorization) headers['Authorization'] = authorization.join(' ');
    if (this.cluster && this.keepsToCluster) headers[CLUSTER] = this.cluster;
    return [
      { ...request, headers },
      { pems: identity.pems, address, isBackground },
    ];
  }

  #unreachable(url: string, error: unknown): WarlockError {
    // The CA may have been replaced.
    this.credentials.refreshIfOld(0);
    return unreachable(url, error);
  }
}

function authorizationOf(
  identity: Identity,
  encoding?: Parameters<Uint8Array['toBase64']>[0],
): [scheme: string, secret: string] | undefined {
  const { user = 'default', password, token } = identity;
  if (password !== undefined) return ['basic', utf8(`${user}:${password}`).toBase64(encoding)];
  return token === undefined ? undefined : ['bearer', token];
}

/** A browser does not say why a request has failed, so the message names the usual causes. */
function unreachable(url: string, error: unknown): WarlockError {
  const { code: cause, isUntrusted } = describeCause((error as Error | undefined)?.cause);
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
function refusal(url: string, status: number, text: string): WarlockError {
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
  if (problem.final) return WarlockError.of({ ...problem, status: 410 }, 'unknown');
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
