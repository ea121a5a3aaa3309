/// <reference lib="es2024.promise" preserve="true" />
/** The link to the voter that a `warlockd` runs for the room. */

import { WarlockError } from '../client/error.js';
import type { Http } from '../client/http/http.js';
import { concat } from '../util.js';
import type { LinkEvents } from './links.js';

const RETRY_MS = 500;

/** Bytes that may wait for a server that does not read. */
const BUFFERED_MAX = 16 * 1024 * 1024;

export class ServerLink {
  /** Settles with the first attempt. */
  readonly first = Promise.withResolvers<void>();
  /** The id of the voter, while there is a link. */
  peer: string | undefined;
  #socket: WebSocket | undefined;
  #retryAt = 0;

  constructor(
    private readonly http: Http,
    private readonly url: string,
    private readonly greeting: Uint8Array<ArrayBuffer>,
    private readonly events: LinkEvents,
  ) {
    this.first.promise.catch(() => undefined);
  }

  static greeting(key: Uint8Array, own: string): Uint8Array<ArrayBuffer> {
    const id = new DataView(new ArrayBuffer(8));
    id.setBigUint64(0, BigInt(`0x${own}`), true);
    return concat([key, new Uint8Array(id.buffer)]);
  }

  send(packet: Uint8Array<ArrayBuffer>): void {
    if (this.peer !== undefined) this.#socket?.send(packet);
    if ((this.#socket?.bufferedAmount ?? 0) > BUFFERED_MAX) this.drop();
  }

  /** Connects, unless it is connected or has just tried. */
  review(): void {
    if (this.#socket || performance.now() < this.#retryAt) return;
    const socket = (this.#socket = new WebSocket(this.url, this.http.protocols));
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => socket.send(this.greeting);
    socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
      if (this.peer !== undefined) return this.events.received(this.peer, new Uint8Array(data));
      this.peer = new DataView(data).getBigUint64(0, true).toString(16).padStart(16, '0');
      this.events.opened(this.peer);
      this.first.resolve();
    };
    socket.onclose = ({ reason }) => {
      const [, code = 'unreachable', detail = `cannot open ${this.url}`] =
        /^(\S+): (.*)/.exec(reason) ?? [];
      this.first.reject(new WarlockError(code, detail));
      this.drop();
    };
  }

  drop(): void {
    const [socket, peer] = [this.#socket, this.peer];
    [this.#socket, this.peer, this.#retryAt] = [undefined, undefined, performance.now() + RETRY_MS];
    if (socket) socket.onmessage = socket.onclose = null;
    socket?.close();
    if (peer !== undefined) this.events.closed(peer);
  }
}
