/** What only Node has. Pages share this code, so no bundler may see the imports. */

interface Emitter {
  on<T>(event: string, listener: (value: T) => void): unknown;
}

export interface Thread extends Emitter {
  postMessage(message: unknown): void;
  unref(): void;
  terminate(): Promise<unknown>;
}

interface Incoming {
  statusCode: number;
  headers: Record<string, string>;
}

interface Client {
  request(url: string, options: object): Emitter & { end(body?: string): void };
}

export interface Modules {
  'dns/promises': { lookup(host: string, options: { all: true }): Promise<{ address: string }[]> };
  fs: {
    readFileSync(path: string, encoding: 'utf8'): string;
    statSync(path: string): { size: number; isFile(): boolean };
  };
  http: Client;
  https: Client;
  path: { resolve(path: string): string };
  stream: { Readable: { toWeb(stream: Incoming): ReadableStream } };
  tls: { createSecureContext(options: Pems): unknown };
  worker_threads: { Worker: new (url: URL, options: object) => Thread; parentPort: Thread };
}

interface Process {
  versions?: { node?: string };
  hrtime: { bigint(): bigint };
  emitWarning(text: string): void;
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
  signal: AbortSignal;
}

const found = (globalThis as { process?: Process }).process;

/** Undefined in a page. */
export const nodeProcess =
  found?.versions?.node && typeof document === 'undefined' ? found : undefined;

export function builtin<Name extends keyof Modules>(name: Name): Promise<Modules[Name]> {
  const specifier = ['node', name].join(':');
  return import(/* @vite-ignore */ /* webpackIgnore: true */ specifier) as Promise<Modules[Name]>;
}

/** The addresses of the name in a URL. A browser keeps them to itself. */
export async function addressesOf(url: string): Promise<string[]> {
  const { hostname } = new URL(url);
  if (!nodeProcess || /^(\[.*|[\d.]+)$/.test(hostname)) return [];
  const dns = await builtin('dns/promises');
  return (await dns.lookup(hostname, { all: true })).map((it) => it.address);
}

/** The options of a socket that goes to `address`, whatever the name is. */
export function pinnedTo(address: string | undefined): object {
  const lookup = (_host: string, _options: object, done: (...found: unknown[]) => void) =>
    queueMicrotask(() => done(null, address, address?.includes(':') ? 6 : 4));
  return address ? { lookup, autoSelectFamily: false } : {};
}

/** As `fetch`, which can be given neither a CA nor an address. */
export async function fetchWith(
  url: string,
  { body, headers, ...request }: Fetch,
  pems: Pems | undefined,
  address: string | undefined,
): Promise<Response> {
  const { protocol, host } = new URL(url);
  const client = await builtin(protocol === 'https:' ? 'https' : 'http');
  const { Readable } = await builtin('stream');
  // The certificate is checked against the header `Host`.
  const route = { headers: { ...headers, Host: host }, ...(address && { hostname: address }) };
  const incoming = await new Promise<Incoming>((resolve, reject) => {
    const outgoing = client.request(url, { ...request, ...pems, ...route });
    outgoing.on('response', resolve);
    outgoing.on('error', (cause) => reject(new Error('the request has failed', { cause })));
    outgoing.end(body);
  });
  // A `Response` with the status 204 takes no stream, whose end frees the connection.
  const status = incoming.statusCode === 204 ? 200 : incoming.statusCode;
  return new Response(Readable.toWeb(incoming), { status, headers: incoming.headers });
}
