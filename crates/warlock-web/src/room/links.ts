/** Keeps a WebRTC link to each tab that the membership calls for. */

import { Link, type Signal } from '../mesh/link.js';
import { randomId } from '../util.js';
import type { View } from './engine.js';
import type { Message, Signals } from './signals.js';

/** The limits of the core. */
const PACKET_BYTES_MAX = 4 * 1024 * 1024;
const LINKS_MAX = 48;

/** The newer member offers a link at once. The older one does if it still has none after this. */
const WAIT_MS = 1500;

/**
 * How long a link stays that no member needs, so that its tab can join, or learn of its removal.
 */
const SPARE_MS = 10_000;

const KNOCK_MS = 1000;

export interface LinkEvents {
  opened(peer: string): void;
  received(peer: string, packet: Uint8Array<ArrayBuffer>): void;
  closed(peer: string): void;
}

interface Known {
  link: Link;
  /** Tells its signals from those of the link before it. */
  name: string;
  offeredAt: number | undefined;
  neededAt: number;
  isOpen: boolean;
}

export class Links {
  /** Whether any other tab has answered a knock. */
  hasHeard = false;
  readonly #known = new Map<string, Known>();
  /** When this tab will next offer a link to each member that has none. */
  readonly #dueAt = new Map<string, number>();
  #view: View | undefined;
  #knockAt = 0;

  constructor(
    private readonly own: string,
    private readonly configuration: RTCConfiguration,
    private readonly signals: Pick<Signals, 'isOpen' | 'send'>,
    private readonly events: LinkEvents,
  ) {}

  send(peer: string, packet: Uint8Array): void {
    const known = this.#known.get(peer);
    if (known?.isOpen) known.link.send(packet);
  }

  sendToAll(packet: Uint8Array): void {
    for (const peer of this.#known.keys()) this.send(peer, packet);
  }

  drop(peer: string): void {
    const known = this.#known.get(peer);
    this.#known.delete(peer);
    known?.link.close();
    if (known?.isOpen) this.events.closed(peer);
  }

  close(): void {
    for (const peer of this.#known.keys()) this.drop(peer);
  }

  /** Makes and ends links. It is called with each new view, and a few times a second. */
  review(view = this.#view): void {
    const [now, own] = [performance.now(), view?.members.find(({ peer }) => peer === this.own)];
    this.#view = view;
    const needed = view?.members.filter(
      (it) => it !== own && !it.isServer && (it.votes || own?.votes),
    );
    for (const { peer, id } of needed ?? []) {
      const known = this.#known.get(peer);
      const dueAt = this.#dueAt.get(peer) ?? now + (id < own!.id ? 0 : WAIT_MS);
      if (known) known.neededAt = now;
      else if (now >= dueAt) this.#offer(peer);
      this.#dueAt.set(peer, known || now >= dueAt ? now + WAIT_MS / (id < own!.id ? 6 : 1) : dueAt);
    }
    for (const peer of this.#dueAt.keys()) {
      if (!needed?.some((it) => it.peer === peer)) this.#dueAt.delete(peer);
    }
    this.#known.forEach(({ neededAt }, peer) => now - neededAt > SPARE_MS && this.drop(peer));
    if (view?.master || view?.phase === 'electing') this.#knockAt = now + KNOCK_MS / 2;
    else if (view && now >= this.#knockAt && this.signals.isOpen) {
      this.signals.send(undefined, { kind: 'knock' });
      this.#knockAt = now + KNOCK_MS;
    }
  }

  hear(from: string, message: Message): void {
    const [known, own] = [
      this.#known.get(from),
      this.#view?.members.find((it) => it.peer === this.own),
    ];
    if (message.kind === 'signal') {
      // If both ends offer at once, the lower one wins.
      const isOutbid =
        this.own < from && performance.now() - (known?.offeredAt ?? -Infinity) < 5000;
      if (known?.name === message.link) void known.link.hear(message);
      else if (message.description?.type === 'offer' && !isOutbid)
        this.#open(from, message.link, message);
      if (known?.name === message.link && message.description) known.offeredAt = undefined;
    } else if (message.kind === 'knock' && own?.votes) {
      if (own.id === this.#view?.master && !known) this.#offer(from);
      else if (!this.#view?.master) this.signals.send(from, { kind: 'here' });
    }
    this.hasHeard ||= message.kind !== 'knock';
  }

  #offer(peer: string): void {
    // An offer that cannot be sent would keep the place of a later one.
    if (this.signals.isOpen) this.#open(peer, randomId());
  }

  #open(peer: string, name: string, offer?: Signal): void {
    this.drop(peer);
    if (this.#known.size >= LINKS_MAX) return;
    const isCurrent = () => this.#known.get(peer) === known;
    // A packet may come before the event that says that the channel is open.
    const opened = () => {
      if (isCurrent() && !known.isOpen) this.events.opened(peer);
      known.isOpen = true;
    };
    const link = new Link(this.configuration, !offer, {
      signal: (signal) => this.signals.send(peer, { kind: 'signal', link: name, ...signal }),
      opened,
      received: (packet) => (opened(), isCurrent() && this.events.received(peer, packet)),
      closed: () => isCurrent() && this.drop(peer),
    });
    link.lengthMax = PACKET_BYTES_MAX;
    const now = performance.now();
    const known: Known = {
      link,
      name,
      offeredAt: offer ? undefined : now,
      neededAt: now,
      isOpen: false,
    };
    this.#known.set(peer, known);
    if (offer) void link.hear(offer);
  }
}
