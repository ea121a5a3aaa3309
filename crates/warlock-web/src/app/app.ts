/** A state that all pages of an app share. Each page applies the same calls in the same order. */

import { closedError, WarlockError } from '../client/error.js';
import { Socket } from '../client/http/socket.js';
import { connect, type Options, type Warlock } from '../client/warlock.js';
import { DroppedChanges, isRefusal, quote, statusOf, watchStatus } from '../status.js';
import type { SaveStatus, StatusSource } from '../status.js';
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

/** The pause before the cluster is asked again after a refusal. */
const REFUSED_RETRY_MS = 2000;

/** After a refused login, that pause doubles up to this. */
const LOGIN_RETRY_MAX_MS = 30_000;

/** While the cluster refuses the page with one of these codes, calls fail instead of waiting. */
const FAILING_CODES = ['outdated', 'NOPERM', 'WRONGTYPE'];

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
   * The page has lost its node, or the cluster refuses it. Calls wait, but after the codes
   * `outdated`, `NOPERM` and `WRONGTYPE` they fail. `damaged` means that the stream has lost
   * entries, and must be deleted. In each case, `connect` follows when the cause is gone.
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
  /** The call in words. */
  change: string;
  done: PromiseWithResolvers<unknown>;
  /** The id of its entry, once the cluster has told it. */
  entry?: string;
}

export class App<
  State extends object,
  Operations extends Record<string, Operation<State>>,
> implements StatusSource {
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
  readonly #changes = new Listeners<void>();
  readonly #dropped: DroppedChanges;
  /** Why the page is not connected. It is undefined during the first attempt. */
  #error: WarlockError | undefined;
  /** The error with which calls fail now, if they do. */
  #failure: WarlockError | undefined;
  /** Ends the wait of `send` for a client whose login is refused. */
  readonly #firstFailure = Promise.withResolvers<never>();
  /** Why the cluster has put off the first waiting call, such as a full quota. */
  #postponement: WarlockError | undefined;
  readonly #closing = new AbortController();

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
    this.#dropped = new DroppedChanges(name);
    this.#history = new History(definition, {
      awaits: (id) => this.#waiting.has(id),
      settle: (applied) => this.#settle(applied),
    });
    this.#shown = { text: this.#history.text, state: JSON.parse(this.#history.text) as State };
    this.#firstFailure.promise.catch(() => undefined);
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

  /** Whether the calls of this page are saved, and if not, why. */
  get status(): SaveStatus {
    const [isCurrent, unsaved] = [this.#isConnected, this.#waiting.size];
    const error = this.#error ?? this.#postponement;
    return statusOf({ name: this.name, isCurrent, unsaved, error, dropped: this.#dropped.list });
  }

  /** Calls `listener` once soon, and then at each change. Returns a function that removes it. */
  onStatus(listener: (status: SaveStatus) => void): () => void {
    return watchStatus(
      () => this.status,
      (changed) => this.#changes.add(changed),
      listener,
    );
  }

  /** Empties `status.dropped`. */
  clearDropped(): void {
    this.#dropped.clear();
    this.#announce();
  }

  /** Adds a listener for an event. Returns a function that removes it. */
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
   * and this page has applied it, and waits while there is no master or a quota is full. It fails
   * with what the operation throws, or with `skipped` if the result is no longer known. If the
   * cluster refuses it, it fails with that error and is listed in `status.dropped`.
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
    const text = toJson(call);
    if (!isText(text, CALL_BYTES_MAX) || this.#waiting.size === WAITING_MAX) {
      throw new RangeError(
        `a call has at most ${CALL_BYTES_MAX} bytes, and ${WAITING_MAX} may wait`,
      );
    }
    const waiting = { change: `call ${quote(operation)}`, done: Promise.withResolvers<unknown>() };
    this.#dropped.remove(waiting.change);
    this.#waiting.set(call.id, waiting);
    this.#announce();
    if (this.#failure) this.#drop(call.id, this.#failure);
    this.#queue = this.#queue
      .then(() => this.#append(call.id, text))
      .catch((error: WarlockError) => this.#drop(call.id, error));
    return (await waiting.done.promise) as ReturnType<Operations[Name]>;
  }

  /** Sends up to 60 KiB of JSON to the pages that listen for `message` now. It is not stored. */
  async send(data: unknown): Promise<void> {
    const warlock = await Promise.race([this.#client, this.#firstFailure.promise]);
    const topic = this.#key(warlock, 'messages');
    const text = toJson({ type: 'publish', topic, data: data ?? null });
    if (!isText(text, MESSAGE_BYTES_MAX)) {
      throw new RangeError(`a message has at most ${MESSAGE_BYTES_MAX} bytes`);
    }
    await warlock.command('PUBLISH', topic, text);
  }

  /** Stops following the state. Calls that still wait fail with the outcome `unknown`. */
  async close(): Promise<void> {
    this.#stop(closedError());
    await this.#client.then((warlock) => warlock.close()).catch(() => undefined);
  }

  async #connect({ urls, ...options }: AppOptions): Promise<Warlock> {
    let warlock: Warlock | undefined;
    for (let refusedMs = REFUSED_RETRY_MS; !warlock;) {
      if (this.#closing.signal.aborted) throw closedError();
      try {
        warlock = await connect(urls, { hedge: HEDGE_MS, discover: true, ...options });
      } catch (error) {
        if (!(error instanceof WarlockError)) throw error;
        this.#lose(error, error.isPermanent);
        // A refused login does not keep Node from exiting.
        await pause(
          isRefusal(error) ? refusedMs : RETRY_MS,
          this.#closing.signal,
          error.isPermanent,
        );
        if (error.isPermanent) refusedMs = Math.min(2 * refusedMs, LOGIN_RETRY_MAX_MS);
      }
    }
    const events = {
      current: () => this.#show(),
      lost: (error: WarlockError) => this.#lose(error, FAILING_CODES.includes(error.code)),
    };
    new Follower(warlock, this.#key(warlock, 'calls'), this.#history, events);
    return warlock;
  }

  #key(warlock: Warlock, part: string): string {
    return `${warlock.prefix}${this.name}:${part}`;
  }

  /** Adds a call to the stream, unless it is dropped first. */
  async #append(id: string, text: string): Promise<void> {
    const warlock = await this.#client;
    const waiting = this.#waiting.get(id);
    while (waiting && waiting.entry === undefined) {
      await this.#connected.promise;
      if (!this.#waiting.has(id)) return;
      const result = await this.#add(warlock, [], 'call', text).catch(keepIfRepeatable);
      const isRefused = result instanceof WarlockError && isPostponed(result);
      this.#postponement = isRefused && this.#waiting.has(id) ? result : undefined;
      this.#announce();
      // Without an id or a refusal, the stream was deleted. This page is about to hear of that.
      if (typeof result === 'string') waiting.entry = result;
      else await pause(isRefused ? REFUSED_RETRY_MS : RETRY_MS / 10, this.#closing.signal);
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
    this.#forget(id);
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
    for (const [id, { done, entry }] of this.#waiting) {
      // Entries are told in the order of the calls.
      if (entry === undefined) return;
      const { epoch, number } = partsOf(entry);
      if (epoch < last.epoch || (epoch === last.epoch && number <= last.number)) {
        this.#forget(id);
        done.reject(new WarlockError('skipped', 'the result is no longer known', 'executed'));
      }
    }
  }

  #show(): void {
    if (this.#closing.signal.aborted) return;
    const { text } = this.#history;
    const [isChanged, wasConnected] = [
      text !== this.#shown.text || !this.#hasShown,
      this.#isConnected,
    ];
    if (isChanged) this.#shown = { text, state: JSON.parse(text) as State };
    [this.#isConnected, this.#hasShown] = [true, true];
    [this.#error, this.#failure] = [undefined, undefined];
    this.#announce();
    this.#connected.resolve();
    if (!wasConnected) this.#listeners.connect.emit(undefined);
    if (isChanged) this.#listeners.state.emit(this.state);
    this.#settleSkipped();
  }

  /** Notes why the page is not connected. With `failsCalls`, waiting and further calls fail. */
  #lose(error: WarlockError, failsCalls: boolean): void {
    if (this.#closing.signal.aborted) return;
    const isNews = this.#isConnected || error.code !== this.#error?.code;
    if (this.#isConnected) this.#connected = Promise.withResolvers();
    [this.#isConnected, this.#error] = [false, error];
    this.#failure = failsCalls ? error : undefined;
    this.#announce();
    if (failsCalls) {
      this.#firstFailure.reject(error);
      const unknown = new WarlockError(error.code, error.detail ?? error.message, 'unknown');
      for (const id of this.#waiting.keys()) this.#drop(id, unknown);
    }
    if (!isNews || error.code === 'closed') return;
    const isUnheard = this.#listeners.disconnect.size + this.#changes.size === 0;
    if (failsCalls && isUnheard) console.error(`warlock: ${error.message}`);
    this.#listeners.disconnect.emit(error);
  }

  #stop(error: WarlockError): void {
    this.#lose(error, true);
    this.#closing.abort();
    this.#connected.resolve();
  }

  /** Gives a waiting call up. */
  #drop(id: string, error: WarlockError): void {
    const waiting = this.#waiting.get(id);
    if (!waiting) return;
    this.#forget(id);
    this.#dropped.add([waiting.change], error);
    waiting.done.reject(error);
  }

  #forget(id: string): void {
    this.#waiting.delete(id);
    if (this.#waiting.size === 0) this.#postponement = undefined;
    this.#announce();
  }

  #announce(): void {
    if (this.#changes.size > 0) queueMicrotask(() => this.#changes.emit());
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

/** Returns the error of an `XADD` that has added nothing and may succeed later, or throws. */
function keepIfRepeatable(error: WarlockError): WarlockError {
  const isOtherStream = error.outcome === 'executed' && error.detail.includes('equal or smaller');
  if (isOtherStream || (isPostponed(error) && error.outcome !== 'unknown')) return error;
  throw error;
}

/** Whether a call waits for the end of this refusal: a full quota, or a refused login. */
function isPostponed({ code, status }: WarlockError): boolean {
  return code === 'OOM' || status === 401;
}
