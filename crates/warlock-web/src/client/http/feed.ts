/** Reads a feed as server-sent events. */

import { Ending, onAbort, pause, type Signal } from '../../util.js';
import type { Change, FeedOptions, FeedSource } from '../feed.js';
import type { Endpoint } from '../nodes.js';
import type { EventReader } from './events.js';
import type { Http } from './http.js';

const RECONNECT_PAUSE_MS = 50;

interface Data {
  event: string;
  key?: string;
  key_base64?: string;
  value?: string;
  value_base64?: string;
}

interface Connection {
  endpoint: Endpoint;
  reader: EventReader;
  closing: Ending;
}

export class HttpFeed implements FeedSource {
  #connection: Connection | undefined;
  #position: string | undefined;
  /** The changes that have arrived with the first position. */
  #early: Change[] = [];

  constructor(
    private readonly http: Http,
    private readonly name: string,
    private readonly options: FeedOptions,
    private readonly signal: Signal,
  ) {
    this.#position = options.after;
    onAbort([signal], () => this.#connection?.closing.abort());
  }

  async start(): Promise<void> {
    do {
      this.#connection ??= await this.#connect(this.http.timeoutMs);
      if (this.#position === undefined) this.#early = await this.#receive(this.#connection);
    } while (this.#position === undefined);
  }

  async read(): Promise<Change[]> {
    if (this.#early.length > 0) return this.#early.splice(0);
    return this.#receive((this.#connection ??= await this.#connect(Infinity)));
  }

  #connect(timeoutMs: number): Promise<Connection> {
    const query = new URLSearchParams();
    if (this.#position !== undefined) query.set('after', this.#position);
    if (this.options.events) query.set('events', String(this.options.events));
    const path = `/v1/feeds/${encodeURIComponent(this.name)}?${query}`;
    let isWon = false;
    const attempt = async (endpoint: Endpoint, over: Signal) => {
      const closing = new Ending();
      const undo = onAbort([over], () => closing.abort());
      const reader = await this.http.listen(endpoint, path, closing);
      // The end of the race must abort all responses but this one.
      if (!isWon) undo();
      isWon = true;
      return { endpoint, reader, closing };
    };
    const { hedgeMs, nodes } = this.http;
    return nodes.race(attempt, { hedgeMs, timeoutMs, signal: this.signal });
  }

  /** Takes what has arrived, or drops a connection that has ended or is silent. */
  async #receive({ endpoint, reader, closing }: Connection): Promise<Change[]> {
    const events = await reader.read();
    if (!events) {
      closing.abort();
      this.#connection = undefined;
      this.http.nodes.demote(endpoint);
      await pause(RECONNECT_PAUSE_MS, this.signal);
    }
    return (events ?? []).flatMap(({ id, data }) => {
      this.#position = id ?? this.#position;
      return id && data ? [change(id, JSON.parse(data) as Data)] : [];
    });
  }
}

function change(position: string, data: Data): Change {
  const key = data.key ?? Uint8Array.fromBase64(data.key_base64 ?? '');
  const value =
    data.value_base64 === undefined ? data.value : Uint8Array.fromBase64(data.value_base64);
  return { event: data.event, key, ...(value === undefined ? {} : { value }), position };
}
