/** The nodes of a cluster, their addresses, and the choice among them. */

import { Deferred, Ending, inBackground, Listeners, onAbort, pause, type Signal } from '../util.js';
import { abortedError, describeCause, WarlockError } from './error.js';
import { builtin, nodeProcess } from './system.js';
import { hostOf, isIp, isTls, parseUrls, withTls } from './urls.js';

/** Nodes that are remembered besides the given ones, and addresses of one name. */
const LEARNED_MAX = 16;

const BACKOFF_MIN_MS = 20;
const BACKOFF_MAX_MS = 250;

/** While a node fails, its name is looked up at most so often. */
const LOOKUP_PAUSE_MS = 500;

/**
 * One way to a node. In Node, each address of a name is an endpoint of its own, so that no request
 * waits for a name server once the name is known.
 */
export interface Endpoint {
  readonly url: string;
  /** The address of the name in the URL. */
  readonly address?: string;
  /** Whether the URL has a name that was never looked up successfully. */
  readonly isUnresolved?: boolean;
}

export interface Race {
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

/** `over` aborts when the race has ended. */
type Attempt<T> = (endpoint: Endpoint, over: Signal) => Promise<T>;

export class Nodes {
  readonly given: readonly string[];
  /** The best one first. */
  #endpoints: Endpoint[];
  /** By URL. */
  readonly #lookups = new Map<string, Promise<void>>();
  /** Told when another endpoint has become the first choice, or a name has a new address. */
  readonly #changes = new Listeners<void>();
  #lastError: WarlockError | undefined;
  /** The latest answer, and the number of its race. */
  #progress: { endpoint: Endpoint; race: number } | undefined;
  #races = 0;

  constructor(urls: readonly string[], needsTls = false) {
    this.given = [...new Set(parseUrls(urls).map((url) => (needsTls ? withTls(url) : url)))];
    this.#endpoints = this.given.map(endpointOf);
  }

  get first(): string {
    return this.#endpoints[0]!.url;
  }

  get all(): string[] {
    return [...new Set(this.#endpoints.map((it) => it.url))];
  }

  /** The endpoints that need no look-up, the best one first. */
  get resolved(): Endpoint[] {
    return this.#endpoints.filter((it) => !it.isUnresolved);
  }

  /** Why no node has answered. */
  get failure(): WarlockError {
    return this.#lastError?.withOutcome('not-executed') ?? this.#silence();
  }

  /** Adds the nodes that are up. The others stay, because they may return. */
  learn(up: readonly string[]): void {
    const found = this.given.every(isTls) ? up.map(withTls) : up;
    const known = this.all;
    const urls = [...new Set([this.first, ...found, ...known])];
    const kept = urls.filter((url, index) => index < LEARNED_MAX || this.given.includes(url));
    const added = kept.filter((url) => !known.includes(url)).map(endpointOf);
    const all = [...this.#endpoints.filter((it) => kept.includes(it.url)), ...added];
    const isGood = (it: Endpoint) => it === all[0] || found.includes(it.url);
    this.#endpoints = [...all.filter(isGood), ...all.filter((it) => !isGood(it))];
    // The name servers may be down by the time that a name is needed.
    for (const { url } of this.#endpoints.filter((it) => it.isUnresolved)) this.#refresh(url);
  }

  /** Makes an endpoint, or all those of a URL, the last choice. */
  demote(node: Endpoint | string): void {
    const isMeant = (it: Endpoint) => it === node || it.url === node;
    const all = this.#endpoints;
    this.#endpoints = [...all.filter((it) => !isMeant(it)), ...all.filter(isMeant)];
  }

  /**
   * Calls `attempt` on one node after the other until one succeeds, so it must be repeatable. An
   * attempt fails with a {@link WarlockError}, which says whether it may have taken effect.
   */
  async race<T>(attempt: Attempt<T>, race: Race): Promise<T> {
    const { hedgeMs, timeoutMs, signal, first, isBackground } = race;
    const [over, result] = [new Ending(), new Deferred<T>()];
    /** When each running attempt may be repeated. */
    const running = new Map<{ endpoint: Endpoint }, number>();
    const number = (this.#races += 1);
    const outdated = new Set<Endpoint>();
    let [isInDoubt, failures, alarm] = [false, 0, new Ending()];
    let last: WarlockError | undefined;
    const attemptsAt = (it: Endpoint) => [...running].filter(([{ endpoint }]) => endpoint === it);
    const isFree = (it: Endpoint) => attemptsAt(it).every(([, time]) => time <= performance.now());
    const fail = (error: WarlockError) =>
      result.reject(error.withOutcome(isInDoubt || running.size > 0 ? 'unknown' : 'not-executed'));
    const start = async (endpoint: Endpoint) => {
      const own = { endpoint };
      const repeatMs = (race.repeatMs ?? Infinity) * 2 ** attemptsAt(endpoint).length;
      running.set(own, performance.now() + repeatMs);
      try {
        if (endpoint.isUnresolved) {
          await this.#lookUp(endpoint.url);
          // A look-up from before the node was forgotten and learned again has changed nothing.
          if (this.#endpoints.includes(endpoint)) throw this.#silence();
          running.delete(own);
          return alarm.abort();
        }
        result.resolve(await attempt(endpoint, over));
        if (over.aborted) return;
        this.#progress = { endpoint, race: number };
        this.#noteAnswer(endpoint, endpoint !== first);
      } catch (error) {
        running.delete(own);
        if (over.aborted) return;
        if (!(error instanceof WarlockError)) return result.reject(error);
        isInDoubt ||= error.outcome === 'unknown';
        if (error.isPermanent) return fail(error);
        if (error.code === 'feature-not-enabled') outdated.add(endpoint);
        if (outdated.size >= this.#endpoints.length) {
          return fail(new WarlockError(error.code, error.detail, error.outcome, 400));
        }
        if (error.status !== 0 || !last?.status) this.#lastError = last = error;
        failures += 1;
        this.demote(endpoint);
        alarm.abort();
      }
    };
    const drive = async () => {
      let [rounds, next] = [0, first ?? this.#endpoints[0]];
      while (!over.aborted) {
        alarm = new Ending();
        if (next) void start(next);
        let seen;
        // A node that still answers earlier requests is busy, and copies would add to the load.
        do {
          seen = this.#progress;
          await pause(hedgeMs, alarm, isBackground);
        } while (!alarm.aborted && !first && this.#hasProgressed(seen, next, number));
        if (over.aborted) return;
        if (next?.address) this.#refresh(next.url);
        if (failures >= (rounds + 1) * this.#endpoints.length) {
          await pause(Math.min(BACKOFF_MIN_MS * 2 ** rounds++, BACKOFF_MAX_MS), over, isBackground);
        }
        const untried = this.#endpoints.find((it) => attemptsAt(it).length === 0);
        const isDue = (it: Endpoint) => attemptsAt(it).length > 0 && isFree(it);
        // Nodes that refuse at once must not keep a silent one from being asked again.
        next = (failures > 0 ? this.#endpoints.find(isDue) : undefined) ?? untried;
        next ??= this.#endpoints.find(isDue);
      }
    };
    const expire = () => fail(last ?? this.#silence());
    const startTimer = isBackground ? inBackground : setTimeout;
    const timer = timeoutMs < 2 ** 31 ? startTimer(expire, Math.max(timeoutMs, 0)) : undefined;
    const undo = [
      onAbort([signal], () => fail(abortedError())),
      this.#changes.add(() => attemptsAt(this.#endpoints[0]!).length > 0 || alarm.abort()),
    ];
    try {
      if (!signal?.aborted) void drive();
      return await result.promise;
    } finally {
      clearTimeout(timer);
      undo.forEach((it) => it());
      over.abort();
      alarm.abort();
    }
  }

  #silence(): WarlockError {
    return new WarlockError('unreachable', `no answer from ${this.all.join(' or ')}`);
  }

  #hasProgressed(seen: unknown, endpoint: Endpoint | undefined, race: number): boolean {
    const latest = this.#progress;
    return !!latest && latest !== seen && latest.endpoint === endpoint && latest.race < race;
  }

  #noteAnswer(endpoint: Endpoint, isPreferred: boolean): void {
    this.#lastError = undefined;
    const all = this.#endpoints;
    if (!isPreferred || all.indexOf(endpoint) <= 0) return;
    this.#endpoints = [endpoint, ...all.filter((it) => it !== endpoint)];
    // The race that has found the endpoint ends first.
    inBackground(() => this.#changes.emit(), 0);
  }

  /** A name keeps its last addresses while look-ups are slow or fail. */
  #refresh(url: string): void {
    this.#lookUp(url).catch(() => undefined);
  }

  #lookUp(url: string): Promise<void> {
    let lookup = this.#lookups.get(url);
    if (lookup) return lookup;
    lookup = builtin('dns/promises')
      .lookup(hostOf(url), { all: true })
      .then(
        (found) => this.#setAddresses(url, [...new Set(found.map((it) => it.address))]),
        (error: unknown) => {
          const detail = `cannot find the address of ${url} (${describeCause(error).code})`;
          throw new WarlockError('unreachable', detail);
        },
      )
      .finally(() => inBackground(() => this.#lookups.delete(url), LOOKUP_PAUSE_MS));
    this.#lookups.set(url, lookup);
    return lookup;
  }

  #setAddresses(url: string, found: string[]): void {
    const addresses = found.slice(0, LEARNED_MAX);
    const own = this.#endpoints.filter((it) => it.url === url);
    const isNew = (address: string) => !own.some((it) => it.address === address);
    const added = addresses.filter(isNew).map((address) => ({ url, address }));
    const isKept = (it: Endpoint) => it.url !== url || addresses.includes(it.address ?? '');
    this.#endpoints = this.#endpoints.flatMap((it) => [
      ...(it === own[0] ? added : []),
      ...(isKept(it) ? [it] : []),
    ]);
    if (added.length > 0 && own[0]?.address) this.#changes.emit();
  }
}

/** A browser keeps the addresses of a name to itself. */
function endpointOf(url: string): Endpoint {
  return { url, isUnresolved: nodeProcess !== undefined && !isIp(hostOf(url)) };
}
