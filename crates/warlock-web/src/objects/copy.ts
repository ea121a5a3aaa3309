/** Connects one object of this tab with the store, the other tabs and the browser's storage. */

import type { WarlockError } from '../client/error.js';
import type { Peer } from './peer.js';
import type { Entry, Update } from './protocol.js';
import { Shared, type Host } from './shared.js';
import { Source, type Upstream } from './source.js';
import type { Storage } from './storage.js';
import { forgotten, type Store } from './store.js';

/** Seconds without progress after which the tab that talks to the store for this one has failed. */
const STALL_TICKS = 3;

/** Seconds between two attempts to follow an object that was refused. */
const RETRY_TICKS = 2;

export interface Surroundings extends Pick<Host, 'newClient'> {
  store: Store;
  storage: Storage;
  peers: ReadonlySet<Peer>;
}

export class Copy {
  readonly shared: Shared;
  readonly source: Source;
  /** Resolves when what an earlier visit has left is read. */
  readonly loaded: Promise<void>;
  isLoaded = false;
  handles = 0;
  /** Whether the page has had a handle, and so could hear of dropped changes. */
  wasOpened = false;
  /** Entries that the other tabs are yet to get. */
  #outgoing: Entry[] = [];
  /** The clients that have entries in the storage. */
  readonly #stored = new Set<string>();
  /** The tab from which the entries of each client of another user have come. */
  readonly #bringers = new Map<string, Peer>();
  /** Why the store has put off the operations of some clients, such as a full quota. */
  readonly #postponed = new Map<string, WarlockError>();
  #isFlushDue = false;
  /** The storage has an older state. */
  #isStale = false;
  #ticks = 0;

  constructor(
    readonly name: string,
    private readonly around: Surroundings,
  ) {
    const added = (_: Shared, entries: Entry[], isOwn: boolean) => this.#added(entries, isOwn);
    this.shared = new Shared(name, { newClient: () => around.newClient(), added });
    this.source = new Source(this.shared);
    this.loaded = around.storage.load(name).then(({ state, entries }) => {
      if (state) this.shared.confirm(state);
      entries.forEach(({ client }) => this.#stored.add(client));
      this.shared.resume(entries);
      [this.isLoaded, this.#isStale] = [true, entries.length > 0];
    });
  }

  /** Whether this tab needs the object, whatever the others do. */
  get isNeeded(): boolean {
    return (
      this.handles > 0 ||
      !this.isLoaded ||
      this.shared.pending.trusted > 0 ||
      this.shared.unsaved > 0 ||
      (!this.wasOpened && this.shared.dropped.list.length > 0)
    );
  }

  /** Why the store does not take the waiting operations for now. */
  get postponement(): WarlockError | undefined {
    const { last } = this.shared.pending;
    return this.#postponed.entries().find(([client]) => last.has(client))?.[1];
  }

  /** Notes the store's answer to the operations of a client: an error that may pass, or none. */
  answered(client: string, error?: WarlockError): void {
    if (error) this.#postponed.set(client, error);
    else this.#postponed.delete(client);
    this.shared.announce();
  }

  /** Takes over the operations that other tabs of this browser have stored since the load. */
  async adopt(): Promise<void> {
    if (!this.isLoaded) return;
    const entries = await this.around.storage.entries(this.name);
    entries.forEach(({ client }) => this.#stored.add(client));
    this.#isStale ||= entries.length > 0;
    // The other tab may have been ahead of this one. Only a new read shows a real gap.
    if (this.shared.resume(entries)) this.source.refresh();
  }

  /** Takes a message about the confirmed state. */
  update(from: Upstream, update: Update): void {
    if (from !== this.source.upstream) return;
    const isFirst = this.shared.confirmed.position === undefined;
    if (this.source.take(update)) [this.#isStale, this.#ticks] = [true, 0];
    // Without any state, the next visit could not open the object offline.
    if (isFirst) this.save();
    const { refusal, pending } = this.shared;
    // Kept operations would be executed once the cause is gone, long after the page saw the error.
    if (update.kind === 'refused' && refusal?.isPermanent) {
      [...pending.last.keys()].forEach((client) => this.drop(client, refusal));
    }
    if (update.kind !== 'synced' || this.source.isWaiting) return;
    // The store is as new as it gets, so the operations that these wait for will never come.
    const orphans = this.shared.pending.held.filter((entry) => this.#stored.has(entry.client));
    new Set(orphans.map((entry) => entry.client)).forEach((client) =>
      this.drop(client, forgotten()),
    );
    this.submit();
  }

  takeEntries(peer: Peer, entries: Entry[]): void {
    for (const { client, isTrusted } of entries) {
      if (!isTrusted && !this.#bringers.has(client)) this.#bringers.set(client, peer);
    }
    this.shared.add(entries);
  }

  /** Drops the operations of a client in all tabs. Without an error, only those of other users. */
  drop(client: string, error?: WarlockError): void {
    if (!error && this.shared.pending.last.get(client)?.isTrusted !== false) return;
    this.#flush();
    this.#postponed.delete(client);
    const entries = this.shared.drop(client, error);
    if (this.#stored.delete(client)) this.around.storage.drop(this.name, client);
    if (entries.length === 0) return;
    const isFinal = entries.some((entry) => entry.isTrusted);
    this.around.peers.forEach((it) =>
      it.sendDropped(this.name, client, isFinal ? error : undefined),
    );
  }

  submit(): void {
    const { store } = this.around;
    if (this.source.upstream === store && this.source.isSynced) store.submit(this.shared);
  }

  /** Called once a second. Returns whether its upstream has left it waiting for too long. */
  tick(): boolean {
    const { shared, source, around } = this;
    this.save();
    // Nobody else can save the operations of another user's tab that is gone.
    for (const [client, peer] of this.#bringers) {
      if (!around.peers.has(peer) && source.isSynced) this.drop(client);
      if (!shared.pending.last.has(client)) this.#bringers.delete(client);
    }
    const isWaiting = source.isWaiting || shared.unsaved > 0 || shared.refusal !== undefined;
    this.#ticks = isWaiting ? this.#ticks + 1 : 0;
    if (this.#ticks % RETRY_TICKS === 0) source.retry();
    return this.#ticks > STALL_TICKS && shared.refusal === undefined;
  }

  /** Gives a new upstream its full time. */
  switchTo(upstream: Upstream | undefined): void {
    if (upstream !== this.source.upstream) this.#ticks = 0;
    if (this.isLoaded) this.source.switchTo(upstream);
  }

  /** Writes the confirmed state to the storage, if it has changed. */
  save(): void {
    if (!this.#isStale || this.shared.confirmed.position === undefined) return;
    this.#isStale = false;
    const clients = [...this.#stored];
    this.around.storage.confirm(() => this.shared.confirmed.toState(this.name), clients);
    const isLeft = (client: string) => this.shared.pending.held.some((it) => it.client === client);
    for (const client of clients) {
      if (!this.shared.pending.last.has(client) && !isLeft(client)) this.#stored.delete(client);
    }
  }

  #added(entries: Entry[], isOwn: boolean): void {
    if (isOwn) {
      entries.forEach(({ client }) => this.#stored.add(client));
      this.around.storage.add(this.name, entries);
    }
    for (const entry of entries) this.#outgoing.push(entry);
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    queueMicrotask(() => this.#flush());
  }

  /** Every tab passes on what is new to it, in order. That makes the delivery causal. */
  #flush(): void {
    const entries = this.#outgoing;
    [this.#outgoing, this.#isFlushDue] = [[], false];
    this.around.peers.forEach((peer) => peer.sendEntries(this.name, entries));
    this.submit();
  }
}
