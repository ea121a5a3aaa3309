/** Follows a feed over server-sent events, from one node to the next. */

import { onAbort, pause, type Signal } from '../util.js';
import { refusal, unreachable, type Http } from './http.js';
import { fromBase64 } from './words.js';

/** The gateway sends a sign of life every 10 seconds. */
const SILENCE_MAX_MS = 15_000;

const RECONNECT_PAUSE_MS = 50;

export interface FeedOptions {
  /** The position to start after, or `'0'` for the oldest change. The default is now. */
  after?: string;
  /** Only these events, such as `set` and `del`. A `reset` always comes. */
  events?: string[];
  /** Ends the iteration. */
  signal?: AbortSignal;
}

export interface Change {
  /** The name of the keyspace notification. After `reset`, read the keys again. */
  event: string;
  key: string | Uint8Array;
  /** The new value of a string, if the feed has `VALUES`. */
  value?: string | Uint8Array;
  /** Pass it as the option `after` to resume behind this change. */
  position: string;
}

interface Data {
  event: string;
  key?: string;
  key_base64?: string;
  value?: string;
  value_base64?: string;
}

interface Connection {
  url: string;
  address: string | undefined;
  reader: ReadableStreamDefaultReader<string>;
  ending: AbortController;
}

/** The changes of a feed, each once and in order, for `for await`. */
export class Feed implements AsyncIterable<Change> {
  readonly #ending = new AbortController();
  readonly #changes: Change[] = [];
  #connection: Connection | undefined;
  #position: string | undefined;
  #text = '';

  private constructor(
    private readonly http: Http,
    private readonly name: string,
    private readonly options: FeedOptions,
  ) {
    this.#position = options.after;
    const undo = onAbort([options.signal, http.closing.signal], () => this.close());
    this.#ending.signal.addEventListener('abort', undo);
  }

  /** @internal Resolves when the feed has a position, so that no later change is missed. */
  static async open(http: Http, name: string, options: FeedOptions): Promise<Feed> {
    const feed = new Feed(http, name, options);
    try {
      do {
        feed.#connection ??= await feed.#connect(http.timeoutMs);
        if (feed.#position === undefined) await feed.#read(feed.#connection);
      } while (feed.#position === undefined);
    } catch (error) {
      feed.close();
      throw error;
    }
    return feed;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Change> {
    const { signal } = this.#ending;
    try {
      while (!signal.aborted) {
        const change = this.#changes.shift();
        if (change) yield change;
        else await this.#read((this.#connection ??= await this.#connect(Infinity)));
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      this.close();
    }
  }

  /** Ends the iteration, and frees its connection. */
  close(): void {
    this.#ending.abort();
    this.#connection?.ending.abort();
  }

  #connect(timeoutMs: number): Promise<Connection> {
    const query = new URLSearchParams();
    if (this.#position !== undefined) query.set('after', this.#position);
    if (this.options.events) query.set('events', String(this.options.events));
    const path = `/v1/feeds/${encodeURIComponent(this.name)}?${query}`;
    let isWon = false;
    const attempt = async (url: string, over: Signal, address?: string) => {
      const ending = new AbortController();
      const undo = onAbort([over], () => ending.abort());
      const fail = (error: unknown) => Promise.reject(unreachable(url, error));
      const request = { signal: ending.signal };
      const response = await this.http.fetch(url + path, request, address).catch(fail);
      if (!response.ok) throw refusal(url, response.status, await response.text().catch(fail));
      // The end of the race must abort all responses but this one.
      if (!isWon) undo();
      isWon = true;
      return {
        url,
        address,
        reader: response.body!.pipeThrough(new TextDecoderStream()).getReader(),
        ending,
      };
    };
    this.#text = '';
    const { hedgeMs, nodes } = this.http;
    return nodes.race(attempt, { hedgeMs, timeoutMs, signal: this.#ending.signal });
  }

  /** Takes what has arrived, or drops a connection that has ended or is silent. */
  async #read({ url, address, reader, ending }: Connection): Promise<void> {
    const timer = setTimeout(() => ending.abort(), SILENCE_MAX_MS);
    const { value } = await reader.read().catch(() => ({ value: undefined }));
    clearTimeout(timer);
    if (value === undefined) {
      this.#connection = undefined;
      this.http.nodes.demote(url, address);
      return pause(RECONNECT_PAUSE_MS, this.#ending.signal);
    }
    const messages = (this.#text + value).split('\n\n');
    this.#text = messages.pop() ?? '';
    for (const lines of messages.map((message) => message.split('\n'))) {
      const field = (name: string) => lines.find((it) => it.startsWith(name))?.slice(name.length);
      const [position, data] = [field('id: '), field('data: ')];
      this.#position = position ?? this.#position;
      if (position && data) this.#changes.push(change(position, JSON.parse(data) as Data));
    }
  }
}

function change(position: string, data: Data): Change {
  const key = data.key ?? fromBase64(data.key_base64 ?? '');
  const value = data.value_base64 === undefined ? data.value : fromBase64(data.value_base64);
  return { event: data.event, key, ...(value === undefined ? {} : { value }), position };
}
