/** Node's modules, typed here so that pages can share this code without Node's types. */

export interface Emitter {
  on<T>(event: string, listener: (value: T) => void): unknown;
}

export interface Port extends Emitter {
  postMessage(message: unknown): void;
}

export interface Thread extends Port {
  unref(): void;
  terminate(): Promise<unknown>;
}

export interface NetSocket extends Emitter {
  write(data: string | Uint8Array): void;
  setNoDelay(isOn: boolean): void;
  setKeepAlive(isOn: boolean, ms: number): void;
  unref(): void;
  destroy(): void;
}

export interface Incoming extends Emitter {
  setEncoding(name: 'utf8'): void;
  resume(): void;
  statusCode: number;
  headers: Record<string, string>;
}

export interface Outgoing extends Emitter {
  end(body?: string): void;
  destroy(): void;
}

export interface HttpModule {
  Agent: new (options: object) => object;
  request(options: object): Outgoing;
}

interface Stats {
  size: number;
  isFile(): boolean;
}

/** The part of `AsyncLocalStorage` that the package uses. */
export interface Context<T> {
  getStore(): T | undefined;
  run<A, R>(store: T, work: (argument: A) => R, argument: A): R;
}

interface Modules {
  async_hooks: { AsyncLocalStorage: new <T>() => Context<T> };
  buffer: { Buffer: { byteLength(text: string): number } };
  crypto: { X509Certificate: new (der: Uint8Array) => unknown };
  'dns/promises': { lookup(host: string, options: { all: true }): Promise<{ address: string }[]> };
  fs: { readFileSync(path: string): Uint8Array; statSync(path: string): Stats };
  'fs/promises': {
    readFile(path: string): Promise<Uint8Array>;
    stat(path: string): Promise<Stats>;
  };
  http: HttpModule;
  https: HttpModule;
  net: { connect(options: object): NetSocket };
  os: { hostname(): string; uptime(): number };
  path: { resolve(path: string): string };
  stream: { Readable: { toWeb(stream: Incoming): ReadableStream } };
  tls: { connect(options: object): NetSocket; createSecureContext(options: Pems): unknown };
  worker_threads: {
    Worker: new (source: string, options: object) => Thread;
    MessageChannel: new () => { port1: Port; port2: Port };
    receiveMessageOnPort(port: Port): { message: unknown } | undefined;
    parentPort: Port;
    workerData: { reports: Port; hasReports: Int32Array };
  };
}

export interface Process {
  versions?: { node?: string };
  pid: number;
  platform: string;
  hrtime(): [seconds: number, nanoseconds: number];
  nextTick(action: () => void): void;
  emitWarning(text: string): void;
  getBuiltinModule<Name extends keyof Modules>(name: Name): Modules[Name];
}

/** The options of Node's TLS, as PEM. */
export interface Pems {
  ca?: string | undefined;
  cert?: string | undefined;
  key?: string | undefined;
}

/** An owner has at most 256 characters. */
const HOST_LENGTH_MAX = 128;

const found = (globalThis as { process?: Process }).process;

/** Undefined in a page. */
export const nodeProcess =
  found?.versions?.node && typeof document === 'undefined' ? found : undefined;

/** Only for Node. Unlike an import, the call is not visible to a bundler. */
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
