/** Links this tab to the others that name the same topic. The gateway only introduces them. */

import type { WarlockError } from '../client/error.js';
import type { Http } from '../client/http/http.js';
import { Socket } from '../client/http/socket.js';
import { isRecord, randomId } from '../util.js';
import { Link, type LinkEvents, type Signal } from './link.js';

/** Every tab sends its changes over each of its links, so their number stays small. */
const LINKS_MAX = 15;

/** How often a tab announces itself, in case a signal was lost. */
const ANNOUNCE_MS = 15_000;

/** The pause before a link that has ended is made again. */
const RELINK_MS = 500;

/** Either announces a tab with the tabs that it has links to, or carries a signal for one link. */
interface Message extends Signal {
  from: string;
  to?: string;
  linked?: string[];
  /** Tells the signals of a link from those of the one before it. */
  link?: string;
}

/** Makes what handles the messages of a link that has opened. */
export type Accept = (id: string, link: Link) => Pick<LinkEvents, 'received' | 'closed'>;

export class Mesh {
  /** An older tab has a lower id. */
  readonly id = `${Date.now().toString(16).padStart(12, '0')}${randomId()}`;
  readonly #links = new Map<string, { name: string; link: Link }>();
  readonly #socket: Socket<{ data?: unknown }>;
  readonly #timer = setInterval(() => this.#announce(), ANNOUNCE_MS);

  constructor(
    http: Http,
    private readonly topic: string,
    private readonly configuration: RTCConfiguration,
    private readonly accept: Accept,
  ) {
    this.#socket = new Socket(http, {
      path: () => '/v1/signal',
      ping: { type: 'ping' },
      pingMs: 5000,
      opened: () => {
        this.#socket.send({ type: 'subscribe', topics: [topic] });
        this.#announce();
      },
      received: ({ data }) => isMessage(data) && this.#hear(data),
      lost: (error: WarlockError) => {
        if (error.code !== 'NOPERM') return;
        console.warn(`warlock: this tab cannot join the group ${topic}: ${error.detail}`);
        this.#socket.close();
      },
    });
  }

  close(): void {
    clearInterval(this.#timer);
    this.#socket.close();
    this.#links.forEach(({ link }) => link.close());
  }

  #hear(message: Message): void {
    const { from, to, linked, link: name } = message;
    if (from === this.id || (to !== undefined && to !== this.id)) return;
    const known = this.#links.get(from);
    const hasRoom = known !== undefined || this.#links.size < LINKS_MAX;
    if (name === undefined) {
      const isBroken = known?.link.isOpen === true && linked?.includes(this.id) === false;
      if (!hasRoom || (known && !isBroken) || (linked?.length ?? 0) >= LINKS_MAX) return;
      // The older tab makes the offer.
      if (this.id < from) this.#open(from, randomId(), true);
      else this.#announce(from);
    } else if (known?.name === name) {
      void known.link.hear(message);
    } else if (message.description?.type === 'offer' && from < this.id && hasRoom) {
      void this.#open(from, name, false).hear(message);
    }
  }

  #open(id: string, name: string, isOffering: boolean): Link {
    this.#links.get(id)?.link.close();
    let handler: ReturnType<Accept> | undefined;
    // A message may come before the event that says that the channel is open.
    const opened = () => (handler ??= this.accept(id, link));
    const link: Link = new Link(this.configuration, isOffering, {
      signal: (signal) => this.#publish({ from: this.id, to: id, link: name, ...signal }),
      opened,
      received: (message) => opened().received(message),
      closed: () => {
        handler?.closed();
        if (this.#links.get(id)?.link !== link) return;
        this.#links.delete(id);
        if (handler) setTimeout(() => this.#announce(id), RELINK_MS);
      },
    });
    this.#links.set(id, { name, link });
    return link;
  }

  #announce(to?: string): void {
    this.#publish({ from: this.id, to, linked: [...this.#links.keys()] });
  }

  #publish(data: Message): void {
    this.#socket.send({ type: 'publish', topic: this.topic, data });
  }
}

function isMessage(data: unknown): data is Message {
  if (!isRecord(data) || typeof data['from'] !== 'string' || data['from'].length > 64) return false;
  return data['linked'] === undefined || Array.isArray(data['linked']);
}
