/**
 * Keeps unsaved operations and the last known states in IndexedDB, so that they survive a reload.
 */

import type { Entry, State } from './protocol.js';

const [STATES, ENTRIES] = ['states', 'entries'];

/** Sorts behind every string and number in a key. */
const END: IDBValidKey = [];

/** The storage of one user and cluster. Without IndexedDB, as in Node, it keeps nothing. */
export class Storage {
  readonly #opened: Promise<IDBDatabase | undefined>;
  #tabs: BroadcastChannel | undefined;
  #writes: ((transaction: IDBTransaction) => void)[] = [];

  /** `handedOver` is called when another tab with this storage has left unsaved operations. */
  constructor(name: string | undefined, handedOver: () => void) {
    const isPossible = name !== undefined && typeof indexedDB !== 'undefined';
    this.#opened = isPossible ? open(name).catch(complain) : Promise.resolve(undefined);
    this.#tabs = isPossible ? new BroadcastChannel(name) : undefined;
    this.#tabs?.addEventListener('message', handedOver);
  }

  /** Whether the storage keeps anything. */
  async isOpen(): Promise<boolean> {
    return (await this.#opened) !== undefined;
  }

  /** The objects that have unsaved operations. */
  async unsavedObjects(): Promise<string[]> {
    const keys = await this.#read(ENTRIES, (store) => store.getAllKeys());
    return [...new Set(keys?.map((key) => (key as string[])[0]!))];
  }

  async load(object: string): Promise<{ state: State | undefined; entries: Entry[] }> {
    const [state, entries] = await Promise.all([
      this.#read(STATES, (store) => store.get(object) as IDBRequest<State | undefined>),
      this.entries(object),
    ]);
    return { state, entries };
  }

  /** The unsaved operations on an object, of all tabs. */
  async entries(object: string): Promise<Entry[]> {
    const ask = (store: IDBObjectStore) => store.getAll(keysUnder([object])) as IDBRequest<Entry[]>;
    return (await this.#read(ENTRIES, ask)) ?? [];
  }

  /** Tells the other tabs of this browser to save the operations of this one. */
  handOver(): void {
    this.#tabs?.postMessage(null);
  }

  add(object: string, entries: readonly Entry[]): void {
    this.#write((transaction) => {
      const store = transaction.objectStore(ENTRIES);
      for (const entry of entries) store.put(entry, [object, entry.client, entry.serial]);
    });
  }

  /** Replaces the state, and removes the operations of these clients that it has. */
  confirm(state: () => State, clients: readonly string[]): void {
    this.#write((transaction) => {
      const confirmed = state();
      transaction.objectStore(STATES).put(confirmed, confirmed.object);
      for (const client of clients) {
        const range = keysUnder([confirmed.object, client], confirmed.serials[client] ?? 0);
        transaction.objectStore(ENTRIES).delete(range);
      }
    });
  }

  drop(object: string, client: string): void {
    this.#write((it) => it.objectStore(ENTRIES).delete(keysUnder([object, client])));
  }

  close(): void {
    this.#tabs?.close();
    this.#tabs = undefined;
    void this.#opened.then((database) => database?.close());
  }

  async #read<T>(name: string, ask: (store: IDBObjectStore) => IDBRequest<T>) {
    try {
      const database = await this.#opened;
      return database && (await resultOf(ask(database.transaction(name).objectStore(name))));
    } catch (error) {
      return complain(error);
    }
  }

  /** The writes of one moment share a transaction. */
  #write(write: (transaction: IDBTransaction) => void): void {
    if (this.#writes.push(write) > 1) return;
    const commit = (database: IDBDatabase | undefined) => {
      const writes = this.#writes.splice(0);
      const transaction = database?.transaction([STATES, ENTRIES], 'readwrite');
      if (!transaction) return;
      transaction.onabort = () => complain(transaction.error);
      writes.forEach((it) => it(transaction));
      // Otherwise it would wait for the page, which may be about to close.
      transaction.commit();
    };
    this.#opened.then(commit).catch(complain);
  }
}

function open(name: string): Promise<IDBDatabase> {
  return Promise.try(() => {
    const request = indexedDB.open(name, 1);
    request.onupgradeneeded = () => {
      for (const store of [STATES, ENTRIES]) request.result.createObjectStore(store);
    };
    return resultOf(request);
  });
}

function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error ?? new Error('IndexedDB has failed'));
  });
}

/** The keys that begin with `start`, and go on with at most `last`. */
function keysUnder(start: string[], last: IDBValidKey = END): IDBKeyRange {
  return IDBKeyRange.bound(start, [...start, last]);
}

function complain(error: unknown): undefined {
  console.warn('warlock: unsaved changes will not survive a reload:', error);
  return undefined;
}
