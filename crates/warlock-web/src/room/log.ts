/** Between the core and the application: encrypts and decrypts entries, and keeps their order. */

import { WarlockError } from '../client/error.js';
import { Deferred, Listeners, utf8 } from '../util.js';
import type { Input, Output } from './engine.js';
import type { Cipher } from './invitation.js';

/** The limits of the core, less what encryption adds. */
const ENTRY_BYTES_MAX = 64 * 1024;
const SNAPSHOT_BYTES_MAX = 512 * 1024;
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
const ENTRY_OVERHEAD = 64;

/** Entries that are kept for the first listener. The room itself keeps fewer. */
const BACKLOG_MAX = 100_000;

/** Lets the room replace old entries with the state that they lead to. */
export interface Snapshots {
  /** The state after all entries so far. It is not `async`. */
  save(): Uint8Array | string;
  /** Replaces the state. The next entry is the first one that it does not have. */
  load(state: Uint8Array): void;
}

export type EntryListener = (entry: Uint8Array, from: number, index: number) => void;

export class Log {
  /** The number of entries, as far as this tab has got. */
  length = 0;
  readonly #listeners = new Listeners<Parameters<EntryListener>>();
  /** What has come before the first listener. */
  #backlog: (() => void)[] | undefined = [];
  /** The entries of this tab that are not applied, and the serial number before the first. */
  readonly #waiting: { bytes: number; done: Deferred<void> }[] = [];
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
    this.after(() => this.#backlog?.splice(0).forEach((it) => it()));
    this.after(() => (this.#backlog = undefined));
    return this.#listeners.add((entry) => listener(...entry));
  }

  append(entry: Uint8Array | string): Promise<void> {
    const plain = bytesOf('an entry', entry, ENTRY_BYTES_MAX);
    const waiting = { bytes: plain.length + ENTRY_OVERHEAD, done: new Deferred<void>() };
    if (this.#end) throw this.#end;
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
        if (this.snapshots) this.#deliver(() => this.snapshots!.load(plain!));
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
    if (!this.#backlog) return call();
    if (this.#backlog.push(call) <= BACKLOG_MAX) return;
    if (this.snapshots) throw new Error('a room with snapshots needs onEntry()');
    this.#backlog.splice(0, BACKLOG_MAX / 2);
  }

  async #save(trimTo: number): Promise<void> {
    if (!this.snapshots) {
      this.host.post({ kind: 'snapshot', through: trimTo, bytes: new Uint8Array() });
    } else if (!this.#backlog) {
      const state = bytesOf('a snapshot', this.snapshots.save(), SNAPSHOT_BYTES_MAX);
      const bytes = await this.cipher.seal('snapshot', state);
      this.host.post({ kind: 'snapshot', through: this.length, bytes });
    }
  }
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
