/**
 * Turns the entries of an app's stream into its state.
 *
 * The ids of the entries are consecutive. The first one, `start`, has the initial state. A
 * `checkpoint` has the state after an earlier entry, so the entries up to that one can be trimmed.
 */

import { WarlockError } from '../client/error.js';
import { isRecord, toJson } from '../util.js';
import { AppState } from './state.js';

/** Calls, and characters of them, after which a checkpoint is due. */
const CHECKPOINT_CALLS = 500;
const CHECKPOINT_LENGTH = 4 * 1024 * 1024;

/**
 * If the caller of the first overdue call writes none, that of every so many further calls does.
 */
const CHECKPOINT_RETRY_CALLS = 16;

/** What is the same for a call on every page. Use it in place of a clock or of random numbers. */
export interface Context {
  /** Unique among all calls. */
  id: string;
  /** Milliseconds since the Unix epoch, by the clock of the caller. */
  time: number;
}

/** Changes the state in place. What it returns or throws goes to the caller. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- each operation has its own params
export type Operation<State> = (state: State, params: any, context: Context) => unknown;

export interface Definition<State, Operations> {
  /**
   * The first state: an object that JSON can hold, or a function that returns one. It is stored
   * only once, so an operation that is added later must create its own fields.
   */
  init: State | (() => State);
  /**
   * Each must give the same result on every page, and must not be `async`. One that throws changes
   * nothing. So does one that grows the state beyond 2 million characters of JSON.
   */
  operations: Operations;
  /**
   * Raise it when the operations change. At the first call of a higher version, or of an operation
   * that it lacks, a page is refused with `outdated` and should reload.
   *
   * Keep the meaning of existing operations: a page that loads runs its own code on up to about
   * 1,000 past calls. To roll back, deploy the old code with a still higher version. It skips the
   * calls of operations that it lacks.
   */
  version?: number;
}

export interface Call extends Context {
  operation: string;
  params: unknown;
  version: number;
}

/** An id, and the names and values of the fields. */
export type Entry = [id: string, fields: unknown[]];

export interface Applied {
  id: string;
  outcome: { result: unknown } | { error: unknown };
  /** Whoever has made the call is to write a checkpoint. */
  isCheckpointDue: boolean;
}

/** The page as the source of calls. */
export interface Caller {
  awaits(id: string): boolean;
  settle(applied: Applied): void;
}

export class History<State extends object> {
  /** The last entry that the state has. */
  last: Entry | undefined;
  /** The entry up to which the last checkpoint has the state. */
  checkpointed: string | undefined;
  /** The first state of a new stream, as JSON. */
  readonly initial: string;
  #state: AppState<State>;
  /** The entries behind a gap, which wait for a checkpoint. */
  #waiting: Entry[] = [];
  #since = { calls: 0, length: 0, overdue: 0 };

  constructor(
    private readonly definition: Definition<State, Record<string, Operation<State>>>,
    private readonly caller: Caller,
  ) {
    const { init } = definition;
    const state: unknown = typeof init === 'function' ? init() : init;
    if (typeof state !== 'object' || state === null) {
      throw new TypeError('init must be an object, or a function that returns one');
    }
    this.initial = toJson(state);
    this.#state = new AppState(this.initial);
  }

  /** The state as JSON. */
  get text(): string {
    return this.#state.text;
  }

  get hasGap(): boolean {
    return this.#waiting.length > 0;
  }

  /** Forgets the position, so that the stream is read from its start. */
  reset(): void {
    [this.last, this.#waiting] = [undefined, []];
  }

  /** Throws if the entry is of a newer version of the app. */
  take(entry: Entry): void {
    const [id, [name]] = entry;
    if (partsOf(id).number === 0) {
      // Release 0.2.0 stored no first state.
      const state = this.#bodyOf(entry)?.['state'];
      const isStored = typeof state === 'object' && state !== null;
      this.#state = new AppState(isStored ? JSON.stringify(state) : this.initial);
      [this.checkpointed, this.#waiting] = [undefined, []];
      this.#since = { calls: 0, length: 0, overdue: 0 };
    } else if (!follows(id, this.last?.[0])) {
      if (!follows(id, this.#waiting.at(-1)?.[0])) this.#waiting = [];
      this.#waiting.push(entry);
      if (name === 'checkpoint') this.#restore(entry);
      return;
    }
    const body = this.#bodyOf(entry);
    this.last = entry;
    if (name === 'call' && body) this.#apply(body as unknown as Call, entry[1][1] as string);
    if (name === 'checkpoint' && typeof body?.['through'] === 'string') {
      [this.checkpointed, this.#since] = [body['through'], { calls: 0, length: 0, overdue: 0 }];
    }
  }

  #restore(checkpoint: Entry): void {
    const { through, state } = this.#bodyOf(checkpoint) ?? {};
    const start = this.#waiting.findIndex(([id]) => follows(id, String(through)));
    if (start < 0 || typeof state !== 'object' || state === null) return;
    [this.#state, this.last] = [new AppState(JSON.stringify(state)), [String(through), []]];
    this.#waiting
      .splice(0)
      .slice(start)
      .forEach((entry) => this.take(entry));
  }

  /** Any page can write anything. Every page skips what is malformed. */
  #bodyOf([, [, text]]: Entry): Record<string, unknown> | undefined {
    let body: unknown;
    try {
      body = JSON.parse(text as string);
    } catch {
      return undefined;
    }
    if (isRecord(body) && Number(body['version']) > (this.definition.version ?? 0)) {
      throw outdated();
    }
    return isRecord(body) ? body : undefined;
  }

  #apply({ id, time, operation, version }: Call, text: string): void {
    const { operations, version: own = 0 } = this.definition;
    const isKnown = Object.hasOwn(operations, operation);
    // To skip it would lose the call at this page's next checkpoint. Only a higher version may
    // drop an operation.
    if (!isKnown && typeof operation === 'string' && version === own) throw outdated();
    const step = (state: State) => {
      if (!isKnown) throw new TypeError('there is no such operation');
      return operations[operation]!(state, (JSON.parse(text) as Call).params, { id, time });
    };
    const since = this.#since;
    [since.calls, since.length] = [since.calls + 1, since.length + text.length];
    const isOverdue = since.calls >= CHECKPOINT_CALLS || since.length >= CHECKPOINT_LENGTH;
    const isCheckpointDue = isOverdue && since.overdue++ % CHECKPOINT_RETRY_CALLS === 0;
    if (!this.caller.awaits(id)) return this.#state.replay(step);
    let outcome: Applied['outcome'];
    try {
      outcome = { result: this.#state.run(operation, step) };
    } catch (error) {
      outcome = { error };
    }
    this.caller.settle({ id, outcome, isCheckpointDue });
  }
}

function outdated(): WarlockError {
  return new WarlockError('outdated', 'a newer version of this app is in use: reload the page');
}

/** The first part of an id tells a stream from an earlier one with the same key. */
export function partsOf(id: string): { epoch: number; number: number } {
  const [epoch, number] = id.split('-').map(Number);
  return { epoch: epoch ?? NaN, number: number ?? NaN };
}

function follows(id: string, earlier: string | undefined): boolean {
  const [own, other] = [partsOf(id), partsOf(earlier ?? '')];
  return own.epoch === other.epoch && own.number === other.number + 1;
}
