/** What only Node has. Pages share this code. */

import { onAbort, type Signal } from '../util.js';

interface Emitter {
  on<T>(event: string, listener: (value: T) => void): unknown;
}

export interface Thread extends Emitter {
  postMessage(message: unknown): void;
  unref(): void;
  terminate(): Promise<unknown>;
}

export interface Port {
  postMessage(message: unknown): void;
}

interface Incoming extends Emitter {
  setEncoding(name: 'utf8'): void;
  statusCode: number;
  headers: Record<string, string>;
}

interface Client {
  Agent: new (options: object) => object;
  request(options: object): Emitter & { end(body?: string): void; destroy(): void };
}

export interface Modules {
  'dns/promises': { lookup(host: string, options: { all: true }): Promise<{ address: string }[]> };
  fs: {
    readFileSync(path: string, encoding: 'utf8'): string;
    statSync(path: string): { size: number; isFile(): boolean };
  };
  http: Client;
  https: Client;
  os: { hostname(): string };
  path: { resolve(path: string): string };
  stream: { Readable: { toWeb(stream: Incoming): ReadableStream } };
  tls: { createSecureContext(options: Pems): unknown };
  worker_threads: {
    Worker: new (url: URL, options: object) => Thread;
    MessageChannel: new () => { port1: Port; port2: Port };
    receiveMessageOnPort(port: Port): { message: unknown } | undefined;
    parentPort: Thread;
    workerData: Port;
  };
}

interface Process {
  versions?: { node?: string };
  pid: number;
  hrtime: { bigint(): bigint };
  emitWarning(text: string): void;
  getBuiltinModule<Name extends keyof Modules>(name: Name): Modules[Name];
}

/** The options of Node's TLS, as PEM. */
export interface Pems {
  ca?: string | undefined;
  cert?: string | undefined;
  key?: string | undefined;
}

export interface Fetch {
  method?: string;
  headers?: Record<string, string>;
  body?: string | undefined;
  signal: Signal;
}

/** A whole response. */
export interface Answer {
  status: number;
  text: string;
  header(name: string): string | null | undefined;
}

/** How Node reaches a gateway. */
export interface Route {
  pems: Pems | undefined;
  address: string | undefined;
}

/** Connections stay open for so long without a request. They do not keep Node from exiting. */
const KEPT_MS = 5000;

/** An owner has at most 256 characters. */
const HOST_LENGTH_MAX = 128;

const agents: { http?: object; https?: object } = {};

const found = (globalThis as { process?: Process }).process;

/** Undefined in a page. */
export const nodeProcess =
  found?.versions?.node && typeof document === 'undefined' ? found : undefined;

/** Only for Node. Unlike an import, it is not visible to a bundler. */
export function builtin<Name extends keyof Modules>(name: Name): Modules[Name] {
  return nodeProcess!.getBuiltinModule(name);
}

/** How operators find this process, such as `warlock-web:4711@batch-7`. A page has no such name. */
export function processName(): string {
  if (!nodeProcess) return 'warlock-web';
  const host = builtin('os')
    .hostname()
    .replace(/[^!-~]/g, '');
  return `warlock-web:${nodeProcess.pid}@${host.slice(0, HOST_LENGTH_MAX)}`;
}

/** The addresses of the name in a URL. A browser keeps them to itself. */
export async function addressesOf(url: string): Promise<string[]> {
  const { hostname } = new URL(url);
  if (!nodeProcess || /^(\[.*|[\d.]+)$/.test(hostname)) return [];
  const dns = builtin('dns/promises');
  return (await dns.lookup(hostname, { all: true })).map((it) => it.address);
}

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
export async function exchange(url: string, request: Fetch, route: Route): Promise<Answer> {
  if (!nodeProcess) {
    const response = await stream(url, request, route);
    const header = (name: string) => response.headers.get(name);
    return { status: response.status, text: await response.text(), header };
  }
  const read = (incoming: Incoming) =>
    new Promise<Answer>((resolve, reject) => {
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
  { pems, address }: Route,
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
    outgoing.on('response', (incoming: Incoming) => resolve(read(incoming)));
    outgoing.on('error', (cause) => reject(new Error('the request has failed', { cause })));
    outgoing.on(
      'close',
      onAbort([signal], () => outgoing.destroy()),
    );
    outgoing.end(body);
  });
}

function transportFor(name: 'http' | 'https'): { client: Client; agent: object } {
  const client = builtin(name);
  const agent = (agents[name] ??= new client.Agent({ keepAlive: true, timeout: KEPT_MS }));
  return { client, agent };
}
