/** The connection of a tab to `/v1/objects`. */

import { WarlockError } from '../client/error.js';
import type { Http } from '../client/http/http.js';
import { Socket } from '../client/http/socket.js';
import { firstBatch, type FromStore, type Update, type Welcome } from './protocol.js';
import type { Shared } from './shared.js';
import type { Upstream } from './source.js';

/** The pause before operations are sent again to a cluster that was full. */
const RETRY_MS = 1000;

export interface StoreEvents {
  /** `isOnline` or `error` has changed. */
  changed(): void;
  update(update: Update): void;
  /** The store has executed operations of a client, or has put them off with an error. */
  answered(object: string, client: string, error?: WarlockError): void;
  /** The object may have further operations to submit. */
  ready(object: string): void;
  /** The store will never execute the remaining operations of a client. */
  refused(object: string, client: string, error: WarlockError): void;
}

/** How far the operations of one client on one object have come on this connection. */
interface Progress {
  through: number;
  isSending: boolean;
}

export class Store implements Upstream {
  /** The last greeting of a gateway, and by how much the cluster's date was ahead then. */
  welcome: (Welcome & { aheadMs: number }) | undefined;
  isOnline = false;
  /** Why there is no connection. It is undefined during the first attempt. */
  error: WarlockError | undefined;
  readonly #socket: Socket<FromStore>;
  readonly #progress = new Map<string, Map<string, Progress>>();

  constructor(
    http: Http,
    private readonly events: StoreEvents,
  ) {
    this.#socket = new Socket(http, {
      path: () => '/v1/objects',
      ping: { kind: 'ping' },
      pingMs: 1000,
      received: (message) => this.#take(message),
      lost: (error) => this.#lose(error),
      stalled: (error) => this.#lose(error),
    });
  }

  follow(object: string, since: string | undefined): void {
    this.#socket.send({ kind: 'hello', since: { [object]: since ?? null } });
  }

  leave(object: string): void {
    this.#progress.delete(object);
    this.#socket.send({ kind: 'leave', object });
  }

  /** Sends the next operations of each client of this tab's user, one message at a time. */
  submit({ name: object, pending, confirmed }: Shared): void {
    const all = this.#progress.get(object) ?? new Map<string, Progress>();
    this.#progress.set(object, all);
    all.forEach((it, client) => it.isSending || pending.last.has(client) || all.delete(client));
    for (const [client, last] of pending.last) {
      const progress = all.get(client) ?? { through: 0, isSending: false };
      const through = Math.max(progress.through, confirmed.serial(client));
      if (!last.isTrusted || progress.isSending || last.serial <= through) continue;
      all.set(client, { through, isSending: true });
      const unsent = pending.entries.filter((it) => it.client === client && it.serial > through);
      // The gateway takes one type at a time. The store then refuses the one that does not fit.
      const typeOf = (place: number) => ('increment' in unsent[place]!.op ? 'counter' : 'set');
      const batch = firstBatch(unsent);
      const end = batch.findIndex((_, place) => typeOf(place) !== typeOf(0));
      const list = batch.slice(0, end < 0 ? undefined : end).map(({ op }) => op);
      const from = batch[0]!.serial;
      this.#socket.send({ kind: 'ops', object, client, type: typeOf(0), from, list });
    }
  }

  #take(message: FromStore): void {
    if (message.kind === 'welcome') {
      this.welcome = { ...message, aheadMs: message.date - Date.now() };
      [this.isOnline, this.error] = [true, undefined];
      this.events.changed();
    } else if (message.kind === 'ack') {
      this.events.answered(message.object, message.client);
      this.#resume(message.object, message.client, message.through);
    } else if (message.kind === 'expected') {
      this.events.refused(message.object, message.client, forgotten());
    } else if (message.kind === 'refused' && message.client !== null) {
      const [object, client, error] = [message.object, message.client, WarlockError.of(message)];
      if (error.isPermanent) return this.events.refused(object, client, error);
      this.events.answered(object, client, error);
      setTimeout(() => this.#resume(object, client, 0), RETRY_MS);
    } else if (message.kind !== 'pong') {
      this.events.update(message);
    }
  }

  #lose(error: WarlockError): void {
    // After a gap in the serial numbers, the next connection is of use again.
    [this.isOnline, this.error] = [false, error.code === 'SERIAL' ? undefined : error];
    this.#progress.clear();
    this.events.changed();
  }

  #resume(object: string, client: string, through: number): void {
    this.#progress.get(object)?.set(client, { through, isSending: false });
    this.events.ready(object);
  }
}

/** The error for operations whose predecessors the store does not have. */
export function forgotten(): WarlockError {
  const detail = 'the cluster lacks the earlier changes: they are too old, or it was restored';
  return new WarlockError('EXPIRED', detail, 'unknown', 409);
}
