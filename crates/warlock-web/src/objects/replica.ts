/**
 * The merge rules. They are those of the store, in `features/objects.rs` of `warlock-store`.
 *
 * Every add gives its member a tag. An operation removes only the tags that its client has seen, so
 * a concurrent add survives it. Operations of different clients may therefore come in any order.
 */

import { STORE, type Event, type Operation, type Serials, type State } from './protocol.js';

const MEMBER_TAGS_MAX = 256;

const NONE: Serials = Object.freeze({});

export class Replica {
  /** Names the state of the store that this is. */
  position: string | undefined;
  /** Null unless the key holds a counter. */
  counter: bigint | null;
  /** No value is changed in place. An empty one hides that of the base. */
  readonly #tags = new Map<string, Serials>();
  /** Adds that were removed before they arrived, by member. */
  readonly #removals = new Map<string, Serials>();
  readonly #serials = new Map<string, number>();
  #size: number;

  /** With a base, it holds only what differs from that, and is void once that changes. */
  constructor(private readonly base?: Replica) {
    this.counter = base?.counter ?? null;
    this.#size = base?.size ?? 0;
  }

  static of({ position, value, tags, serials, removals }: State): Replica {
    const replica = new Replica();
    replica.position = position;
    if (Array.isArray(value)) {
      value.forEach((it, place) => typeof it === 'string' && replica.#retag(it, tags[place]!));
    } else if (value !== null) {
      replica.counter = BigInt(value);
    }
    for (const [client, serial] of Object.entries(serials)) replica.#serials.set(client, serial);
    for (const [member, client, serial] of removals) {
      if (typeof member !== 'string') continue;
      replica.#removals.set(member, { ...replica.#removed(member), [client]: serial });
    }
    return replica;
  }

  get size(): number {
    return this.#size;
  }

  tags(member: string): Serials {
    return this.#tags.get(member) ?? this.base?.tags(member) ?? NONE;
  }

  has(member: string): boolean {
    return this.tags(member) !== NONE;
  }

  members(): string[] {
    const names = new Set([...(this.base?.members() ?? []), ...this.#tags.keys()]);
    return [...names].filter((member) => this.has(member));
  }

  /** The serial number of the last operation of a client that this has. */
  serial(client: string): number {
    return this.#serials.get(client) ?? this.base?.serial(client) ?? 0;
  }

  /** Applies the next operation of a client. */
  apply(client: string, serial: number, op: Operation): void {
    if (client !== STORE) this.#serials.set(client, serial);
    if ('increment' in op) {
      this.counter = (this.counter ?? 0n) + BigInt(op.increment);
      return;
    }
    const member = 'add' in op ? op.add : op.remove;
    if (typeof member !== 'string') return;
    const [tags, removed] = [{ ...this.tags(member) }, { ...this.#removed(member) }];
    for (const [other, seen] of Object.entries(op.seen)) {
      if ((tags[other] ?? Infinity) <= seen) delete tags[other];
      if (other !== client && other !== STORE && seen > this.serial(other)) {
        removed[other] = Math.max(removed[other] ?? 0, seen);
      }
    }
    const removedThrough = removed[client] ?? 0;
    if (removedThrough <= serial) delete removed[client];
    if ('add' in op && serial > removedThrough) {
      delete tags[client];
      const others = Object.keys(tags);
      if (others.length === MEMBER_TAGS_MAX) delete tags[STORE in tags ? STORE : others.sort()[0]!];
      tags[client] = serial;
    }
    this.#retag(member, tags);
    this.#put(this.#removals, member, removed);
  }

  /** Goes to the position of an event that begins at this one. */
  advance({ position, client, ops, value }: Event): void {
    for (const op of ops) this.apply(client, op.serial, op);
    this.counter = value === undefined ? null : BigInt(value);
    this.position = position;
  }

  /** Only for a replica that has a position. */
  toState(object: string): State {
    const removals = [...this.#removals].flatMap(([member, all]) =>
      Object.entries(all).map(([client, serial]): State['removals'][0] => [member, client, serial]),
    );
    return {
      kind: 'state',
      object,
      position: this.position!,
      value: this.counter?.toString() ?? (this.size > 0 ? [...this.#tags.keys()] : null),
      tags: [...this.#tags.values()],
      serials: Object.fromEntries(this.#serials),
      removals,
    };
  }

  #removed(member: string): Serials {
    return this.#removals.get(member) ?? (this.base ? this.base.#removed(member) : NONE);
  }

  #retag(member: string, tags: Serials): void {
    this.#size -= Number(this.has(member));
    this.#put(this.#tags, member, tags);
    this.#size += Number(this.has(member));
  }

  #put(all: Map<string, Serials>, member: string, serials: Serials): void {
    if (Object.keys(serials).length > 0) all.set(member, serials);
    else if (this.base) all.set(member, NONE);
    else all.delete(member);
  }
}
