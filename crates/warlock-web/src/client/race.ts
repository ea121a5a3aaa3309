/** Asks one node after the other until one answers. The races of a client share one timer. */

import { Ending, inBackground, keepProgram, onAbort } from '../util.js';
import type { Receiver, Signal, Timer } from '../util.js';
import { performance } from './clock.js';
import { abortedError, WarlockError } from './error.js';
import type { Endpoint, Nodes } from './nodes.js';
import { Roster } from './roster.js';

const BACKOFF_MIN_MS = 20;
const BACKOFF_MAX_MS = 250;

/** The pause while the gateways do not know the page's host, as after the removal of its app. */
const UNKNOWN_HOST_MS = 2000;

export interface Rules {
  /** After this time without an answer, the next node is asked as well. */
  hedgeMs: number;
  /** After this time, which doubles, a silent node is asked again. Its connection may be dead. */
  repeatMs?: number;
  timeoutMs: number;
  signal?: Signal | undefined;
  /** The endpoint to begin with, in place of the best one. */
  first?: Endpoint | undefined;
  /** Whether the race lets Node exit. */
  isBackground?: boolean;
}

/** What a race is run for. The receiver gets the result of the first attempt that succeeds. */
export interface Runner<T> extends Receiver<T> {
  /** Asks the endpoint of an attempt, and gives the result to the attempt. */
  begin(attempt: Attempt<T>): void;
}

/** One attempt of a race. As a signal, an attempt aborts at its failure or the race's end. */
export class Attempt<T> extends Ending implements Receiver<T> {
  constructor(
    private readonly race: Race<T>,
    readonly endpoint: Endpoint,
    /** When the endpoint may be asked again, by `performance.now()`. */
    readonly repeatAt: number,
  ) {
    super();
  }

  resolve(result: T): void {
    this.race.win(this, result);
  }

  reject(error: unknown): void {
    this.race.lose(this, error);
  }
}

/** The races that are under way. Most end within milliseconds, and leave the timer as it is. */
export class Races {
  /** The latest answer, and the number of its race. */
  progress: { endpoint: Endpoint; race: number } | undefined;
  readonly #roster = new Roster<Race<unknown>>();
  readonly all: readonly Race<unknown>[] = this.#roster.items;
  #count = 0;
  #inForeground = 0;
  #timer: Timer | undefined;
  #timerAt = Infinity;

  /** Returns the number of the race. */
  add(race: Race<unknown>): number {
    this.#roster.add(race);
    if (!race.rules.isBackground && this.#inForeground++ === 0) keepProgram(this.#timer, true);
    return (this.#count += 1);
  }

  delete(race: Race<unknown>): void {
    this.#roster.delete(race);
    if (!race.rules.isBackground && --this.#inForeground === 0) keepProgram(this.#timer, false);
  }

  /** Has the timer fire no later than at `time`, by `performance.now()`. */
  wakeBy(time: number): void {
    if (time >= this.#timerAt) return;
    clearTimeout(this.#timer);
    const ms = Math.min(Math.max(Math.ceil(time - performance.now()), 0), 2 ** 31 - 1);
    this.#timerAt = time;
    this.#timer = (this.#inForeground > 0 ? setTimeout : inBackground)(() => this.#fire(), ms);
  }

  /** Another endpoint has become the first choice, or a name has a new address. */
  noteChange(): void {
    for (const race of [...this.all]) race.onChange();
  }

  #fire(): void {
    const time = performance.now();
    let next = Infinity;
    this.#timerAt = Infinity;
    for (const race of [...this.all]) if (race.dueAt <= time) race.onTime(time);
    for (const race of this.all) next = Math.min(next, race.dueAt);
    this.wakeBy(next);
  }
}

export class Race<T> {
  /** When the race needs the timer, by `performance.now()`. */
  dueAt = Infinity;
  index = -1;
  #isOver = false;
  #number = 0;
  #deadline = Infinity;
  #undo: (() => void) | undefined;
  /** The attempts that have not failed. */
  #running: Attempt<T>[] = [];
  /** The endpoint of the latest attempt. */
  #asked: Endpoint | undefined;
  /** The progress of all races when the present wait began. */
  #seen: Races['progress'];
  #isBackingOff = false;
  #isInDoubt = false;
  #failures = 0;
  #rounds = 0;
  #outdated: Set<Endpoint> | undefined;
  #lastError: WarlockError | undefined;

  constructor(
    private readonly nodes: Nodes,
    readonly runner: Runner<T>,
    readonly rules: Rules,
  ) {}

  start(time = performance.now()): void {
    const { nodes, rules } = this;
    this.#number = nodes.races.add(this);
    this.#deadline = time + rules.timeoutMs;
    if (rules.signal?.aborted) return this.abort();
    if (rules.signal) this.#undo = onAbort([rules.signal], () => this.abort());
    this.#ask(rules.first ?? nodes.endpoints[0], time);
  }

  abort(): void {
    if (!this.#isOver) this.#fail(abortedError());
  }

  onTime(time: number): void {
    if (this.#isOver) return;
    const { progress } = this.nodes.races;
    // A node that still answers earlier requests is busy, and copies would add to the load.
    const isBusy =
      progress !== this.#seen &&
      progress!.endpoint === this.#asked &&
      progress!.race < this.#number;
    if (time >= this.#deadline) this.#fail(this.#lastError ?? this.nodes.silence());
    else if (this.#isBackingOff) this.#ask(this.#choose(time), time);
    else if (isBusy && !this.rules.first) this.#wait(time + this.rules.hedgeMs);
    else this.#moveOn();
  }

  onChange(): void {
    if (this.#attemptsAt(this.nodes.endpoints[0]!).length === 0) this.#moveOn();
  }

  #wait(until: number): void {
    this.#seen = this.nodes.races.progress;
    this.dueAt = Math.min(until, this.#deadline);
    this.nodes.races.wakeBy(this.dueAt);
  }

  /** Without an endpoint, the race only waits. */
  #ask(endpoint: Endpoint | undefined, time: number): void {
    this.#asked = endpoint;
    this.#isBackingOff = false;
    this.#wait(time + this.rules.hedgeMs);
    if (!endpoint) return;
    const repeats = this.#running.length && this.#attemptsAt(endpoint).length;
    const attempt = new Attempt(
      this,
      endpoint,
      time + (this.rules.repeatMs ?? Infinity) * 2 ** repeats,
    );
    this.#running.push(attempt);
    if (endpoint.isUnresolved)
      this.#lookUp(attempt).catch((error: unknown) => attempt.reject(error));
    else this.runner.begin(attempt);
  }

  async #lookUp(own: Attempt<T>): Promise<void> {
    await this.nodes.lookUp(own.endpoint.url);
    // A look-up from before the node was forgotten and learned again has changed nothing.
    if (this.nodes.endpoints.includes(own.endpoint)) throw this.nodes.silence();
    this.#running = this.#running.filter((it) => it !== own);
    this.#moveOn();
  }

  /** Asks the next node, after a pause if all have failed. */
  #moveOn(): void {
    if (this.#isOver || this.#isBackingOff) return;
    const time = performance.now();
    if (this.#asked?.address) this.nodes.refresh(this.#asked.url);
    this.#isBackingOff = this.#failures >= (this.#rounds + 1) * this.nodes.endpoints.length;
    if (!this.#isBackingOff) return this.#ask(this.#choose(time), time);
    const backoffMs = Math.min(BACKOFF_MIN_MS * 2 ** this.#rounds++, BACKOFF_MAX_MS);
    this.#wait(time + (this.#lastError?.code === 'unknown-host' ? UNKNOWN_HOST_MS : backoffMs));
  }

  #choose(time: number): Endpoint | undefined {
    const { endpoints } = this.nodes;
    const untried = endpoints.find((it) => this.#attemptsAt(it).length === 0);
    const due = endpoints.find((endpoint) => {
      const attempts = this.#attemptsAt(endpoint);
      return attempts.length > 0 && attempts.every((it) => it.repeatAt <= time);
    });
    // Nodes that refuse at once must not keep a silent one from being asked again.
    return this.#failures > 0 ? (due ?? untried) : (untried ?? due);
  }

  #attemptsAt(endpoint: Endpoint): Attempt<T>[] {
    return this.#running.filter((it) => it.endpoint === endpoint);
  }

  win({ endpoint }: Attempt<T>, result: T): void {
    if (this.#isOver) return;
    this.nodes.races.progress = { endpoint, race: this.#number };
    this.nodes.noteAnswer(endpoint, endpoint !== this.rules.first);
    this.#end();
    this.runner.resolve(result);
  }

  lose(own: Attempt<T>, error: unknown): void {
    if (this.#isOver) return;
    this.#running = this.#running.filter((it) => it !== own);
    own.abort();
    if (!(error instanceof WarlockError)) return this.#fail(error);
    this.#isInDoubt ||= error.outcome === 'unknown';
    if (error.isPermanent) return this.#fail(error);
    if (error.code === 'feature-not-enabled') (this.#outdated ??= new Set()).add(own.endpoint);
    if ((this.#outdated?.size ?? 0) >= this.nodes.endpoints.length) {
      return this.#fail(new WarlockError(error.code, error.detail, error.outcome, 400));
    }
    if (error.status !== 0 || !this.#lastError?.status) {
      this.nodes.lastError = this.#lastError = error;
    }
    this.#failures += 1;
    this.nodes.demote(own.endpoint);
    this.#moveOn();
  }

  #fail(error: unknown): void {
    const outcome = this.#isInDoubt || this.#running.length > 0 ? 'unknown' : 'not-executed';
    this.#end();
    this.runner.reject(error instanceof WarlockError ? error.withOutcome(outcome) : error);
  }

  #end(): void {
    this.#isOver = true;
    this.nodes.races.delete(this);
    this.#undo?.();
    for (let index = 0; index < this.#running.length; index += 1) this.#running[index]!.abort();
  }
}
