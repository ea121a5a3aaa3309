/**
 * Keeps the confirmed state of one object current, and passes it on to the tabs that ask for it.
 */

import { WarlockError } from '../client/error.js';
import type { Update } from './protocol.js';
import type { Shared } from './shared.js';

/** Where states and events come from: the gateway, or a tab of the same user. */
export interface Upstream {
  /** Asks for what has happened since a position, read now, and then for every change. */
  follow(object: string, since: string | undefined): void;
  leave(object: string): void;
}

/** A tab that follows the object through this one. */
export interface Downstream {
  update(update: Update): void;
}

/** The tabs that wait for one answer of the upstream, each with the position that it has. */
type Askers = Map<Downstream, string | undefined>;

export class Source {
  upstream: Upstream | undefined;
  isSynced = false;
  /** The requests to the upstream that have no `synced` yet, the oldest first. */
  #requests: Askers[] = [];
  readonly #followers = new Set<Downstream>();

  constructor(private readonly shared: Shared) {}

  /** Whether a request to the upstream has no answer yet. */
  get isWaiting(): boolean {
    return this.#requests.length > 0;
  }

  switchTo(upstream: Upstream | undefined): void {
    if (upstream === this.upstream) return;
    this.upstream?.leave(this.shared.name);
    const askers: Askers = new Map(this.#requests.flatMap((it) => [...it]));
    [this.upstream, this.isSynced, this.#requests] = [upstream, false, []];
    this.#request(askers);
    this.shared.announce();
  }

  /** The tab may be ahead of this one. Only a new read of the store is sure not to take it back. */
  serve(follower: Downstream, since: string | undefined): void {
    this.release(follower);
    this.#request(new Map([[follower, since]]));
  }

  release(follower: Downstream): void {
    this.#followers.delete(follower);
    this.#requests.forEach((askers) => askers.delete(follower));
  }

  /** Asks again after a refusal, whose cause may be gone. */
  retry(): void {
    if (this.shared.refusal && !this.isWaiting) this.refresh();
  }

  /** Asks for a new read of the store. */
  refresh(): void {
    this.#request(new Map());
  }

  /** Takes a message of the upstream. Returns whether the confirmed state has changed. */
  take(update: Update): boolean {
    const { position } = this.shared.confirmed;
    if (update.kind === 'refused') {
      this.#refuse(update);
    } else if (update.kind === 'synced') {
      const askers = this.#requests.shift() ?? new Map<Downstream, undefined>();
      if (update.position === position) this.#welcome(askers, position);
      else this.#request(askers);
    } else if (update.kind === 'state' || update.since === position) {
      this.shared.confirm(update);
      this.#followers.forEach((follower) => follower.update(update));
      return true;
    } else if (!this.isWaiting) {
      this.refresh();
    }
    return false;
  }

  #request(askers: Askers): void {
    this.#requests.push(askers);
    this.upstream?.follow(this.shared.name, this.shared.confirmed.position);
  }

  #welcome(askers: Askers, position: string): void {
    const { name: object, confirmed } = this.shared;
    if (!this.isSynced) this.shared.announce();
    [this.isSynced, this.shared.refusal] = [true, undefined];
    for (const [follower, since] of askers) {
      if (since !== position) follower.update(confirmed.toState(object));
      follower.update({ kind: 'synced', object, position });
      this.#followers.add(follower);
    }
  }

  #refuse(refused: Update & { kind: 'refused' }): void {
    const waiting = this.#requests.splice(0).flatMap((askers) => [...askers.keys()]);
    for (const follower of [...waiting, ...this.#followers]) follower.update(refused);
    this.#followers.clear();
    [this.isSynced, this.shared.refusal] = [false, WarlockError.of(refused)];
    this.shared.announce();
  }
}
