/** Between the core and the application: encrypts and decrypts entries, and keeps their order. */

import { WarlockError } from '../client/error.js';
import { Listeners, utf8 } from '../util.js';
import type { Input, Output } from './engine.js';
import type { Cipher } from './invitation.js';

/** The limits of the core, less what encryption adds. */
const ENTRY_BYTES_MAX = 64 * 1024;
const SNAPSHOT_BYTES_MAX = 512 * 1024;
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
const ENTRY_OVERHEAD = 64;

/** Entries that are kept while there is no listener. The room itself keeps fewer. */
const BACKLOG_MAX = 100_000;

const NO_LISTENER = 'a room with snapshots needs a listener: call onEntry() first';

/** Lets the room replace old entries with the state that they lead to. */
export interface Snapshots {
  /** The state after all entries so far, in at most 512 KiB. It is not `async`. */
  save(): Uint8Array | string;
  /** Replaces the state, at any time between two entries. It is not `async`. */
  load(state: Uint8Array): unknown;
}

/** Gets the bytes, the author and the index of an entry. With snapshots it must not be `async`. */
export type EntryListener = (entry: Uint8Array, from: number, index: number) => unknown;

export class Log {
  /** The number of entries, as far as this tab has got. */
  length = 0;
  readonly #listeners = new Listeners<Parameters<EntryListener>>();
  /** What has come while there was no listener. */
  readonly #backlog: (() => void)[] = [];
  /** The entries of this tab that are not applied, and the serial number before the first. */
  readonly #waiting: { bytes: number; done: PromiseWithResolvers<void> }[] = [];
  #applied = 0;
  #bytes = 0;
  #outgoing: Promise<void> = Promise.resolve();
  #incoming: Promise<void> = Promise.resolve();
  #end: WarlockError | undefined;

  constructor(
    private readonly cipher: Cipher,
    private readonly snapshots: Snapshots | undefined,
    private readonly host: { post(input: Input): void; fail(error: WarlockError): void },
  ) {}

  listen(listener: EntryListener): () => void {
    if (typeof listener !== 'function') throw new TypeError('a listener must be a function');
    // Listeners that are added at the same moment all get the history.
    this.after(() => this.#flush());
    return this.#listeners.add((entry) => {
      if (!isPromise(listener(...entry)) || !this.snapshots) return;
      this.host.fail(new WarlockError('snapshot', 'with snapshots, a listener must not be async'));
    });
  }

  append(entry: Uint8Array | string): Promise<void> {
    const plain = bytesOf('an entry', entry, ENTRY_BYTES_MAX);
    const waiting = { bytes: plain.length + ENTRY_OVERHEAD, done: Promise.withResolvers<void>() };
    if (this.#end) throw this.#end;
    if (this.snapshots && this.#listeners.size === 0) throw new TypeError(NO_LISTENER);
    if (this.#bytes + waiting.bytes > WAITING_BYTES_MAX) {
      throw new RangeError(`${WAITING_BYTES_MAX} bytes of entries wait: await append()`);
    }
    this.#bytes += waiting.bytes;
    this.#waiting.push(waiting);
    const sealed = this.cipher.seal('entry', plain);
    this.#outgoing = this.#outgoing.then(async () =>
      this.host.post({ kind: 'append', bytes: await sealed }),
    );
    return waiting.done.promise;
  }

  take(output: Output & { kind: 'entry' | 'snapshot' | 'appended' | 'snapshot-due' }): void {
    const opened = 'bytes' in output ? this.cipher.open(output.kind, output.bytes) : undefined;
    this.after(async () => {
      const plain = await opened;
      if (output.kind === 'entry') {
        this.length = output.index + 1;
        // Every tab skips what was appended without the key.
        if (plain) this.#deliver(() => this.#listeners.emit([plain, output.author, output.index]));
      } else if (output.kind === 'snapshot') {
        this.length = output.through;
        if (this.snapshots && !plain) throw new Error('the snapshot of the room cannot be read');
        if (this.snapshots) this.#deliver(() => this.#load(plain!));
      } else if (output.kind === 'appended') {
        for (const { bytes, done } of this.#waiting.splice(0, output.serial - this.#applied)) {
          this.#bytes -= bytes;
          done.resolve();
        }
        this.#applied = output.serial;
      } else {
        await this.#save(output.trimTo);
      }
    });
  }

  /** Runs `step` after everything that the core has reported so far. */
  after(step: () => unknown): void {
    const fail = (error: unknown) => this.host.fail(new WarlockError('snapshot', String(error)));
    this.#incoming = this.#incoming
      .then(async () => void (this.#end ?? (await step())))
      .catch(fail);
  }

  stop(error: WarlockError): void {
    this.#end = error;
    const unknown = new WarlockError(error.code, error.detail, 'unknown');
    this.#waiting.splice(0).forEach(({ done }) => done.reject(unknown));
  }

  #deliver(call: () => void): void {
    this.#backlog.push(call);
    this.#flush();
    if (this.#backlog.length <= BACKLOG_MAX) return;
    if (this.snapshots) throw new Error(NO_LISTENER);
    this.#backlog.splice(0, BACKLOG_MAX / 2);
  }

  #flush(): void {
    while (this.#listeners.size > 0 && !this.#end && this.#backlog.length > 0) {
      this.#backlog.shift()!();
    }
  }

  #load(state: Uint8Array): void {
    if (isPromise(this.snapshots!.load(state))) throw new Error('load() must not be async');
  }

  async #save(trimTo: number): Promise<void> {
    if (!this.snapshots) {
      return this.host.post({ kind: 'snapshot', through: trimTo, bytes: new Uint8Array() });
    }
    this.#flush();
    // A state that lacks entries must not replace them.
    if (this.#backlog.length > 0) return;
    const state = this.snapshots.save();
    if (isPromise(state)) throw new Error('save() must not be async');
    const bytes = await this.cipher.seal(
      'snapshot',
      bytesOf('a snapshot', state, SNAPSHOT_BYTES_MAX),
    );
    this.host.post({ kind: 'snapshot', through: this.length, bytes });
  }
}

function isPromise(value: unknown): boolean {
  return value instanceof Promise;
}

/** A copy, so that the caller may reuse its array. */
function bytesOf(what: string, value: unknown, most: number): Uint8Array<ArrayBuffer> {
  if (typeof value !== 'string' && !(value instanceof Uint8Array)) {
    throw new TypeError(`${what} is a string or a Uint8Array: use JSON.stringify for an object`);
  }
  const bytes = typeof value === 'string' ? utf8(value) : new Uint8Array(value);
  if (bytes.length > most) throw new RangeError(`${what} has at most ${most} bytes`);
  return bytes;
}
