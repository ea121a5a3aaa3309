/** One connection to a client port. A connection does not keep Node from exiting. */

import type { Receiver } from '../../util.js';
import { performance } from '../clock.js';
import { describeCause, WarlockError } from '../error.js';
import type { Endpoint } from '../nodes.js';
import { builtin, nodeProcess, type NetSocket, type Pems } from '../system.js';
import { isTls, socketOptions } from '../urls.js';
import type { Command, Reply } from '../values.js';
import { decodeResp, type Decoding } from './decoder.js';
import { Encoder } from './encoder.js';

const KEEP_ALIVE_MS = 15_000;

/** All connections read into this buffer, because the decoder keeps nothing of it. */
const received = new Uint8Array(64 * 1024);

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
  done: Receiver<Reply[]>;
}

export class Connection {
  onPush: ((message: Reply[]) => void) | undefined;
  onClose: (() => void) | undefined;
  readonly #socket: NetSocket;
  readonly #batches: Batch[] = [];
  #error: WarlockError | undefined;
  readonly #encoder = new Encoder();
  #isWriteDue = false;
  #heardAt = 0;

  constructor(
    readonly endpoint: Endpoint,
    pems: Pems | undefined,
  ) {
    const decoding: Decoding = {
      open: [],
      utf8: new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }),
      toError: (text) => errorOf(text, decoding.open.length > 0),
      onReply: (reply) => this.#receive(reply),
      onPush: (message) => this.onPush?.(message),
    };
    const callback = (length: number) => {
      this.#heardAt = performance.now();
      try {
        decodeResp(decoding, received, length);
      } catch (error) {
        this.#fail(`does not answer as a client port does (${String(error)})`);
      }
    };
    const options = { ...socketOptions(endpoint), ...pems, onread: { buffer: received, callback } };
    const socket = builtin(isTls(endpoint.url) ? 'tls' : 'net').connect(options);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.unref();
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

  /** A reply may be an error. */
  send(commands: Command[]): Promise<Reply[]> {
    return new Promise((resolve, reject) => this.submit(commands, { resolve, reject }));
  }

  /** Commands of one turn of the event loop share a write, unless the first one is alone. */
  submit(commands: Command[], done: Receiver<Reply[]>): void {
    if (this.#error) return done.reject(this.#error.withOutcome('not-executed'));
    if (commands.length === 0) return done.resolve([]);
    const isIdle = this.#batches.push({ count: commands.length, replies: [], done }) === 1;
    if (isIdle) this.#heardAt = performance.now();
    for (let index = 0; index < commands.length; index += 1) this.#encoder.add(commands[index]!);
    if (this.#isWriteDue) return;
    this.#isWriteDue = true;
    if (isIdle && commands.length === 1) this.#write();
    else nodeProcess!.nextTick(this.#write);
  }

  close(): void {
    this.#fail('has lost its connection');
  }

  readonly #write = (): void => {
    this.#isWriteDue = false;
    this.#socket.write(this.#encoder.take());
  };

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
