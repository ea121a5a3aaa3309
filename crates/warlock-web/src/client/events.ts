/** The events of a client's requests for locks, over one WebSocket while any waits. */

import { onAbort, randomId } from '../util.js';
import type { Http } from './http.js';
import { Socket } from './socket.js';

const PING_MS = 1000;

/** How long the socket outlasts the last waiter, so that a series of waits shares one. */
const LINGER_MS = 500;

/** After a refusal, by an old node or for a missing right, waiters look for so long instead. */
const REFUSED_MS = 60_000;

/** Is told the token of a grant. Without one, its request has ended or events may be missing. */
type Listener = (granted?: number) => void;

export class LockEvents {
  /** The channel for `NOTIFY`, while its messages arrive. */
  channel: string | undefined;
  /** By owner. */
  readonly #waiters = new Map<string, Listener>();
  #socket: Socket<{ type: string; text?: string }> | undefined;
  #linger: ReturnType<typeof setTimeout> | undefined;
  #refusedAt = -Infinity;

  constructor(
    private readonly http: Http,
    private readonly prefix: () => string,
  ) {
    onAbort([http.closing.signal], () => this.#close());
  }

  /** Returns a function that removes the listener. */
  listen(owner: string, listener: Listener): () => void {
    clearTimeout(this.#linger);
    this.#waiters.set(owner, listener);
    return () => {
      this.#waiters.delete(owner);
      if (this.#waiters.size === 0 && this.#socket) {
        this.#linger = setTimeout(() => this.#close(), LINGER_MS);
      }
    };
  }

  /** Opens the socket, which a lock that is free does not need. */
  open(): void {
    if (this.#socket || performance.now() < this.#refusedAt + REFUSED_MS) return;
    const topic = `${this.prefix()}__session__:${randomId()}${randomId()}`;
    this.#socket = new Socket(this.http, {
      path: () => '/v1/signal',
      ping: { type: 'ping' },
      pingMs: PING_MS,
      opened: () => this.#socket?.send({ type: 'listen', topic }),
      received: ({ type, text }) => {
        if (type === 'listening') this.#switch(topic);
        const [event, token, owner = ''] = text?.split(' ') ?? [];
        const granted = event === 'granted' ? Number(token) : undefined;
        if (type === 'message') this.#waiters.get(owner)?.(granted);
      },
      // An error without a status is a runtime that has no WebSocket.
      lost: (error) => ((error.isPermanent ?? true) ? this.refuse() : this.#switch(undefined)),
    });
  }

  refuse(): void {
    this.#refusedAt = performance.now();
    this.#close();
  }

  #switch(channel: string | undefined): void {
    if (channel === this.channel) return;
    this.channel = channel;
    this.#waiters.forEach((tell) => tell());
  }

  #close(): void {
    clearTimeout(this.#linger);
    this.#socket?.close();
    this.#socket = undefined;
    this.#switch(undefined);
  }
}
