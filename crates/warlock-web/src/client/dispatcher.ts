/// <reference lib="es2024.promise" preserve="true" />
/** Sends repeatable requests to one node after the other. Requests made together share a write. */

import { listenersOf, soon, type Ending, type Signal } from '../util.js';
import { now, performance } from './clock.js';
import { abortedError, closedError, WarlockError } from './error.js';
import { Race, type Attempt, type Runner } from './race.js';
import type { Exchange, Lane, Operation, Transport } from './transport.js';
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
  /** Whether the request changes nothing that its caller needs to know of. */
  isHarmless?: boolean;
}

/** An operation that does no harm if it is executed twice. */
export class Request {
  readonly size: number;
  isDone = false;
  /** When the attempt that has got the reply was sent, by the clock of leases, or 0. */
  sentAt = 0;
  /** The attempts that may have been executed, or may still be, without a reply that says so. */
  doubts = 0;

  constructor(
    /** Makes the operation for each attempt. */
    readonly build: () => Operation,
    /** By `performance.now()`. */
    readonly deadline: number,
    readonly limits?: Omit<Limits, 'deadline'>,
    readonly result = Promise.withResolvers<Reply>(),
  ) {
    this.size = sizeOf(build());
  }

  succeed(reply: Reply): void {
    this.isDone = true;
    this.result.resolve(reply);
  }

  fail(error: unknown): void {
    this.isDone = true;
    const outcome = this.doubts > 0 && !this.limits?.isHarmless ? 'unknown' : 'not-executed';
    const isDecided = !(error instanceof WarlockError) || error.outcome === 'executed';
    this.result.reject(isDecided ? error : error.withOutcome(outcome));
  }
}

/** How many of the first items fit into one batch. */
export function batchLength(items: readonly { size: number }[]): number {
  const most = Math.min(items.length, BATCH_REQUESTS_MAX);
  for (let count = 0, bytes = 0; count < most; count += 1) {
    bytes += items[count]!.size;
    if (count > 0 && bytes > BATCH_BYTES_MAX) return count;
  }
  return most;
}

export class Dispatcher {
  isClosed = false;
  readonly #common: Request[] = [];
  readonly #queueing: Request[] = [];

  constructor(readonly transport: Transport) {
    listenersOf(transport.closing.signal).add(() => {
      this.isClosed = true;
      for (const { runner } of [...transport.nodes.races.all]) {
        if (runner instanceof Batch) runner.close();
      }
    });
  }

  /** The deadline of a request that is made now. */
  get deadline(): number {
    return performance.now() + this.transport.timeoutMs;
  }

  /**
   * Sends a request with the others of this moment, in no promised order. A node holds back the
   * reply to a request that joins the queue of a lock, so no read should wait behind `mayQueue`.
   */
  submit(build: () => Operation, limits?: Limits, mayQueue = false): Request {
    const request = new Request(build, limits?.deadline ?? this.deadline, limits);
    if ((mayQueue ? this.#queueing : this.#common).push(request) === 1) soon(this.#flush);
    return request;
  }

  send(command: Command, limits?: Limits): Promise<Reply> {
    return this.submit(() => command, limits).result.promise;
  }

  read(command: Command, limits?: Limits): Promise<Reply> {
    return this.send(command, { ...limits, isHarmless: true });
  }

  /** Sends a command that may block or change its connection. */
  readAlone(command: Command): Promise<Reply> {
    const request = new Request(() => command, this.deadline, { isHarmless: true });
    new Batch(this, [request], 'exclusive', false).start();
    return request.result.promise;
  }

  /** Sends one batch. If a request must be repeated, so are all after it. */
  sendInOrder(requests: Request[], onEnd?: (requests: Request[]) => void): void {
    new Batch(this, requests, 'common', true, onEnd).start();
  }

  readonly #flush = (): void => {
    while (this.#common.length > 0) this.#sendSome(this.#common, 'common');
    while (this.#queueing.length > 0) this.#sendSome(this.#queueing, 'queueing');
  };

  #sendSome(waiting: Request[], lane: Lane): void {
    new Batch(this, waiting.splice(0, batchLength(waiting)), lane, false).start();
  }
}

/** Runs one race after the other, until all requests have ended. */
class Batch implements Runner<void> {
  #race: Race<void> | undefined;
  #rounds = 0;
  /** The earliest deadline of the requests in the present race. */
  #deadline = Infinity;
  /** V8 would put an arrow function into its old generation, and the batch would follow. */
  #onAbort: (() => void) | undefined;

  constructor(
    private readonly dispatcher: Dispatcher,
    readonly requests: Request[],
    readonly lane: Lane,
    readonly isOrdered: boolean,
    private readonly onEnd?: (requests: Request[]) => void,
  ) {}

  start(): void {
    const { dispatcher, requests } = this;
    const { transport } = dispatcher;
    let bytes = 0;
    let hedgeMs = Infinity;
    this.#deadline = Infinity;
    for (let index = 0; index < requests.length; index += 1) {
      const request = requests[index]!;
      const signal = request.limits?.signal;
      if (!request.isDone && dispatcher.isClosed) request.fail(closedError());
      if (!request.isDone && signal?.aborted) request.fail(abortedError());
      if (request.isDone) continue;
      if (signal && this.#rounds === 0)
        listenersOf(signal).add((this.#onAbort ??= this.#drop.bind(this)));
      bytes += request.size;
      hedgeMs = Math.min(hedgeMs, request.limits?.hedgeMs ?? transport.hedgeMs);
      this.#deadline = Math.min(this.#deadline, request.deadline);
    }
    if (hedgeMs === Infinity) return this.#end();
    const uploadMs = bytes > BATCH_BYTES_MAX ? bytes / BYTES_PER_MS : 0;
    hedgeMs += uploadMs / 10;
    const repeatMs = this.lane === 'exclusive' ? Infinity : REPEAT_HEDGES * hedgeMs + uploadMs;
    const time = performance.now();
    const timeoutMs = this.#deadline + uploadMs - time;
    if (this.#rounds++ > 0 && timeoutMs <= 0) return this.reject(transport.nodes.failure);
    this.#race = new Race(transport.nodes, this, { hedgeMs, repeatMs, timeoutMs });
    this.#race.start(time);
  }

  begin(attempt: Attempt<void>): void {
    this.dispatcher.transport.execute(attempt.endpoint, new Sending(this, attempt));
  }

  resolve(): void {
    if (!this.requests.some(isOpen)) return this.#end();
    // Only calls that came before their predecessors are left.
    setTimeout(() => this.start(), Math.min(this.#rounds - 1, SERIAL_PAUSE_MAX_MS));
  }

  reject(error: unknown): void {
    const endsAll = !(error instanceof WarlockError) || error.isPermanent;
    for (const request of this.requests.filter(isOpen)) {
      if (endsAll || request.deadline <= this.#deadline) request.fail(error);
    }
    soon(() => this.start());
  }

  close(): void {
    this.requests.filter(isOpen).forEach((it) => it.fail(closedError()));
    this.#race?.abort();
  }

  /** Ends the requests whose signals have aborted. */
  #drop(): void {
    for (const request of this.requests) {
      if (isOpen(request) && request.limits?.signal?.aborted) request.fail(abortedError());
    }
    if (!this.requests.some(isOpen)) this.#race?.abort();
  }

  #end(): void {
    for (let index = 0; this.#onAbort && index < this.requests.length; index += 1) {
      const signal = this.requests[index]!.limits?.signal;
      if (signal) listenersOf(signal).delete(this.#onAbort);
    }
    this.onEnd?.(this.requests);
  }
}

/** The open requests of a batch on their way to one node. */
class Sending implements Exchange {
  readonly lane: Lane;
  readonly over: Ending;
  #sent: Request[] | undefined;
  #sentAt = 0;

  constructor(
    private readonly batch: Batch,
    private readonly attempt: Attempt<void>,
  ) {
    this.lane = batch.lane;
    this.over = attempt;
  }

  build(): Operation[] {
    this.#sent = this.batch.requests.filter(isOpen);
    this.#sentAt = now();
    return this.#sent.map(operationToSend);
  }

  /** The attempt fails if another node is to be asked for the requests that are left. */
  resolve(replies: Reply[]): void {
    const sent = this.#sent!;
    let failure: WarlockError | undefined;
    for (let index = 0; index < sent.length; index += 1) {
      const request = sent[index]!;
      const reply = replies[index]!;
      const isSkipped = failure !== undefined && this.batch.isOrdered;
      const error = reply instanceof WarlockError ? reply : undefined;
      if (isSkipped ? isUnexecuted(error) : error?.outcome !== 'unknown') request.doubts -= 1;
      if (request.isDone || isSkipped || error?.code === 'SERIAL') continue;
      if (error && !isFinal(error)) {
        failure ??= error;
        continue;
      }
      request.sentAt = this.#sentAt;
      if (error) request.fail(error);
      else request.succeed(reply);
    }
    if (failure) this.attempt.reject(failure);
    else this.attempt.resolve();
  }

  reject(error: unknown): void {
    if (isUnexecuted(error)) this.#sent?.forEach((it) => (it.doubts -= 1));
    this.attempt.reject(error);
  }
}

function isOpen(request: Request): boolean {
  return !request.isDone;
}

function operationToSend(request: Request): Operation {
  request.doubts += 1;
  return request.build();
}

function isUnexecuted(error: unknown): boolean {
  return error instanceof WarlockError && error.outcome === 'not-executed';
}

/** `OOM` is final, because waiting for free space would hold up the calls that make it. */
function isFinal(error: WarlockError): boolean {
  return error.isPermanent || error.code === 'OOM' || error.outcome === 'executed';
}
