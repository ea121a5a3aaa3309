/** Feeds the history of an app from its stream, through any node. */

import { WarlockError } from '../client/error.js';
import { Socket } from '../client/http/socket.js';
import type { Warlock } from '../client/warlock.js';
import { partsOf, type Entry, type History } from './history.js';

/** A node that misses three pings counts as gone, well within a second. */
const PING_MS = 150;

const CREATE = `if redis.call('EXISTS', KEYS[1]) == 0 then
  redis.call('XADD', KEYS[1], '*', 'start', ARGV[1]) end`;

type Message = { kind: 'entries'; entries: Entry[] } | { kind: 'synced' | 'pong' };

export interface FollowerEvents {
  /** The history is current, and may have changed. */
  current(): void;
  lost(error: WarlockError): void;
}

export class Follower<State extends object> {
  readonly #socket: Socket<Message>;
  /**
   * The entry that a new connection must begin with. A restore may have given its id to another.
   */
  #expected: Entry | undefined;
  #isSynced = false;
  /** The stream has a newer version. The socket stays open, to hear when the stream is deleted. */
  #isOutdated = false;

  constructor(
    private readonly warlock: Warlock,
    private readonly key: string,
    private readonly history: History<State>,
    private readonly events: FollowerEvents,
  ) {
    this.#socket = new Socket(warlock.http, {
      path: () => `/v1/streams/${encodeURIComponent(key)}${this.#query()}`,
      ping: { kind: 'ping' },
      pingMs: PING_MS,
      opened: () =>
        ([this.#expected, this.#isSynced, this.#isOutdated] = [history.last, false, false]),
      received: (message) => this.#take(message),
      lost: (error) => {
        if (error.code === 'not-found' || history.hasGap) history.reset();
        // A deleted stream is no refusal: the next connection creates a new one.
        if (error.code === 'not-found') events.lost(new WarlockError(error.code, error.detail));
        else if (error.code !== 'restarted') events.lost(error);
      },
      stalled: (error) => events.lost(error),
    });
  }

  #query(): string {
    if (!this.history.last) return '';
    const { epoch, number } = partsOf(this.history.last[0]);
    return `?after=${number === 0 ? `${epoch - 1}-0` : `${epoch}-${number - 1}`}`;
  }

  #take(message: Message): void {
    if (message.kind === 'pong' || this.#isOutdated) return;
    const entries = message.kind === 'entries' ? message.entries : [];
    if (this.#expected && JSON.stringify(entries.shift()) !== JSON.stringify(this.#expected)) {
      this.history.reset();
      return this.#socket.restart();
    }
    this.#expected = undefined;
    try {
      entries.forEach((entry) => this.history.take(entry));
    } catch (error) {
      this.#isOutdated = true;
      this.history.reset();
      return this.events.lost(error as WarlockError);
    }
    this.#isSynced ||= message.kind === 'synced';
    if (message.kind === 'synced' && this.history.hasGap) {
      const detail = `${this.key} has lost entries that no checkpoint covers: delete it`;
      this.events.lost(new WarlockError('damaged', detail));
    } else if (message.kind === 'synced' && !this.history.last) {
      const start = `{"state":${this.history.initial}}`;
      const created = this.warlock.command('EVAL', CREATE, 1, this.key, start);
      created.catch((error: WarlockError) => (this.events.lost(error), this.#socket.restart()));
    } else if (this.#isSynced && !this.history.hasGap) {
      this.events.current();
    }
  }
}
