/** The operations on one object that the store has not confirmed, in the order of their arrival. */

import type { Entry } from './protocol.js';
import type { Replica } from './replica.js';

/** Operations of the tab's user, and again those of other users. */
export const PENDING_MAX = 100_000;

export class Pending {
  #entries: Entry[] = [];
  /** Those that wait for an earlier one of their client. */
  #held: Entry[] = [];
  /** The last entry of each client. */
  readonly #last = new Map<string, Entry>();
  #trusted = 0;

  /** Tabs pass entries on in this order, which is therefore causal. */
  get entries(): readonly Entry[] {
    return this.#entries;
  }

  get held(): readonly Entry[] {
    return this.#held;
  }

  /** The number of entries that this tab may submit. */
  get trusted(): number {
    return this.#trusted;
  }

  /** The clients that have entries, each with its last one. */
  get last(): ReadonlyMap<string, Entry> {
    return this.#last;
  }

  /** Returns whether the entry is new and next. Its caller must then show it. */
  add(entry: Entry, confirmed: Replica): boolean {
    const { client, serial, isTrusted } = entry;
    const last = this.#last.get(client);
    // The copy of another user may be forged.
    if (last && last.isTrusted !== isTrusted) {
      if (!isTrusted) return false;
      this.drop(client);
    }
    const next = (this.#last.get(client)?.serial ?? confirmed.serial(client)) + 1;
    const untrusted = this.#entries.length - this.#trusted;
    if (serial < next || (!isTrusted && untrusted >= PENDING_MAX)) return false;
    if (serial > next) {
      if (isTrusted || this.#held.length < PENDING_MAX) this.#held.push(entry);
      return false;
    }
    this.#entries.push(entry);
    this.#last.set(client, entry);
    this.#trusted += Number(isTrusted);
    return true;
  }

  /** Removes what is confirmed. Returns the held entries, to be added again. */
  settle(confirmed: Replica): Entry[] {
    this.#keep((entry) => entry.serial > confirmed.serial(entry.client));
    return this.#held.splice(0).sort((a, b) => a.serial - b.serial);
  }

  /** Removes and returns the entries of a client. */
  drop(client: string): Entry[] {
    const all = [...this.#entries, ...this.#held].filter((entry) => entry.client === client);
    this.#held = this.#held.filter((entry) => entry.client !== client);
    this.#keep((entry) => entry.client !== client);
    return all;
  }

  #keep(isKept: (entry: Entry) => boolean): void {
    this.#entries = this.#entries.filter(isKept);
    this.#last.forEach((entry, client) => isKept(entry) || this.#last.delete(client));
    this.#trusted = this.#entries.reduce((count, entry) => count + Number(entry.isTrusted), 0);
  }
}
