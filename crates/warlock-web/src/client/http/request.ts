/** One HTTP request, by `fetch` in a page and by the module `http` in Node. */

import { onAbort, type Signal } from '../../util.js';
import { builtin, nodeProcess, type HttpModule, type Incoming, type Pems } from '../system.js';

export interface Fetch {
  method?: string;
  headers?: Record<string, string>;
  body?: string | undefined;
  signal: Signal;
}

export interface WholeResponse {
  status: number;
  text: string;
  header(name: string): string | null | undefined;
}

/** How Node reaches a gateway. */
export interface Route {
  pems: Pems | undefined;
  address: string | undefined;
  /** Whether the request lets Node exit. */
  isBackground?: boolean | undefined;
}

/** Connections stay open for so long without a request. They do not keep Node from exiting. */
const KEPT_MS = 5000;

const agents: { http?: object; https?: object } = {};

/** The options of a socket that goes to `address`, whatever the name is. */
export function pinnedTo(address: string | undefined): object {
  const lookup = (_host: string, _options: object, done: (...found: unknown[]) => void) =>
    queueMicrotask(() => done(null, address, address?.includes(':') ? 6 : 4));
  return address ? { lookup, autoSelectFamily: false } : {};
}

/** A response whose body is read as it comes. Node's `fetch` takes neither a CA nor an address. */
export async function stream(url: string, request: Fetch, route: Route): Promise<Response> {
  if (!nodeProcess) {
    const ending = new AbortController();
    onAbort([request.signal], () => ending.abort());
    return fetch(url, { ...request, signal: ending.signal });
  }
  const { Readable } = builtin('stream');
  return open(url, request, route, (incoming) => {
    const { statusCode: status, headers } = incoming;
    return new Response(Readable.toWeb(incoming), { status, headers });
  });
}

/** A whole response. In Node, `fetch` would take five times the processor time. */
export async function exchange(url: string, request: Fetch, route: Route): Promise<WholeResponse> {
  if (!nodeProcess) {
    const response = await stream(url, request, route);
    const header = (name: string) => response.headers.get(name);
    return { status: response.status, text: await response.text(), header };
  }
  const read = (incoming: Incoming) =>
    new Promise<WholeResponse>((resolve, reject) => {
      let text = '';
      const header = (name: string) => incoming.headers[name.toLowerCase()];
      incoming.setEncoding('utf8');
      incoming.on('data', (part: string) => (text += part));
      incoming.on('end', () => resolve({ status: incoming.statusCode, text, header }));
      incoming.on('error', (cause) => reject(new Error('the response is cut off', { cause })));
    });
  return open(url, request, route, read);
}

async function open<T>(
  url: string,
  { method, headers, body, signal }: Fetch,
  { pems, address, isBackground }: Route,
  read: (incoming: Incoming) => T | Promise<T>,
): Promise<T> {
  const { protocol, host, hostname, port, pathname, search } = new URL(url);
  const { client, agent } = transportFor(protocol === 'https:' ? 'https' : 'http');
  return new Promise((resolve, reject) => {
    const outgoing = client.request({
      ...pems,
      agent,
      method,
      hostname: address ?? hostname.replace(/^\[|]$/g, ''),
      port,
      path: pathname + search,
      // The certificate is checked against this header.
      headers: { ...headers, Host: host },
    });
    if (isBackground) outgoing.on('socket', (socket: { unref(): void }) => socket.unref());
    outgoing.on('response', (incoming: Incoming) => resolve(read(incoming)));
    outgoing.on('error', (cause) => reject(new Error('the request has failed', { cause })));
    outgoing.on(
      'close',
      onAbort([signal], () => outgoing.destroy()),
    );
    outgoing.end(body);
  });
}

function transportFor(name: 'http' | 'https'): { client: HttpModule; agent: object } {
  const client = builtin(name);
  const agent = (agents[name] ??= new client.Agent({ keepAlive: true, timeout: KEPT_MS }));
  return { client, agent };
}
