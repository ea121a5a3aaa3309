/** One connection to a client port. A connection does not keep Node from exiting. */

import { Deferred } from '../../util.js';
import { describeCause, WarlockError } from '../error.js';
import type { Endpoint } from '../nodes.js';
import { builtin, nodeProcess, type NetSocket, type Pems } from '../system.js';
import { isTls, socketOptions } from '../urls.js';
import type { Command, Reply } from '../values.js';
import { decodeResp, type Decoding } from './decoder.js';

const KEEP_ALIVE_MS = 15_000;

/** The status that a gateway gives to each code. Any other error is a mistake, with 400. */
const STATUSES: Record<string, number> = {
  NOAUTH: 401,
  WRONGPASS: 401,
  DENIED: 403,
  NOPERM: 403,
  NOSESSION: 404,
  FENCED: 409,
  MISMATCH: 409,
  SERIAL: 409,
  NOREPLY: 410,
  CLUSTERDOWN: 503,
  LOADING: 503,
  OOM: 503,
  TRYAGAIN: 503,
  UNKNOWN: 504,
};

/** Commands that were sent together. */
interface Batch {
  count: number;
  replies: Reply[];
  done: Deferred<Reply[]>;
}

export class Connection {
  onPush: ((message: Reply[]) => void) | undefined;
  onClose: (() => void) | undefined;
  readonly #socket: NetSocket;
  readonly #batches: Batch[] = [];
  #error: WarlockError | undefined;
  #isCorked = false;
  #heardAt = 0;

  constructor(
    readonly endpoint: Endpoint,
    pems: Pems | undefined,
  ) {
    const options = { ...socketOptions(endpoint), ...pems };
    const socket = builtin(isTls(endpoint.url) ? 'tls' : 'net').connect(options);
    const decoding: Decoding = {
      open: [],
      utf8: new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }),
      toError: (text) => errorOf(text, decoding.open.length > 0),
      onReply: (reply) => this.#receive(reply),
      onPush: (message) => this.onPush?.(message),
    };
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.unref();
    socket.on('data', (chunk: Uint8Array) => {
      this.#heardAt = performance.now();
      try {
        decodeResp(decoding, chunk);
      } catch (error) {
        this.#fail(`does not answer as a client port does (${String(error)})`);
      }
    });
    socket.on('error', (error: unknown) => {
      const { code, isUntrusted } = describeCause(error);
      const advice = isUntrusted
        ? 'check its certificate, and the CA in the option ca or credentials'
        : 'check that the node runs, and that this is the port of its client.listen';
      this.#fail(`cannot be reached (${code}): ${advice}`);
    });
    socket.on('close', () => this.close());
    this.#socket = socket;
  }

  get isClosed(): boolean {
    return this.#error !== undefined;
  }

  /** For how long a reply has been due while nothing has arrived. */
  get silentMs(): number {
    return this.#batches.length > 0 ? performance.now() - this.#heardAt : 0;
  }

  /** Commands of one turn of the event loop share a write. A reply may be an error. */
  send(commands: Command[]): Promise<Reply[]> {
    if (this.#error) return Promise.reject(this.#error.withOutcome('not-executed'));
    if (commands.length === 0) return Promise.resolve([]);
    const done = new Deferred<Reply[]>();
    if (this.#batches.length === 0) this.#heardAt = performance.now();
    this.#batches.push({ count: commands.length, replies: [], done });
    this.#write(commands);
    return done.promise;
  }

  close(): void {
    this.#fail('has lost its connection');
  }

  #write(commands: Command[]): void {
    const [socket, { Buffer }] = [this.#socket, builtin('buffer')];
    if (!this.#isCorked) {
      this.#isCorked = true;
      socket.cork();
      nodeProcess!.nextTick(() => {
        this.#isCorked = false;
        socket.uncork();
      });
    }
    let text = '';
    for (const command of commands) {
      text += `*${command.length}\r\n`;
      for (const arg of command) {
        if (typeof arg === 'string') {
          text += `$${Buffer.byteLength(arg)}\r\n${arg}\r\n`;
        } else {
          socket.write(`${text}$${arg.length}\r\n`);
          socket.write(arg);
          text = '\r\n';
        }
      }
    }
    socket.write(text);
  }

  #receive(reply: Reply): void {
    const batch = this.#batches[0];
    if (!batch) return this.close();
    if (batch.replies.push(reply) < batch.count) return;
    this.#batches.shift();
    batch.done.resolve(batch.replies);
  }

  #fail(reason: string): void {
    if (this.#error) return;
    this.#error = new WarlockError('unreachable', `${this.endpoint.url} ${reason}`, 'unknown');
    this.#socket.destroy();
    for (const { done } of this.#batches.splice(0)) done.reject(this.#error);
    this.onClose?.();
  }
}

function errorOf(text: string, isNested: boolean): WarlockError {
  const [, code = 'ERR', detail] = /^([A-Z]+)(?: |$)(.*)/s.exec(text) ?? [];
  if (isNested) return new WarlockError(code, detail || text, 'executed');
  const outcome = code === 'UNKNOWN' || code === 'NOREPLY' ? 'unknown' : 'not-executed';
  return new WarlockError(code, detail || text, outcome, STATUSES[code] ?? 400);
}

/** Throws a reply that is an error. */
export function unwrap(reply: Reply | undefined): Reply {
  if (reply instanceof WarlockError) throw reply;
  return reply ?? null;
}
