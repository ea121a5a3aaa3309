/** The messages by which the tabs of a room find each other. The gateway sees only their sizes. */

import type { WarlockError } from '../client/error.js';
import type { Http } from '../client/http/http.js';
import { Socket } from '../client/http/socket.js';
import type { Signal } from '../mesh/link.js';
import { isRecord, utf8 } from '../util.js';
import type { Cipher } from './invitation.js';

/** A tab without a master knocks. The master then offers a link, and other voters say `here`. */
export type Message = { kind: 'knock' | 'here' } | ({ kind: 'signal'; link: string } & Signal);

export interface SignalEvents {
  opened(): void;
  received(from: string, message: Message): void;
  left(from: string, farewell: Uint8Array<ArrayBuffer>): void;
  refused(error: WarlockError): void;
}

export class Signals {
  readonly #socket: Socket<{ topic?: unknown; data?: unknown }>;
  /** Keep the messages in order while they are encrypted and decrypted. */
  #outgoing: Promise<unknown> = Promise.resolve();
  #incoming: Promise<unknown> = Promise.resolve();

  constructor(
    http: Http,
    private readonly channel: string,
    private readonly own: string,
    private readonly cipher: Cipher,
    private readonly events: SignalEvents,
  ) {
    this.#socket = new Socket(http, {
      path: () => '/v1/signal',
      ping: { type: 'ping' },
      pingMs: 5000,
      opened: () => {
        this.#socket.send({ type: 'subscribe', topics: [channel, `${channel}:${own}`] });
        events.opened();
      },
      received: ({ topic, data }) => {
        if (typeof topic !== 'string' || typeof data !== 'string') return;
        this.#incoming = this.#incoming.then(() => this.#take(topic, data)).catch(() => undefined);
      },
      lost: (error) => error.isPermanent && events.refused(error),
    });
  }

  get isOpen(): boolean {
    return this.#socket.isOpen;
  }

  /** Without a peer, it goes to all. */
  send(to: string | undefined, message: Message): void {
    const topic = to === undefined ? this.channel : `${this.channel}:${to}`;
    const sealed = this.cipher.seal(topic, utf8(JSON.stringify({ ...message, from: this.own })));
    this.#outgoing = this.#outgoing.then(async () => {
      this.#socket.send({ type: 'publish', topic, data: (await sealed).toBase64() });
    });
  }

  /**
   * Encrypts the last packet of this tab, and returns a function that sends it to all at once.
   * WebRTC ends with the page, but the browser's network process delivers what a WebSocket took.
   */
  async prepareFarewell(packet: Uint8Array): Promise<() => void> {
    const plain = utf8(JSON.stringify({ farewell: packet.toBase64(), from: this.own }));
    const data = (await this.cipher.seal(this.channel, plain)).toBase64();
    return () => this.#socket.send({ type: 'publish', topic: this.channel, data });
  }

  async #take(topic: string, data: string): Promise<void> {
    const plain = await this.cipher.open(topic, Uint8Array.fromBase64(data));
    const message: unknown = plain && JSON.parse(new TextDecoder().decode(plain));
    const { from, farewell } = isRecord(message) ? message : {};
    if (typeof from !== 'string' || !/^[0-9a-f]{16}$/.test(from) || from === this.own) return;
    if (typeof farewell === 'string') this.events.left(from, Uint8Array.fromBase64(farewell));
    else this.events.received(from, message as Message);
  }
}
