/** Follows a feed, from one node to the next. */

import { Ending, onAbort } from '../util.js';
import type { Transport } from './transport.js';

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

/** How a transport reads a feed. */
export interface FeedSource {
  /** Resolves when the source has a position, so that no later change is missed. */
  start(): Promise<void>;
  /** The next changes, which may be none. */
  read(): Promise<Change[]>;
}

/** The changes of a feed, each once and in order, for `for await`. */
export class Feed implements AsyncIterable<Change> {
  readonly #ending = new Ending();
  readonly #source: FeedSource;

  private constructor(transport: Transport, name: string, options: FeedOptions) {
    this.#source = transport.openFeed(name, options, this.#ending);
    const undo = onAbort([options.signal, transport.closing.signal], () => this.close());
    onAbort([this.#ending], undo);
  }

  /** @internal */
  static async open(transport: Transport, name: string, options: FeedOptions): Promise<Feed> {
    const feed = new Feed(transport, name, options);
    try {
      await feed.#source.start();
    } catch (error) {
      feed.close();
      throw error;
    }
    return feed;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Change> {
    const ending = this.#ending;
    try {
      while (!ending.aborted) {
        for (const change of await this.#source.read()) if (!ending.aborted) yield change;
      }
    } catch (error) {
      if (!ending.aborted) throw error;
    } finally {
      this.close();
    }
  }

  /** Ends the iteration, and frees its connection. */
  close(): void {
    this.#ending.abort();
  }
}
