/**
 * Turns the entries of an app's stream into its state.
 *
 * The ids of the entries are consecutive. The first one, `start`, stands for the initial state. A
 * `checkpoint` has the state after an earlier entry, so the entries up to that one can be trimmed.
 */

import { WarlockError } from '../client/error.js';
import { isRecord } from '../util.js';

/** Characters of the state as JSON. A checkpoint must fit into a request. */
const STATE_LENGTH_MAX = 2 * 1024 * 1024;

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
  /** The first state: an object that JSON can hold, or a function that returns one. */
  init: State | (() => State);
  operations: Operations;
  /** Raise it when an operation changes. Pages with a lower one then stop, and do not diverge. */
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

export class History<State extends object> {
  /** The state as JSON, which is all that a page that starts from a checkpoint would have. */
  text: string;
  /** The last entry that the state has. */
  last: Entry | undefined;
  /** The entry up to which the last checkpoint has the state. */
  checkpointed: string | undefined;
  readonly #initial: string;
  /** The entries behind a gap, which wait for a checkpoint. */
  #waiting: Entry[] = [];
  #since = { calls: 0, length: 0, overdue: 0 };

  constructor(
    private readonly definition: Definition<State, Record<string, Operation<State>>>,
    private readonly applied: (applied: Applied) => void,
  ) {
    const { init } = definition;
    const state: unknown = typeof init === 'function' ? init() : init;
    if (typeof state !== 'object' || state === null) {
      throw new TypeError('init must be an object, or a function that returns one');
    }
    this.text = this.#initial = JSON.stringify(state);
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
      [this.text, this.checkpointed, this.#waiting] = [this.#initial, undefined, []];
      this.#since = { calls: 0, length: 0, overdue: 0 };
    } else if (!follows(id, this.last?.[0])) {
      if (!follows(id, this.#waiting.at(-1)?.[0])) this.#waiting = [];
      this.#waiting.push(entry);
      if (name === 'checkpoint') this.#restore(entry);
      return;
    }
    const body = this.#bodyOf(entry);
    this.last = entry;
    if (name === 'call' && body)
      this.#apply(body as unknown as Call, (entry[1][1] as string).length);
    if (name === 'checkpoint' && typeof body?.['through'] === 'string') {
      [this.checkpointed, this.#since] = [body['through'], { calls: 0, length: 0, overdue: 0 }];
    }
  }

  #restore(checkpoint: Entry): void {
    const { through, state } = this.#bodyOf(checkpoint) ?? {};
    const start = this.#waiting.findIndex(([id]) => follows(id, String(through)));
    if (start < 0 || typeof state !== 'object' || state === null) return;
    [this.text, this.last] = [JSON.stringify(state), [String(through), []]];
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
      throw new WarlockError('outdated', 'a newer version of this app is in use: reload the page');
    }
    return isRecord(body) ? body : undefined;
  }

  #apply({ id, time, operation, params }: Call, length: number): void {
    let outcome: Applied['outcome'];
    try {
      outcome = { result: this.#run(operation, params, { id, time }) };
    } catch (error) {
      outcome = { error };
    }
    const since = this.#since;
    [since.calls, since.length] = [since.calls + 1, since.length + length];
    const isOverdue = since.calls >= CHECKPOINT_CALLS || since.length >= CHECKPOINT_LENGTH;
    const isCheckpointDue = isOverdue && since.overdue++ % CHECKPOINT_RETRY_CALLS === 0;
    this.applied({ id, outcome, isCheckpointDue });
  }

  /** The operation gets a copy, so one that throws changes nothing. */
  #run(operation: string, params: unknown, context: Context): unknown {
    const { operations } = this.definition;
    if (!Object.hasOwn(operations, operation)) throw new TypeError('there is no such operation');
    const state = JSON.parse(this.text) as State;
    const result = operations[operation]!(state, params, context);
    const text = JSON.stringify(state);
    const names = (it: object) => Object.keys(it).sort().join();
    const isNewState = isRecord(result) && result !== state && names(result) === names(state);
    if (result instanceof Promise || (isNewState && text === this.text)) {
      throw new TypeError(`${operation} must change the state in place, and must not be async`);
    } else if (text.length > STATE_LENGTH_MAX) {
      throw new RangeError(`the state has at most ${STATE_LENGTH_MAX} characters of JSON`);
    }
    this.text = text;
    return result;
  }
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
