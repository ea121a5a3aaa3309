/** A state that all pages of an app share. Each page applies the same calls in the same order. */

import { closedError, WarlockError } from '../client/error.js';
import { Socket } from '../client/http/socket.js';
import { connect, type Options, type Warlock } from '../client/warlock.js';
import { isText, Listeners, pause, randomId, toJson } from '../util.js';
import { Follower } from './follower.js';
import {
  History,
  partsOf,
  type Applied,
  type Call,
  type Definition,
  type Operation,
} from './history.js';

/** Bytes of a call and of a plain message, as JSON. */
const CALL_BYTES_MAX = 2 * 1024 * 1024;
const MESSAGE_BYTES_MAX = 60 * 1024;

/** Calls of this page that wait at a time. */
const WAITING_MAX = 10_000;

/** A call goes to a second node this soon, because a machine that leaves the room says nothing. */
const HEDGE_MS = 250;

const RETRY_MS = 500;

export interface AppOptions extends Options {
  /** The gateways, for a page that none of them serves. */
  urls?: string | string[];
}

export interface AppEvents<State> {
  /** The state has changed. A new listener also gets the present one. */
  state: State;
  /** The page has caught up with a node. */
  connect: undefined;
  /**
   * It has lost its node, and calls wait. After the codes `outdated`, `NOPERM` and `WRONGTYPE` they
   * fail instead. `damaged` means that the stream has lost entries, and must be deleted.
   */
  disconnect: WarlockError;
  /** A plain message of any page, this one included. */
  message: unknown;
}

type Params<O> = O extends (state: never, ...rest: infer Rest) => unknown
  ? Rest extends []
    ? []
    : undefined extends Rest[0]
      ? [params?: Rest[0]]
      : [params: Rest[0]]
  : never;

interface Waiting {
  done: PromiseWithResolvers<unknown>;
  /** The id of its entry, once the cluster has told it. */
  entry?: string;
}

export class App<State extends object, Operations extends Record<string, Operation<State>>> {
  readonly #history: History<State>;
  readonly #listeners: { [Name in keyof AppEvents<State>]: Listeners<AppEvents<State>[Name]> } = {
    state: new Listeners(),
    connect: new Listeners(),
    disconnect: new Listeners(),
    message: new Listeners(),
  };
  readonly #waiting = new Map<string, Waiting>();
  readonly #client: Promise<Warlock>;
  #connected = Promise.withResolvers<void>();
  #isConnected = false;
  /** The calls of this page enter the stream one after the other. */
  #queue: Promise<unknown> = Promise.resolve();
  #shown: { text: string; state: State };
  #hasShown = false;
  #messages: Socket<{ data?: unknown }> | undefined;
  #end: WarlockError | undefined;

  /** @internal */
  constructor(
    readonly name: string,
    private readonly definition: Definition<State, Operations>,
    options: AppOptions,
  ) {
    if (!isText(name, 256)) throw new TypeError('register() needs a name of at most 256 bytes');
    if (!Object.values(definition?.operations ?? [0]).every((it) => typeof it === 'function')) {
      throw new TypeError(
        'register() needs { init, operations }, and each operation is a function',
      );
    }
    this.#history = new History(definition, {
      awaits: (id) => this.#waiting.has(id),
      settle: (applied) => this.#settle(applied),
    });
    this.#shown = { text: this.#history.text, state: JSON.parse(this.#history.text) as State };
    this.#client = this.#connect(options);
    this.#client.catch((error: WarlockError) => this.#stop(error));
  }

  /** The last known state. It is the initial one until the first `connect`. */
  get state(): State {
    return this.#shown.state;
  }

  /** Whether `state` is current. */
  get isConnected(): boolean {
    return this.#isConnected;
  }

  /** Returns a function that removes the listener. */
  on<Name extends keyof AppEvents<State>>(
    name: Name,
    listener: (value: AppEvents<State>[Name]) => void,
  ): () => void {
    if (!Object.hasOwn(this.#listeners, name)) {
      throw new TypeError(`the events are ${Object.keys(this.#listeners).join(', ')}`);
    }
    const remove = this.#listeners[name].add(listener);
    if (name === 'state' && this.#hasShown) listener(this.state as AppEvents<State>[Name]);
    if (name === 'message') this.#client.then((it) => this.#listen(it)).catch(() => undefined);
    return remove;
  }

  /**
   * Has every page apply an operation, once. It resolves with the result when the call is stored
   * and this page has applied it, and waits for as long as there is no master. It fails with what
   * the operation throws, or with `skipped` if the result is no longer known.
   *
   * A call has at most 2 MiB, and 10,000 may wait. One that waits when its page closes may be lost.
   */
  async call<Name extends keyof Operations & string>(
    operation: Name,
    ...[params]: Params<Operations[Name]>
  ): Promise<ReturnType<Operations[Name]>> {
    const { operations, version = 0 } = this.definition;
    if (!Object.hasOwn(operations, operation)) {
      throw new TypeError(`the operations are ${Object.keys(operations).join(', ')}`);
    }
    const call: Call = { id: randomId(), time: Date.now(), version, operation, params };
    const [text, waiting] = [toJson(call), { done: Promise.withResolvers<unknown>() }];
    if (!isText(text, CALL_BYTES_MAX) || this.#waiting.size === WAITING_MAX) {
      throw new RangeError(
        `a call has at most ${CALL_BYTES_MAX} bytes, and ${WAITING_MAX} may wait`,
      );
    }
    if (this.#end) throw this.#end;
    this.#waiting.set(call.id, waiting);
    this.#queue = this.#queue.then(() => this.#append(text, waiting)).catch(waiting.done.reject);
    const result = await waiting.done.promise.finally(() => this.#waiting.delete(call.id));
    return result as ReturnType<Operations[Name]>;
  }

  /** Sends up to 60 KiB of JSON to the pages that listen for `message` now. It is not stored. */
  async send(data: unknown): Promise<void> {
    const warlock = await this.#client;
    const topic = this.#key(warlock, 'messages');
    const text = toJson({ type: 'publish', topic, data: data ?? null });
    if (!isText(text, MESSAGE_BYTES_MAX)) {
      throw new RangeError(`a message has at most ${MESSAGE_BYTES_MAX} bytes`);
    }
    await warlock.command('PUBLISH', topic, text);
  }

  /** Stops. Calls that still wait fail with the outcome `unknown`. */
  async close(): Promise<void> {
    this.#stop(closedError());
    await this.#client.then((warlock) => warlock.close()).catch(() => undefined);
  }

  async #connect({ urls, ...options }: AppOptions): Promise<Warlock> {
    let warlock: Warlock | undefined;
    while (!warlock) {
      if (this.#end) throw this.#end;
      try {
        warlock = await connect(urls, { hedge: HEDGE_MS, discover: true, ...options });
      } catch (error) {
        if (!(error instanceof WarlockError) || error.isPermanent) throw error;
        this.#listeners.disconnect.emit(error);
        await pause(RETRY_MS);
      }
    }
    const events = {
      current: () => this.#show(),
      lost: (error: WarlockError) => this.#lose(error),
    };
    new Follower(warlock, this.#key(warlock, 'calls'), this.#history, events);
    return warlock;
  }

  #key(warlock: Warlock, part: string): string {
    return `${warlock.prefix}${this.name}:${part}`;
  }

  async #append(text: string, waiting: Waiting): Promise<void> {
    const warlock = await this.#client;
    while (waiting.entry === undefined) {
      await this.#connected.promise;
      if (this.#end) return;
      const entry = await this.#add(warlock, [], 'call', text).catch((error: WarlockError) => {
        if (error.outcome !== 'executed' || !error.detail.includes('equal or smaller')) throw error;
      });
      // Otherwise the stream was deleted, of which this page is about to hear.
      if (typeof entry === 'string') waiting.entry = entry;
      else await pause(RETRY_MS / 10);
    }
    if (this.#isConnected) this.#settleSkipped();
  }

  /** Adds an entry with the next id, unless the stream is another one than this page has read. */
  async #add(warlock: Warlock, trim: string[], ...fields: string[]): Promise<unknown> {
    if (!this.#history.last) return null;
    const id = `${partsOf(this.#history.last[0]).epoch}-*`;
    const command = ['XADD', this.#key(warlock, 'calls'), 'NOMKSTREAM', ...trim, id, ...fields];
    return warlock.patient.command(command, undefined, false);
  }

  #settle({ id, outcome, isCheckpointDue }: Applied): void {
    const waiting = this.#waiting.get(id);
    if (!waiting) return;
    if ('error' in outcome) waiting.done.reject(outcome.error);
    else waiting.done.resolve(outcome.result);
    if (!isCheckpointDue) return;
    // The entries behind the previous checkpoint stay, for pages that lag a little.
    const { text, last, checkpointed } = this.#history;
    const { version = 0 } = this.definition;
    const body = `{"version":${version},"through":"${last![0]}","state":${text}}`;
    const trim = checkpointed === undefined ? [] : ['MINID', checkpointed];
    this.#client.then((it) => this.#add(it, trim, 'checkpoint', body)).catch(() => undefined);
  }

  /** A checkpoint or a new stream may have taken this page past its own call. */
  #settleSkipped(): void {
    const last = partsOf(this.#history.last?.[0] ?? '');
    for (const { done, entry } of this.#waiting.values()) {
      // Entries are told in the order of the calls.
      if (entry === undefined) return;
      const { epoch, number } = partsOf(entry);
      if (epoch < last.epoch || (epoch === last.epoch && number <= last.number)) {
        done.reject(new WarlockError('skipped', 'the result is no longer known', 'executed'));
      }
    }
  }

  #show(): void {
    const { text } = this.#history;
    const [isChanged, wasConnected] = [
      text !== this.#shown.text || !this.#hasShown,
      this.#isConnected,
    ];
    if (isChanged) this.#shown = { text, state: JSON.parse(text) as State };
    [this.#isConnected, this.#hasShown] = [true, true];
    this.#connected.resolve();
    if (!wasConnected) this.#listeners.connect.emit(undefined);
    if (isChanged) this.#listeners.state.emit(this.state);
    this.#settleSkipped();
  }

  #lose(error: WarlockError): void {
    if (error.code === 'outdated' || ['NOPERM', 'WRONGTYPE'].includes(error.code)) {
      this.#stop(error);
      void this.#client.then((warlock) => warlock.close());
    } else if (this.#isConnected || error.code === 'damaged') {
      if (this.#isConnected) this.#connected = Promise.withResolvers();
      this.#isConnected = false;
      this.#listeners.disconnect.emit(error);
    }
  }

  #stop(error: WarlockError): void {
    if (this.#end) return;
    [this.#end, this.#isConnected] = [error, false];
    this.#connected.resolve();
    const unknown = new WarlockError(error.code, error.detail ?? error.message, 'unknown');
    this.#waiting.forEach(({ done }) => done.reject(unknown));
    if (error.code === 'closed') return;
    if (this.#listeners.disconnect.size === 0) console.error(`warlock: ${error.message}`);
    this.#listeners.disconnect.emit(error);
  }

  #listen(warlock: Warlock): void {
    this.#messages ??= new Socket(warlock.http, {
      path: () => '/v1/signal',
      ping: { type: 'ping' },
      pingMs: 1000,
      opened: () =>
        this.#messages?.send({ type: 'subscribe', topics: [this.#key(warlock, 'messages')] }),
      received: (message) => 'data' in message && this.#listeners.message.emit(message.data),
      lost: () => undefined,
    });
  }
}
