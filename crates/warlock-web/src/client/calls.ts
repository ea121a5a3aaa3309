/**
 * Executes commands on data in the order of their calls, and each write exactly once.
 *
 * One batch is under way at a time. In a batch with writes, each call has a serial and names its
 * predecessor. That puts reads into the log, so those before the first write and after the last are
 * sent apart.
 */

import { soon } from '../util.js';
import type { Catalog } from './catalog.js';
import { performance } from './clock.js';
import { batchLength, Request, type Dispatcher } from './dispatcher.js';
import { hasCode, WarlockError } from './error.js';
import type { Serials } from './serials.js';
import type { Sessions } from './sessions.js';
import { isTransaction, type Operation } from './transport.js';
import { append, sizeOf, type Command, type Reply } from './values.js';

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
  isHarmless: boolean;
  size: number;
  madeAt: number;
  result: PromiseWithResolvers<Reply>;
}

const AS_READ = { isHarmless: true };

export class Calls {
  #waiting: Call[] = [];
  #isDriving = false;
  /** When a node has last answered. A long queue that moves is no reason to fail. */
  #movedAt = 0;
  #last: Promise<unknown> | undefined;
  /** The calls so far that may be writes, and those of them that have ended. */
  #writes = 0;
  #endedWrites = 0;

  constructor(
    private readonly dispatcher: Dispatcher,
    private readonly sessions: Sessions,
    private readonly catalog: Catalog,
    private readonly timeoutMs: number,
  ) {}

  /** Two equal values show that no call has written between them. NaN equals nothing. */
  get epoch(): number {
    return this.#endedWrites === this.#writes && this.sessions.isSettled ? this.#writes : NaN;
  }

  /** Resolves with the reply, or throws the error. The catalog tells whether it is a read. */
  command(command: Command, guard?: Guard, isRead?: boolean): Promise<Reply> {
    return this.#enter(command, guard, isRead);
  }

  /** A command that the catalog does not list as a read goes alone, and holds up no later call. */
  read(command: Command): Promise<Reply> {
    const last = this.#last;
    const result = this.#enter(command, undefined, undefined, true);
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

  #enter(operation: Operation, guard: Guard | undefined, isRead?: boolean, isHarmless = false) {
    const result = Promise.withResolvers<Reply>();
    const madeAt = performance.now();
    const size = sizeOf(operation);
    this.#waiting.push({ operation, guard, isRead, isHarmless, size, madeAt, result });
    if (!isRead) {
      const end = () => (this.#endedWrites += 1);
      this.#writes += 1;
      result.promise.then(end, end);
    }
    if (!this.#isDriving) soon(this.#drive);
    this.#isDriving = true;
    return (this.#last = result.promise);
  }

  readonly #drive = (): void => {
    while (this.#waiting.length > 0) if (this.#advance()) return;
    this.#isDriving = false;
  };

  #deadlineOf({ madeAt }: Call): number {
    return Math.max(madeAt, this.#movedAt) + this.timeoutMs;
  }

  /** Deals with the first calls. Returns whether it has begun a step that drives on at its end. */
  #advance(): boolean {
    const waiting = this.#waiting;
    const time = performance.now();
    if (this.#deadlineOf(waiting[0]!) <= time) {
      const { failure } = this.dispatcher.transport.nodes;
      const count = waiting.findLastIndex((it) => this.#deadlineOf(it) <= time) + 1;
      waiting.splice(0, count).forEach((it) => it.result.reject(failure));
      return false;
    }
    const calls = waiting.slice(0, batchLength(waiting));
    for (let index = 0; index < calls.length; index += 1) {
      const call = calls[index]!;
      if (call.isRead !== undefined) continue;
      if (!this.catalog.isLoaded)
        return this.#after(this.catalog.load(this.#deadlineOf(call)), call);
      call.isRead = this.catalog.isRead(call.operation as Command);
    }
    if (goesAlone(calls[0]!)) {
      const call = waiting.shift()!;
      this.#readAlone(commandOf(call)).then(call.result.resolve, call.result.reject);
      return false;
    }
    const count = sharedLength(calls);
    if (!this.sessions.isSettled) {
      const read = calls.slice(0, count).find((it) => it.isRead && it.guard);
      if (read) return this.#after(this.sessions.settle(this.#deadlineOf(read)), read);
    }
    if (!calls[0]!.isRead) return this.#after(this.#writeFirst(count), calls[0]!);
    this.dispatcher.sendInOrder(waiting.splice(0, count).map(this.#readRequest), this.#onReadsEnd);
    return true;
  }

  /** Drives on after a step. If that fails, so does the waiting call that has needed it. */
  #after(step: Promise<void>, needy: Call): true {
    step.then(this.#drive, (error: unknown) => {
      needy.result.reject(error);
      this.#waiting = this.#waiting.filter((it) => it !== needy);
      this.#drive();
    });
    return true;
  }

  /** A write to keys must not be sent twice, whatever the application says of it. */
  async #readAlone(command: Command): Promise<Reply> {
    const isWrite = await this.catalog.mayWriteKeys(command);
    return isWrite ? this.command(command) : this.dispatcher.readAlone(command);
  }

  readonly #readRequest = (call: Call): Request => {
    const command = commandOf(call);
    return new Request(() => command, this.#deadlineOf(call), AS_READ, call.result);
  };

  readonly #onReadsEnd = (requests: Request[]): void => {
    this.#isDriving = this.#waiting.length > 0;
    if (!this.#isDriving) return;
    this.#noteProgress(requests);
    soon(this.#drive);
  };

  /** The calls keep waiting until they have serials, and wait again if they are to be repeated. */
  async #writeFirst(count: number): Promise<void> {
    const calls = this.#waiting.slice(0, count);
    const deadline = this.#deadlineOf(calls[0]!);
    const own = calls.find((it) => it.guard?.serials.isUsable)?.guard?.serials;
    const serials = own ?? (await this.sessions.forCalls(this.timeoutMs, deadline));
    const first = await serials.take(count, deadline);
    this.#waiting.splice(0, count);
    const repeated = await this.#write(calls, serials, first);
    if (repeated.length > 0) this.#waiting = repeated.concat(this.#waiting);
  }

  /** Returns the calls that are to be made again. */
  async #write(calls: Call[], serials: Serials, first: number): Promise<Call[]> {
    const requests = calls.map((call, index) => {
      const serial = first + index;
      // A call of an earlier batch was executed, or is below the lowest serial.
      const after = index > 0 ? serial - 1 : serials.lastInOrder;
      const build = () => {
        const { session, lowest } = serials;
        const head: Command = ['SESSION.CALL', `${session}`, `${serial}`, `${lowest}`, `${after}`];
        return isList(call)
          ? [...(call.operation as Command[]), head.concat('EXEC')]
          : append(head, commandOf(call));
      };
      return new Request(build, this.#deadlineOf(call));
    });
    serials.lastInOrder = first + calls.length - 1;
    this.dispatcher.sendInOrder(requests);
    const ends = calls.map(async (call, index) => {
      try {
        const [reply = null] = await serials.track(first + index, requests[index]!.result.promise);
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

  #noteProgress(requests: Request[]): void {
    if (requests.at(-1)!.sentAt > 0) this.#movedAt = performance.now();
  }
}

/** How many of the first calls go together: reads alone, or from a write to the last write. */
function sharedLength(calls: Call[]): number {
  const { isRead } = calls[0]!;
  let count = 1;
  for (let index = 1; index < calls.length && !goesAlone(calls[index]!); index += 1) {
    if (calls[index]!.isRead === isRead) count = index + 1;
    else if (isRead) break;
  }
  return count;
}

function goesAlone({ isHarmless, isRead }: Call): boolean {
  return isHarmless && !isRead;
}

function isList({ operation }: Call): boolean {
  return operation.length === 0 || isTransaction(operation);
}

function commandOf({ operation, guard }: Call): Command {
  return guard ? append(guard.prefix.slice(), operation as Command) : (operation as Command);
}
