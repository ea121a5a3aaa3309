/**
 * Executes commands on data in the order of their calls, and each write exactly once.
 *
 * One batch is under way at a time. In a batch with writes, each call has a serial and names its
 * predecessor. That puts reads into the log, so those before the first write and after the last are
 * sent apart.
 */

import { Deferred } from '../util.js';
import type { Catalog } from './catalog.js';
import { batchLength, harmless, Request, type Dispatcher } from './dispatcher.js';
import { hasCode, WarlockError } from './error.js';
import type { Serials } from './serials.js';
import type { Sessions } from './sessions.js';
import { isTransaction, type Operation } from './transport.js';
import { sizeOf, type Command, type Reply } from './values.js';

/** The lock under which a command runs, and the serials of its session. */
export interface Guard {
  prefix: Command;
  serials: Serials;
}

interface Call {
  /** A command, or the commands of a transaction. */
  operation: Operation;
  guard: Guard | undefined;
  /** Undefined until the catalog has told. */
  isRead: boolean | undefined;
  /** Whether the application says that the command changes nothing, whatever the catalog does. */
  isHarmless?: boolean;
  size: number;
  madeAt: number;
  result: Deferred<Reply>;
}

export class Calls {
  #waiting: Call[] = [];
  #isDriving = false;
  /** When a node has last answered. A long queue that moves is no reason to fail. */
  #movedAt = 0;
  #last: Promise<unknown> | undefined;

  constructor(
    private readonly dispatcher: Dispatcher,
    private readonly sessions: Sessions,
    private readonly catalog: Catalog,
    private readonly timeoutMs: number,
  ) {}

  /** Resolves with the reply, or throws the error. The catalog tells whether it is a read. */
  command(command: Command, guard?: Guard, isRead?: boolean): Promise<Reply> {
    return this.#enter(command, guard, isRead);
  }

  /** A command that the catalog does not list as a read goes alone, and holds up no later call. */
  read(command: Command): Promise<Reply> {
    const [last, result] = [this.#last, this.#enter(command, undefined, undefined)];
    this.#waiting.at(-1)!.isHarmless = true;
    if (!(this.catalog.isLoaded && this.catalog.isRead(command))) this.#last = last;
    return result;
  }

  /** Resolves with the replies of the commands, among which may be errors. */
  transaction(commands: Command[], serials?: Serials): Promise<Reply[]> {
    return this.#enter(commands, serials && { prefix: [], serials }, false) as Promise<Reply[]>;
  }

  /** Resolves when the calls that were made so far have ended. Undefined if there are none. */
  drained(): Promise<unknown> | undefined {
    return this.#isDriving ? this.#last?.catch(() => undefined) : undefined;
  }

  #enter(operation: Operation, guard: Guard | undefined, isRead: boolean | undefined) {
    const [result, madeAt] = [new Deferred<Reply>(), performance.now()];
    this.#waiting.push({ operation, guard, isRead, size: sizeOf(operation), madeAt, result });
    if (!this.#isDriving) queueMicrotask(() => void this.#drive());
    [this.#isDriving, this.#last] = [true, result.promise];
    return result.promise;
  }

  async #drive(): Promise<void> {
    while (this.#waiting.length > 0) {
      const calls = this.#waiting.splice(0, batchLength(this.#waiting));
      const rest = await this.#run(calls);
      if (rest.length > 0) this.#waiting = rest.concat(this.#waiting);
    }
    this.#isDriving = false;
  }

  #deadlineOf({ madeAt }: Call): number {
    return Math.max(madeAt, this.#movedAt) + this.timeoutMs;
  }

  /** Ends some of the calls, and returns the others. */
  async #run(calls: Call[]): Promise<Call[]> {
    const time = performance.now();
    const isLate = (call: Call) => this.#deadlineOf(call) <= time;
    if (isLate(calls[0]!)) {
      const { failure } = this.dispatcher.transport.nodes;
      calls.filter(isLate).forEach((it) => it.result.reject(failure));
      return calls.filter((it) => !isLate(it));
    }
    const deadline = this.#deadlineOf(calls[0]!);
    /** The call for which the batch waits, and which fails if the wait does. */
    let needy = calls.find((it) => it.isRead === undefined);
    try {
      if (needy && !this.catalog.isLoaded) await this.catalog.load(this.#deadlineOf(needy));
      for (const call of calls) call.isRead ??= this.catalog.isRead(call.operation as Command);
      if (goesAlone(calls[0]!)) {
        const { resolve, reject } = calls[0]!.result;
        this.#readAlone(commandOf(calls[0]!)).then(resolve, reject);
        return calls.slice(1);
      }
      const rest = calls.slice(sharedLength(calls));
      const batch = calls.slice(0, calls.length - rest.length);
      needy = batch.find((it) => it.isRead && it.guard);
      if (needy && !this.sessions.isSettled) await this.sessions.settle(this.#deadlineOf(needy));
      needy = batch[0]!;
      if (needy.isRead) return this.#read(batch).then(() => rest);
      const own = batch.find((it) => it.guard?.serials.isUsable)?.guard?.serials;
      const serials = own ?? (await this.sessions.forCalls(this.timeoutMs, deadline));
      const first = await serials.take(batch.length, deadline);
      return this.#write(batch, serials, first).then((repeated) => [...repeated, ...rest]);
    } catch (error) {
      needy!.result.reject(error);
      return calls.filter((it) => it !== needy);
    }
  }

  /** A write to keys must not be sent twice, whatever the application says of it. */
  async #readAlone(command: Command): Promise<Reply> {
    const isWrite = await this.catalog.mayWriteKeys(command);
    return isWrite ? this.command(command) : this.dispatcher.readAlone(command);
  }

  async #read(calls: Call[]): Promise<void> {
    const requests = calls.map((call) => this.#request(call, () => commandOf(call)));
    this.dispatcher.sendInOrder(requests);
    const ends = requests.map(({ promise }, index) => {
      const { result } = calls[index]!;
      return promise.catch(harmless).then(result.resolve, result.reject);
    });
    await Promise.all(ends);
    this.#noteProgress(requests);
  }

  /** Returns the calls that are to be made again. */
  async #write(calls: Call[], serials: Serials, first: number): Promise<Call[]> {
    const requests = calls.map((call, index) => {
      const [serial, { operation }] = [first + index, call];
      // A call of an earlier batch was executed, or is below the lowest serial.
      const after = index > 0 ? serial - 1 : serials.lastInOrder;
      return this.#request(call, () => {
        const head = ['SESSION.CALL', serials.session, serial, serials.lowest, after].map(String);
        return isList(call)
          ? [...(operation as Command[]), [...head, 'EXEC']]
          : [...head, ...commandOf(call)];
      });
    });
    serials.lastInOrder = first + calls.length - 1;
    this.dispatcher.sendInOrder(requests);
    const ends = calls.map(async (call, index) => {
      try {
        const [reply = null] = await serials.track(first + index, requests[index]!.promise);
        if (!(reply instanceof WarlockError)) call.result.resolve(reply);
        else
          call.result.reject(
            call.isRead || isList(call) ? reply.withOutcome('not-executed') : reply,
          );
        return [];
      } catch (error) {
        const isUnsent = hasCode(error, 'NOSESSION') && requests[index]!.doubts === 0;
        if (call.isRead || isUnsent) return [call];
        call.result.reject(error);
        return [];
      }
    });
    const repeated = (await Promise.all(ends)).flat();
    if (serials.isUsable) this.#noteProgress(requests);
    return repeated;
  }

  #request(call: Call, build: () => Operation): Request {
    return new Request(build, { deadline: this.#deadlineOf(call) });
  }

  #noteProgress(requests: Request[]): void {
    if (requests.at(-1)!.sentAt > 0) this.#movedAt = performance.now();
  }
}

/** How many of the first calls go together: reads alone, or from a write to the last write. */
function sharedLength(all: Call[]): number {
  const calls = all.some(goesAlone) ? all.slice(0, all.findIndex(goesAlone)) : all;
  const firstWrite = calls.findIndex((it) => !it.isRead);
  if (firstWrite === 0) return calls.findLastIndex((it) => !it.isRead) + 1;
  return firstWrite === -1 ? calls.length : firstWrite;
}

function goesAlone({ isHarmless, isRead }: Call): boolean {
  return isHarmless === true && !isRead;
}

function isList({ operation }: Call): boolean {
  return operation.length === 0 || isTransaction(operation);
}

function commandOf({ operation, guard }: Call): Command {
  return guard ? [...guard.prefix, ...(operation as Command)] : (operation as Command);
}
