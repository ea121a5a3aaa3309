/** The shared objects of one client, and the choice of who talks to the store for them. */

import { closedError, WarlockError } from '../client/error.js';
import type { Http } from '../client/http/http.js';
import { Mesh } from '../mesh/mesh.js';
import { isText, onAbort, pause, randomId } from '../util.js';
import { Copy, type Surroundings } from './copy.js';
import { SharedCounter, SharedSet, type Hold } from './handles.js';
import { Peer, type PeerEvents } from './peer.js';
import { NAME_BYTES_MAX, OBJECTS_MAX } from './protocol.js';
import type { Upstream } from './source.js';
import { Storage } from './storage.js';
import { Store } from './store.js';

/**
 * Tabs of one user that talk to the store for the others. The second makes a failover immediate.
 */
const DELEGATES = 2;

/** How long a tab that has failed as a delegate is passed over. */
const UNFIT_MS = 30_000;

/**
 * How long `set` and `counter` wait for the store before they use the state of an earlier visit.
 */
const CACHED_START_MS = 500;

/** Seconds between two looks for the unsaved changes of a tab that has crashed. */
const ADOPTION_TICKS = 10;

/** The period of the gateway, for a tab that has not reached one yet. */
const PERIOD_MS = 7 * 86_400_000;

export interface ObjectsOptions {
  /**
   * Tabs with the same group exchange their changes directly, over WebRTC. It is the name of a
   * pub/sub channel, whose users can see and forge the unsaved changes of the group.
   *
   * Tabs of one user also save each other's changes. On a page without HTTPS, other than
   * `localhost`, tabs of a user with a password count as different users. Links stay up without the
   * cluster, but a new tab needs a node to find the others.
   */
  group?: string;
  /** STUN and TURN servers, as for `RTCPeerConnection`. Tabs on one network need none. */
  iceServers?: RTCIceServer[];
  /**
   * The name under which a browser keeps unsaved changes, or `false` to keep none. The default is
   * made of the user and the addresses. With a `token` there is no default.
   */
  storage?: string | false;
  /**
   * Milliseconds for which a change can still be saved. The default and maximum is 7 days.
   *
   * If the cluster's date jumps ahead by more than this and then back, a change that is sent again
   * can count twice.
   */
  period?: number;
  /**
   * Lets a page start in any case. `connect` and the opening of an object then succeed also if no
   * node answers within `timeout`, or if the cluster refuses. The `status` of the object has the
   * reason, and the object recovers when the cause is gone. Until the first answer of a node,
   * `prefix` is empty.
   */
  offlineFirst?: boolean;
}

/**
 * Opens shared objects, which are keys of database 0. A client has up to 256 open, with names of up
 * to 1,024 bytes. Opening a key of another type fails with `WRONGTYPE`, unless the client has the
 * option `offlineFirst`.
 *
 * An object takes changes from about 130,000 tabs within 8 days.
 */
export class Objects {
  readonly #copies = new Map<string, Copy>();
  readonly #peers = new Set<Peer>();
  #around: Surroundings | undefined;
  #mesh: Mesh | undefined;
  /** Why the gateway refuses this client as a whole. */
  #refusal: WarlockError | undefined;
  #ticks = 0;

  /** @internal The client connects when the first object is opened. */
  constructor(
    private readonly http: Http,
    private readonly place: string | undefined,
    private readonly options: ObjectsOptions,
  ) {}

  /** The number of direct links to other tabs. Beyond 15, further tabs use the store alone. */
  get peers(): number {
    return [...this.#peers].filter((peer) => peer.status).length;
  }

  /** Opens the set with this key. A key that does not exist is an empty set. */
  async set(name: string): Promise<SharedSet> {
    return new SharedSet(await this.#open(name, 'set'));
  }

  /** Opens the counter with this key. A key that does not exist is 0. */
  async counter(name: string): Promise<SharedCounter> {
    return new SharedCounter(await this.#open(name, 'counter'));
  }

  /** @internal Waits until no change would be lost with this client, if it has open objects. */
  save(): Promise<void> | undefined {
    const around = this.http.closing.signal.aborted ? undefined : this.#around;
    return around && this.#save(around);
  }

  async #save({ store, storage }: Surroundings): Promise<void> {
    const isKept = await storage.isOpen();
    if (isKept && !store.isOnline) return;
    const all = [...this.#copies.values()].map(({ shared }) => shared);
    const saved = Promise.allSettled(all.filter((it) => it.unsaved > 0).map((it) => it.saved()));
    const results = await Promise.race([
      saved,
      pause(this.http.timeoutMs, this.http.closing.signal),
    ]);
    const failed = (results || []).find((it) => it.status === 'rejected');
    const unsaved = all.reduce((sum, it) => sum + it.unsaved, 0);
    // What a browser keeps is sent at its next visit.
    if (isKept && unsaved > 0) return;
    if (failed) throw failed.reason;
    const detail = `${unsaved} changes of shared objects were not confirmed before the close`;
    if (unsaved > 0) throw new WarlockError('unreachable', detail, 'unknown');
  }

  async #open(name: string, type: 'set' | 'counter'): Promise<Hold> {
    if (!isText(name, NAME_BYTES_MAX)) {
      throw new TypeError(`the name of an object is a string of at most ${NAME_BYTES_MAX} bytes`);
    }
    const { signal } = this.http.closing;
    if (signal.aborted) throw closedError();
    const copy = this.#copy(name);
    if (!copy) throw new RangeError(`a client has at most ${OBJECTS_MAX} objects: close() some`);
    copy.handles += 1;
    const release = () => {
      copy.handles -= 1;
      this.#review();
    };
    const mismatch = () => {
      const { size, counter } = copy.shared.view;
      if (type === 'set' ? counter === null : size === 0) return undefined;
      return new WarlockError('WRONGTYPE', `${name} is no ${type}`, 'not-executed', 409);
    };
    try {
      await this.#firstState(copy);
      const error = mismatch();
      if (error) throw error;
    } catch (error) {
      if (this.options.offlineFirst !== true || signal.aborted) {
        release();
        throw error;
      }
    }
    copy.wasOpened = true;
    const obstacle = () => (copy.source.upstream ? copy.postponement : this.#around!.store.error);
    const isSynced = () => copy.source.isSynced && !signal.aborted;
    return {
      shared: copy.shared,
      mismatch,
      obstacle,
      isSynced,
      isClosed: () => signal.aborted,
      release,
    };
  }

  async #firstState({ name, shared, source, loaded }: Copy): Promise<void> {
    await loaded;
    this.#review();
    const ready = Promise.withResolvers<void>();
    const check = () => {
      const refusal = this.#refusal ?? shared.refusal;
      if (source.isSynced) ready.resolve();
      else if (refusal?.isPermanent) ready.reject(refusal);
    };
    const isCached = shared.confirmed.position !== undefined;
    const late = new WarlockError('unreachable', `no node has sent the state of ${name}`);
    const giveUp = () => (isCached ? ready.resolve() : ready.reject(shared.refusal ?? late));
    const timer = setTimeout(
      giveUp,
      Math.min(isCached ? CACHED_START_MS : this.http.timeoutMs, 2 ** 30),
    );
    const undo = [
      shared.changes.add(check),
      onAbort([this.http.closing.signal], () => ready.reject(closedError())),
    ];
    check();
    await ready.promise.finally(() => [clearTimeout(timer), ...undo.map((it) => it())]);
  }

  #copy(name: string): Copy | undefined {
    let copy = this.#copies.get(name);
    if (!copy && this.#copies.size < OBJECTS_MAX) {
      this.#copies.set(name, (copy = new Copy(name, (this.#around ??= this.#start()))));
      void copy.loaded.then(() => this.#review());
    }
    return copy;
  }

  #start(): Surroundings {
    const storage = new Storage(this.place, () => this.#adopt(storage));
    const store: Store = new Store(this.http, {
      changed: () => this.#storeChanged(store),
      update: (update) => this.#copies.get(update.object)?.update(store, update),
      answered: (object, client, error) => this.#copies.get(object)?.answered(client, error),
      ready: (object) => this.#copies.get(object)?.submit(),
      refused: (object, client, error) => this.#copies.get(object)?.drop(client, error),
    });
    this.#adopt(storage);
    const timer = setInterval(() => this.#tick(), 1000);
    const handOver = () => {
      if (this.#copies.values().some(({ shared }) => shared.unsaved > 0)) storage.handOver();
    };
    const leave = () => {
      this.#copies.forEach((copy) => copy.save());
      this.#peers.forEach((peer) => peer.link.close());
      handOver();
    };
    globalThis.addEventListener?.('pagehide', leave);
    onAbort([this.http.closing.signal], () => {
      clearInterval(timer);
      globalThis.removeEventListener?.('pagehide', leave);
      this.#mesh?.close();
      for (const copy of this.#copies.values()) {
        copy.save();
        copy.shared.interrupt(closedError());
        copy.shared.announce();
      }
      handOver();
      storage.close();
    });
    return { store, storage, peers: this.#peers, newClient: () => this.#newClient(store) };
  }

  /** Takes over the unsaved changes that earlier visits and other tabs have left in the browser. */
  #adopt(storage: Storage): void {
    void storage.unsavedObjects().then((names) => {
      if (!this.http.closing.signal.aborted) names.forEach((it) => void this.#copy(it)?.adopt());
    });
  }

  /** An id is used for a seventh of the period, and is valid for a whole one after that. */
  #newClient({ welcome }: Store) {
    const period = Math.min(this.options.period ?? Infinity, welcome?.period ?? PERIOD_MS);
    const usableUntil = Date.now() + Math.ceil(period / 7);
    return { id: `${usableUntil + (welcome?.aheadMs ?? 0) + period}-${randomId()}`, usableUntil };
  }

  #storeChanged(store: Store): void {
    this.#refusal = store.error?.isPermanent ? store.error : undefined;
    for (const { shared } of this.#copies.values()) {
      shared.announce();
      if (!this.#refusal) continue;
      shared.refusal = this.#refusal;
      shared.interrupt(this.#refusal);
    }
    const { group, iceServers = [] } = this.options;
    if (store.isOnline && group !== undefined && typeof RTCPeerConnection !== 'undefined') {
      this.#mesh ??= new Mesh(this.http, group, { iceServers }, (id, link) => {
        const peer = new Peer(id, link, store.welcome!, this.#peerEvents);
        const received = (bytes: Uint8Array) => peer.receive(new TextDecoder().decode(bytes));
        this.#peers.add(peer);
        this.#review();
        return { received, closed: () => this.#lose(peer) };
      });
    }
    this.#review();
  }

  readonly #peerEvents: PeerEvents = {
    changed: (peer, opened) => {
      for (const name of opened)
        peer.sendEntries(name, this.#copies.get(name)?.shared.pending.entries ?? []);
      if (peer.isTrusted) peer.status?.needed.forEach((name) => this.#copy(name));
      this.#copies.forEach(({ shared }) => shared.announce());
      this.#review();
    },
    entries: (peer, object, entries) => this.#copies.get(object)?.takeEntries(peer, entries),
    dropped: (_, object, client, error) => this.#copies.get(object)?.drop(client, error),
    follow: (peer, object, since) => this.#copies.get(object)?.source.serve(peer, since),
    leave: (peer, object) => this.#copies.get(object)?.source.release(peer),
    update: (peer, update) => this.#copies.get(update.object)?.update(peer, update),
  };

  #lose(peer: Peer): void {
    this.#peers.delete(peer);
    for (const { source, shared } of this.#copies.values()) {
      source.release(peer);
      shared.announce();
    }
    this.#review();
  }

  #tick(): void {
    if (++this.#ticks % ADOPTION_TICKS === 0) this.#adopt(this.#around!.storage);
    this.#peers.forEach((peer) => peer.tick());
    for (const copy of this.#copies.values()) {
      const { upstream } = copy.source;
      if (copy.tick() && upstream instanceof Peer) upstream.unfitUntil = Date.now() + UNFIT_MS;
    }
    this.#review();
  }

  /** Closes the objects that nobody needs, tells the other tabs, and chooses the upstreams. */
  #review(): void {
    const [peers, store] = [[...this.#peers], this.#around!.store];
    const wanted = new Set(peers.flatMap((peer) => (peer.isTrusted && peer.status?.needed) || []));
    for (const [name, copy] of this.#copies) {
      if (copy.isNeeded || wanted.has(name)) continue;
      copy.save();
      copy.switchTo(undefined);
      this.#copies.delete(name);
    }
    const copies = [...this.#copies.values()].filter((copy) => copy.isLoaded);
    const open = copies.map(({ name }) => name);
    const needed = copies.filter((copy) => copy.isNeeded).map(({ name }) => name);
    peers.forEach((peer) => peer.tell({ isOnline: store.isOnline, open, needed }));
    const fit = peers.filter((peer) => peer.isFit).sort((a, b) => (a.id < b.id ? -1 : 1));
    copies.forEach((copy) => copy.switchTo(this.#upstream(copy.name, fit, store)));
  }

  /** The oldest tabs talk to the store. A tab follows only an older one, so there is no circle. */
  #upstream(name: string, fit: Peer[], store: Store): Upstream | undefined {
    const able = fit.filter((peer) => peer.status?.open.includes(name));
    if (!store.isOnline) return able[0];
    const older = able.filter((peer) => peer.id < this.#mesh!.id);
    return older.length < DELEGATES ? store : older[0];
  }
}
