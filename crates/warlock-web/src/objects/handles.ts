/** Shared objects as a page uses them. */

import { closedError, type WarlockError } from '../client/error.js';
import { statusOf, watchStatus, type SaveStatus, type StatusSource } from '../status.js';
import { isText } from '../util.js';
import { MEMBER_BYTES_MAX, type Operation } from './protocol.js';
import type { Shared, Unconfirmed } from './shared.js';

/** @internal What a handle has of the connection. */
export interface Hold {
  shared: Shared;
  /** The error if the key holds the other type of object. */
  mismatch(): WarlockError | undefined;
  /** What keeps the store from serving the object or from saving its changes, for now. */
  obstacle(): WarlockError | undefined;
  isSynced(): boolean;
  isClosed(): boolean;
  release(): void;
}

abstract class Handle implements StatusSource {
  #listeners: (() => void)[] | undefined = [];

  /** @internal */
  constructor(protected readonly hold: Hold) {}

  get name(): string {
    return this.hold.shared.name;
  }

  /** Whether the object is saved, and if not, why. */
  get status(): SaveStatus {
    const { name, unsaved, hold } = this;
    const isClosed = !this.#listeners || hold.isClosed();
    const error = isClosed ? closedError() : (this.error ?? hold.obstacle());
    const isCurrent = !isClosed && hold.isSynced();
    return statusOf({ name, isCurrent, unsaved, error, dropped: hold.shared.dropped.list });
  }

  /** Calls `listener` once soon, and then at each change. Returns a function that removes it. */
  onStatus(listener: (status: SaveStatus) => void): () => void {
    const subscribe = (changed: () => void) => this.hold.shared.changes.add(changed);
    return this.#listen(watchStatus(() => this.status, subscribe, listener));
  }

  /** Empties `status.dropped`. */
  clearDropped(): void {
    this.hold.shared.dropped.clear();
    this.hold.shared.announce();
  }

  /** Whether changes of the store reach this tab now, directly or through another tab. */
  get isOnline(): boolean {
    return this.hold.isSynced() && !this.error;
  }

  /** The number of this tab's unsaved changes. At 100,000, a further change throws. */
  get unsaved(): number {
    return this.hold.shared.unsaved;
  }

  /**
   * Why the object is not online though the cluster answers, such as `NOPERM`. While it is a
   * permanent refusal, a change throws it. With `WRONGTYPE`, the value is 0 or empty.
   */
  get error(): WarlockError | undefined {
    return this.hold.shared.refusal ?? this.hold.mismatch();
  }

  /**
   * Calls `listener` once soon, and then whenever the value, `isOnline` or `unsaved` may have
   * changed. Returns a function that removes it.
   */
  onChange(listener: (object: this) => void): () => void {
    if (typeof listener !== 'function') throw new TypeError('a listener must be a function');
    this.hold.shared.announce();
    return this.#listen(this.hold.shared.changes.add(() => listener(this)));
  }

  /**
   * Calls `listener` with changes that were given up, also those from before this call. If the
   * store refuses one change for good, all unsaved changes of this tab leave the value, and the
   * next `saved()` fails. Returns a function that removes the listener.
   */
  onUnconfirmed(listener: (loss: Unconfirmed) => void): () => void {
    queueMicrotask(() => this.hold.shared.repeatLosses());
    return this.#listen(this.hold.shared.losses.add(listener));
  }

  /**
   * Resolves when all changes made so far are on the disks of a majority. It waits while offline.
   * If the login is refused it fails, but the changes are kept for the next login.
   */
  saved(): Promise<void> {
    const isStuck = this.hold.isClosed() && this.unsaved > 0;
    return isStuck ? Promise.reject(closedError()) : this.hold.shared.saved();
  }

  /** Stops following the object. Unsaved changes are still sent. */
  close(): void {
    if (!this.#listeners) return;
    this.#listeners.forEach((remove) => remove());
    this.#listeners = undefined;
    this.hold.release();
  }

  protected make(op: Operation): void {
    if (!this.#listeners || this.hold.isClosed()) throw closedError();
    if (this.error?.isPermanent) throw this.error;
    this.hold.shared.make(op);
  }

  #listen(remove: () => void): () => void {
    this.#listeners?.push(remove);
    return remove;
  }
}

/**
 * A set of strings. If one tab adds a member while another removes it, the member stays.
 *
 * A member has at most 64 KiB of UTF-8, and a page does not see members that are not UTF-8. Once
 * the members and their tags have 8 MiB, pages can only remove. `DUMP` and an export have the
 * members without their tags.
 */
export class SharedSet extends Handle implements Iterable<string> {
  get size(): number {
    return this.hold.shared.view.size;
  }

  has(member: string): boolean {
    return this.hold.shared.view.has(member);
  }

  /** The members in sorted order, which is the same in every tab. */
  values(): string[] {
    return this.hold.shared.view.members().sort();
  }

  [Symbol.iterator](): Iterator<string> {
    return this.values().values();
  }

  /** Adds a member at once, and saves it in the background. */
  add(member: string): this {
    this.make({ add: checked(member), seen: this.#seen(member) });
    return this;
  }

  /** Returns whether the member was there. */
  remove(member: string): boolean {
    if (!this.has(checked(member))) return false;
    this.make({ remove: member, seen: this.#seen(member) });
    return true;
  }

  /** An alias of `remove`, with the name that `Set` uses. */
  delete(member: string): boolean {
    return this.remove(member);
  }

  #seen(member: string) {
    return { ...this.hold.shared.view.tags(member) };
  }
}

/** An integer that every tab may count up or down. */
export class SharedCounter extends Handle {
  /** The value as a number. Reading it throws rather than round a value beyond 2^53. */
  get value(): number {
    const value = Number(this.bigValue);
    if (Number.isSafeInteger(value)) return value;
    throw new RangeError(`${this.name} is too large for a number: use bigValue`);
  }

  /** The exact value, also beyond 2^53. */
  get bigValue(): bigint {
    return this.hold.shared.view.counter ?? 0n;
  }

  /** Adds a whole number at once, and saves it in the background. */
  increment(amount = 1): this {
    if (!Number.isSafeInteger(amount)) throw new TypeError('a counter counts in whole numbers');
    this.make({ increment: amount });
    return this;
  }

  /** Subtracts a whole number. The counter can become negative. */
  decrement(amount = 1): this {
    return this.increment(typeof amount === 'number' ? -amount : amount);
  }
}

function checked(member: string): string {
  if (isText(member, MEMBER_BYTES_MAX)) return member;
  throw new TypeError(`a member is a well-formed string of at most ${MEMBER_BYTES_MAX} bytes`);
}
