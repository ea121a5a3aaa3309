/** The nodes of a cluster, their addresses, and the choice among them. */

import { inBackground, type Ending } from '../util.js';
import { describeCause, WarlockError } from './error.js';
import { Race, Races, type Attempt, type Rules } from './race.js';
import { builtin, nodeProcess } from './system.js';
import { hostOf, isIp, isTls, parseUrls, withTls } from './urls.js';

/** Nodes that are remembered besides the given ones, and addresses of one name. */
const LEARNED_MAX = 16;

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

export class Nodes {
  readonly given: readonly string[];
  readonly races = new Races();
  /** The error that says most about the failures since the latest answer. */
  lastError: WarlockError | undefined;
  #endpoints: Endpoint[];
  /** By URL. */
  readonly #lookups = new Map<string, Promise<void>>();

  constructor(urls: readonly string[], needsTls = false) {
    this.given = [...new Set(parseUrls(urls).map((url) => (needsTls ? withTls(url) : url)))];
    this.#endpoints = this.given.map(endpointOf);
  }

  /** The best one first. */
  get endpoints(): readonly Endpoint[] {
    return this.#endpoints;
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
    return this.lastError?.withOutcome('not-executed') ?? this.silence();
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
    for (const { url } of this.#endpoints.filter((it) => it.isUnresolved)) this.refresh(url);
  }

  /** Makes an endpoint, or all those of a URL, the last choice. */
  demote(node: Endpoint | string): void {
    const isMeant = (it: Endpoint) => it === node || it.url === node;
    const all = this.#endpoints;
    this.#endpoints = [...all.filter((it) => !isMeant(it)), ...all.filter(isMeant)];
  }

  /**
   * Calls `ask` on one node after the other until one succeeds, so it must be repeatable. An
   * attempt fails with a {@link WarlockError}, which says whether it may have taken effect. `over`
   * aborts when the attempt has failed or the race has ended.
   */
  race<T>(ask: (endpoint: Endpoint, over: Ending) => Promise<T>, rules: Rules): Promise<T> {
    const begin = (attempt: Attempt<T>) =>
      void ask(attempt.endpoint, attempt).then(
        (result) => attempt.resolve(result),
        (error: unknown) => attempt.reject(error),
      );
    return new Promise((resolve, reject) =>
      new Race(this, { begin, resolve, reject }, rules).start(),
    );
  }

  silence(): WarlockError {
    return new WarlockError('unreachable', `no answer from ${this.all.join(' or ')}`);
  }

  noteAnswer(endpoint: Endpoint, isPreferred: boolean): void {
    this.lastError = undefined;
    const all = this.#endpoints;
    if (!isPreferred || all.indexOf(endpoint) <= 0) return;
    this.#endpoints = [endpoint, ...all.filter((it) => it !== endpoint)];
    // The attempts that have got their answers together with this one end first.
    inBackground(() => this.races.noteChange(), 0);
  }

  /** A name keeps its last addresses while look-ups are slow or fail. */
  refresh(url: string): void {
    this.lookUp(url).catch(() => undefined);
  }

  lookUp(url: string): Promise<void> {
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
    if (added.length > 0 && own[0]?.address) this.races.noteChange();
  }
}

/** A browser keeps the addresses of a name to itself. */
function endpointOf(url: string): Endpoint {
  return { url, isUnresolved: nodeProcess !== undefined && !isIp(hostOf(url)) };
}
