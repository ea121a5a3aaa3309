/** Sends repeatable requests to one node after the other. Requests made together share a write. */

import { Deferred, Ending, onAbort, pause, type Signal } from '../util.js';
import { now } from './clock.js';
import { abortedError, closedError, WarlockError } from './error.js';
import type { Endpoint } from './nodes.js';
import type { Operation, Transport } from './transport.js';
import { sizeOf, type Command, type Reply } from './values.js';

/** The requests of one batch, and their bytes. A longer request goes alone. */
const BATCH_REQUESTS_MAX = 512;
const BATCH_BYTES_MAX = 32 * 1024;

/** The slowest upload that is not taken for a dead node. */
export const BYTES_PER_MS = 100;

/** After so many times `hedge`, a silent node gets the request again on a new connection. */
const REPEAT_HEDGES = 3;

/** The longest pause before a call that the node has found out of order is repeated. */
const SERIAL_PAUSE_MAX_MS = 100;

export interface Limits {
  /** By `performance.now()`. The default is after the client's `timeout`. */
  deadline?: number | undefined;
  hedgeMs?: number | undefined;
  signal?: Signal | undefined;
}

/** An operation that does no harm if it is executed twice. */
export class Request extends Deferred<Reply> {
  readonly size: number;
  isDone = false;
  /** When the attempt that has got the reply was sent, by the clock of leases, or 0. */
  sentAt = 0;
  /** The attempts that may have been executed, or may still be, without a reply that says so. */
  doubts = 0;

  constructor(
    /** Makes the operation for each attempt. */
    readonly build: () => Operation,
    readonly limits: Limits & { deadline: number },
  ) {
    super();
    this.size = sizeOf(build());
  }

  succeed(reply: Reply): void {
    this.isDone = true;
    this.resolve(reply);
  }

  fail(error: unknown): void {
    this.isDone = true;
    if (!(error instanceof WarlockError) || error.outcome === 'executed') return this.reject(error);
    this.reject(error.withOutcome(this.doubts > 0 ? 'unknown' : 'not-executed'));
  }
}

/** How many of the first items fit into one batch. */
export function batchLength(items: readonly { size: number }[]): number {
  let [count, bytes] = [0, 0];
  for (const { size } of items) {
    bytes += size;
    if (count === BATCH_REQUESTS_MAX || (count > 0 && bytes > BATCH_BYTES_MAX)) break;
    count += 1;
  }
  return count;
}

/** Rethrows the error of a request that changes nothing that its caller needs to know of. */
export function harmless(error: unknown): never {
  const isInDoubt = error instanceof WarlockError && error.outcome === 'unknown';
  throw isInDoubt ? error.withOutcome('not-executed') : error;
}

export class Dispatcher {
  readonly #waiting: Request[] = [];

  constructor(readonly transport: Transport) {}

  /** The deadline of a request that is made now. */
  get deadline(): number {
    return performance.now() + this.transport.timeoutMs;
  }

  /** Sends a request with the others of this moment, in no promised order. */
  submit(build: () => Operation, limits: Limits = {}): Request {
    const request = new Request(build, { ...limits, deadline: limits.deadline ?? this.deadline });
    if (this.#waiting.push(request) === 1) queueMicrotask(() => this.#flush());
    return request;
  }

  send(command: Command, limits?: Limits): Promise<Reply> {
    return this.submit(() => command, limits).promise;
  }

  read(command: Command, limits?: Limits): Promise<Reply> {
    return this.send(command, limits).catch(harmless);
  }

  /** Sends a command that may block or change its connection. */
  readAlone(command: Command): Promise<Reply> {
    const request = new Request(() => command, { deadline: this.deadline });
    void new Batch(this.transport, [request], 'exclusive').run();
    return request.promise.catch(harmless);
  }

  /** Sends one batch. If a request must be repeated, so are all after it. */
  sendInOrder(requests: Request[]): void {
    void new Batch(this.transport, requests, 'ordered').run();
  }

  #flush(): void {
    while (this.#waiting.length > 0) {
      const requests = this.#waiting.splice(0, batchLength(this.#waiting));
      void new Batch(this.transport, requests, 'unordered').run();
    }
  }
}

class Batch {
  /** Aborts when no request is left. */
  readonly #over = new Ending();

  constructor(
    private readonly transport: Transport,
    private readonly requests: Request[],
    private readonly mode: 'ordered' | 'unordered' | 'exclusive',
  ) {}

  get #open(): Request[] {
    return this.requests.filter((it) => !it.isDone);
  }

  async run(): Promise<void> {
    const { nodes, closing } = this.transport;
    const bytes = this.requests.reduce((sum, it) => sum + it.size, 0);
    const uploadMs = bytes > BATCH_BYTES_MAX ? bytes / BYTES_PER_MS : 0;
    const hedges = this.requests.map((it) => it.limits.hedgeMs ?? this.transport.hedgeMs);
    const hedgeMs = Math.min(...hedges) + uploadMs / 10;
    const repeatMs = this.mode === 'exclusive' ? Infinity : REPEAT_HEDGES * hedgeMs + uploadMs;
    const undo = this.requests.map((request) =>
      onAbort([closing.signal, request.limits.signal], () => {
        request.fail(closing.signal.aborted ? closedError() : abortedError());
        if (this.requests.every((it) => it.isDone)) this.#over.abort();
      }),
    );
    for (let round = 0, open = this.#open; open.length > 0; round += 1, open = this.#open) {
      const deadline = Math.min(...open.map((it) => it.limits.deadline));
      const timeoutMs = deadline + uploadMs - performance.now();
      try {
        if (round > 0 && timeoutMs <= 0) throw nodes.failure;
        const race = { hedgeMs, repeatMs, timeoutMs, signal: this.#over };
        await nodes.race((endpoint, over) => this.#attempt(endpoint, over), race);
        // Only calls that came before their predecessors are left.
        if (this.#open.length > 0) await pause(Math.min(round, SERIAL_PAUSE_MAX_MS), this.#over);
      } catch (error) {
        const endsAll = !(error instanceof WarlockError) || error.isPermanent;
        this.#open.forEach((it) => (endsAll || it.limits.deadline <= deadline) && it.fail(error));
      }
    }
    undo.forEach((it) => it());
  }

  /** Throws if another node is to be asked for the requests that are left. */
  async #attempt(endpoint: Endpoint, over: Signal): Promise<void> {
    let [sent, sentAt]: [Request[], number] = [[], 0];
    const build = () => {
      [sent, sentAt] = [this.#open, now()];
      return sent.map((it) => ((it.doubts += 1), it.build()));
    };
    const isExclusive = this.mode === 'exclusive';
    let replies: Reply[];
    try {
      replies = await this.transport.execute(endpoint, { build, over, isExclusive });
    } catch (error) {
      if (isUnexecuted(error)) sent.forEach((it) => (it.doubts -= 1));
      throw error;
    }
    let failure: WarlockError | undefined;
    for (const [index, request] of sent.entries()) {
      const reply = replies[index]!;
      const isSkipped = failure !== undefined && this.mode === 'ordered';
      const error = reply instanceof WarlockError ? reply : undefined;
      if (isSkipped ? isUnexecuted(error) : error?.outcome !== 'unknown') request.doubts -= 1;
      if (request.isDone || isSkipped || error?.code === 'SERIAL') continue;
      if (error && !isFinal(error)) {
        failure ??= error;
        continue;
      }
      request.sentAt = sentAt;
      if (error) request.fail(error);
      else request.succeed(reply);
    }
    if (failure) throw failure;
  }
}

function isUnexecuted(error: unknown): boolean {
  return error instanceof WarlockError && error.outcome === 'not-executed';
}

/** `OOM` is final, because waiting for free space would hold up the calls that make it. */
function isFinal(error: WarlockError): boolean {
  return error.isPermanent || error.code === 'OOM' || error.outcome === 'executed';
}
