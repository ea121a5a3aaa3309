/** A set for items that come and go all the time. */

export interface Member {
  /** The position in the roster, or -1. */
  index: number;
}

/**
 * Unlike a `Set`, a roster allocates nothing when it grows and shrinks, and so leaves no old table
 * behind that keeps its items from being collected. An item is in at most one roster.
 */
export class Roster<T extends Member> {
  /** In no order. */
  readonly items: T[] = [];

  add(item: T): void {
    item.index = this.items.push(item) - 1;
  }

  /** Returns whether the item was there. */
  delete(item: T): boolean {
    if (item.index < 0) return false;
    const last = this.items.pop()!;
    if (last !== item) this.items[(last.index = item.index)] = last;
    item.index = -1;
    return true;
  }
}
