/** One object in one tab: the state that the store has confirmed, and the operations beyond it. */

import { WarlockError } from '../client/error.js';
import { DroppedChanges, quote } from '../status.js';
import { Listeners } from '../util.js';
import { Pending, PENDING_MAX } from './pending.js';
import type { Entry, Event, Operation, State } from './protocol.js';
import { Replica } from './replica.js';

/** Clients whose operations were given up, and whose late copies are ignored. */
const VOIDED_MAX = 1000;

/** Operations that the package has given up. Each may or may not have been executed. */
export interface Unconfirmed {
  object: string;
  operations: ({ add: string } | { remove: string } | { increment: number })[];
  /**
   * The cause, by its code:
   *
   * - `EXPIRED`: the tab was away for longer than `period`, or the cluster was restored.
   * - `NOPERM`: the user may not write the key.
   * - `WRONGTYPE`: the key now holds another type.
   * - `ERR`: the set is full, or the counter would overflow.
   */
  error: WarlockError;
}

/** What an object needs of its surroundings. */
export interface Host {
  /** A new id for a client, and until when operations may be made under it. */
  newClient(): { id: string; usableUntil: number };
  /** Entries are new to this tab. */
  added(object: Shared, entries: Entry[], isOwn: boolean): void;
}

export class Shared {
  confirmed = new Replica();
  readonly pending = new Pending();
  readonly changes = new Listeners<void>();
  readonly losses = new Listeners<Unconfirmed>();
  readonly dropped: DroppedChanges;
  /** Why the store does not let this tab follow the object. */
  refusal: WarlockError | undefined;
  /** The clients of this tab and of earlier visits that have unsaved operations, with the last. */
  readonly #own = new Map<string, number>();
  readonly #voided = new Set<string>();
  #writer: { id: string; usableUntil: number; made: number } | undefined;
  #view: Replica | undefined;
  #waiting: { serials: Map<string, number>; saved: PromiseWithResolvers<void> }[] = [];
  /** Losses that `saved` has not reported, and those that no listener has heard. */
  #failure: WarlockError | undefined;
  readonly #unheard: Unconfirmed[] = [];
  #isAnnounced = true;

  constructor(
    readonly name: string,
    private readonly host: Host,
  ) {
    this.dropped = new DroppedChanges(name);
  }

  /** The value that the page sees. It is empty while the key holds no object. */
  get view(): Replica {
    if (this.refusal?.code === 'WRONGTYPE') return new Replica();
    if (!this.#view) {
      this.#view = new Replica(this.confirmed);
      for (const { client, serial, op } of this.pending.entries)
        this.#view.apply(client, serial, op);
    }
    return this.#view;
  }

  get unsaved(): number {
    const count = ([client, last]: [string, number]) => last - this.confirmed.serial(client);
    return [...this.#own].reduce((sum, own) => sum + count(own), 0);
  }

  /** Makes an operation of this tab. */
  make(op: Operation): void {
    if (this.pending.trusted >= PENDING_MAX) {
      throw new RangeError(`${this.name} has ${PENDING_MAX} unsaved changes: await saved()`);
    }
    const writer = this.#usableWriter() ?? (this.#writer = { ...this.host.newClient(), made: 0 });
    this.#own.set(writer.id, ++writer.made);
    if (this.dropped.list.length > 0) this.dropped.remove(describe(op));
    this.add([{ client: writer.id, serial: writer.made, op, isTrusted: true }], true);
  }

  /**
   * Takes over the unsaved operations that an earlier visit or another tab has stored. Returns
   * whether any of them was not yet this tab's own.
   */
  resume(entries: Entry[]): boolean {
    const unsaved = entries.filter(({ client, serial }) => {
      const known = this.#own.get(client) ?? this.confirmed.serial(client);
      return serial > known && !this.#voided.has(client);
    });
    if (unsaved.length === 0) return false;
    for (const { client, serial } of unsaved) this.#own.set(client, serial);
    this.add(unsaved);
    this.announce();
    return true;
  }

  /** Takes operations, of which some may be known already. */
  add(entries: readonly Entry[], isOwn = false): void {
    const added = entries.filter((entry) => {
      const count = this.pending.entries.length;
      if (this.#voided.has(entry.client)) return false;
      const isAdded = this.pending.add(entry, this.confirmed);
      if (this.pending.entries.length !== count + Number(isAdded)) this.#view = undefined;
      if (isAdded) this.#view?.apply(entry.client, entry.serial, entry.op);
      return isAdded;
    });
    if (added.length === 0) return;
    this.host.added(this, added, isOwn);
    this.announce();
  }

  /** Takes a state of the store, or an event that begins at the confirmed position. */
  confirm(update: State | Event): void {
    if (update.kind === 'state') this.confirmed = Replica.of(update);
    else this.confirmed.advance(update);
    this.#view = undefined;
    this.add(this.pending.settle(this.confirmed));
    const isSaved = ([client, last]: [string, number]) => last <= this.confirmed.serial(client);
    for (const own of this.#own) if (isSaved(own)) this.#own.delete(own[0]);
    this.#waiting = this.#waiting.filter(({ serials, saved }) => {
      if (![...serials].every(isSaved)) return true;
      saved.resolve();
      return false;
    });
    this.announce();
  }

  /** Drops the operations of a client. With an error, it takes no more of them. */
  drop(client: string, error?: WarlockError): Entry[] {
    const entries = this.pending.drop(client);
    this.#view = undefined;
    this.announce();
    if (!error) return entries;
    if (this.#voided.size === VOIDED_MAX) this.#voided.clear();
    this.#voided.add(client);
    if (this.#writer?.id === client) this.#writer = undefined;
    if (this.#own.delete(client)) this.#report(entries, error);
    return entries;
  }

  /** Resolves when the operations that this tab has made so far are confirmed. */
  saved(): Promise<void> {
    const failure = this.#failure ?? (this.#own.size > 0 ? this.refusal : undefined);
    this.#failure = undefined;
    if (failure) return Promise.reject(failure);
    if (this.#own.size === 0) return Promise.resolve();
    const saved = Promise.withResolvers<void>();
    this.#waiting.push({ serials: new Map(this.#own), saved });
    return saved.promise;
  }

  /** Ends the waits of `saved`. The operations stay. */
  interrupt({ code, detail, status }: WarlockError): void {
    const error = new WarlockError(code, detail, 'unknown', status);
    for (const { saved } of this.#waiting.splice(0)) saved.reject(error);
  }

  /** Tells a new listener of the losses that nobody has heard of. */
  repeatLosses(): void {
    for (const loss of this.#unheard.splice(0)) this.losses.emit(loss);
  }

  /** Calls the listeners once, after all that happens at this moment. */
  announce(): void {
    if (!this.#isAnnounced) return;
    this.#isAnnounced = false;
    queueMicrotask(() => {
      this.#isAnnounced = true;
      this.changes.emit();
    });
  }

  /** A restored cluster may have forgotten serial numbers, which must not be used again. */
  #usableWriter() {
    const writer = this.#writer;
    if (!writer || Date.now() >= writer.usableUntil) return undefined;
    const isKnown = this.#own.has(writer.id) || this.confirmed.serial(writer.id) === writer.made;
    return isKnown ? writer : undefined;
  }

  #report(entries: Entry[], { code, detail, status }: WarlockError): void {
    const error = new WarlockError(code, detail, 'unknown', status);
    const operations = entries.map(({ op }) => {
      if ('increment' in op) return { increment: Number(op.increment) };
      return 'add' in op ? { add: op.add } : { remove: op.remove };
    });
    this.dropped.add(operations.map(describe), error);
    if (this.#waiting.length === 0) this.#failure = error;
    this.interrupt(error);
    this.#unheard.push({ object: this.name, operations, error });
    if (this.losses.size > 0) this.repeatLosses();
    else
      console.warn(`warlock: ${entries.length} changes of ${this.name} were not saved: ${detail}`);
  }
}

/** An operation in words, for a user who is told that it was dropped. */
function describe(op: Operation | Unconfirmed['operations'][0]): string {
  if ('add' in op) return `add ${quote(op.add)}`;
  if ('remove' in op) return `remove ${quote(op.remove)}`;
  const amount = Number(op.increment);
  return amount < 0 ? `decrement by ${-amount}` : `increment by ${amount}`;
}
