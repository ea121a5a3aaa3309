/** Reads a feed with `XREAD`, on a connection of its own. */

import { Ending, onAbort, type Signal } from '../../util.js';
import { WarlockError } from '../error.js';
import type { Change, FeedOptions, FeedSource } from '../feed.js';
import type { Endpoint } from '../nodes.js';
import { toCommand, type Reply, type Word } from '../values.js';
import { unwrap, type Connection } from './connection.js';
import type { RespTransport } from './transport.js';

/** How long a node holds a read, after which its answer is a sign of life. */
const BLOCK_MS = 5000;
const ENTRIES_MAX = 256;

type Entry = [position: string, fields: (string | Uint8Array)[]];

export class RespFeed implements FeedSource {
  #connection: Connection | undefined;
  #position = '0';

  constructor(
    private readonly transport: RespTransport,
    private readonly name: string,
    private readonly options: FeedOptions,
    private readonly signal: Signal,
  ) {
    onAbort([signal], () => this.#connection?.close());
  }

  async start(): Promise<void> {
    const newest = await this.#newest(this.transport.timeoutMs);
    this.#position = this.options.after ?? newest;
  }

  async read(): Promise<Change[]> {
    const read = ['XREAD', 'COUNT', ENTRIES_MAX, 'BLOCK', BLOCK_MS, 'STREAMS', this.name];
    const streams = await this.#send([...read, this.#position], Infinity, BLOCK_MS);
    // A feed that was dropped looks like a quiet one.
    if (streams === null) await this.#newest(Infinity);
    const [entries = []] = Object.values((streams ?? {}) as Record<string, Entry[]>);
    this.#position = entries.at(-1)?.[0] ?? this.#position;
    const { events } = this.options;
    return entries
      .map(changeOf)
      .filter((it) => it.event === 'reset' || (events?.includes(it.event) ?? true));
  }

  async #newest(timeoutMs: number): Promise<string> {
    const feeds = (await this.#send(['FEED.LIST'], timeoutMs, 0)) as Record<string, string>[];
    const position = feeds.find((it) => it['name'] === this.name)?.['last-id'];
    if (position !== undefined) return position;
    const detail = `there is no feed '${this.name}' that this user may read: see FEED.CREATE`;
    throw new WarlockError('not-found', detail, 'not-executed', 404);
  }

  #send(args: Word[], timeoutMs: number, blockMs: number): Promise<Reply> {
    const { transport, signal } = this;
    const command = toCommand(args);
    const first = this.#connection?.endpoint;
    const attempt = async (endpoint: Endpoint, over: Signal) => {
      const [lost, kept] = [new Ending(), endpoint === first ? this.#connection : undefined];
      if (kept) this.#connection = undefined;
      const undo = onAbort([over], () => (lost.abort(), kept?.close()));
      const connection = kept ?? (await transport.connect(endpoint, lost));
      const reply = unwrap((await connection.send([command]))[0]);
      undo();
      this.#connection?.close();
      this.#connection = connection;
      return reply;
    };
    const hedgeMs = transport.hedgeMs + blockMs;
    return transport.nodes.race(attempt, { hedgeMs, repeatMs: hedgeMs, timeoutMs, signal, first });
  }
}

function changeOf([position, fields]: Entry): Change {
  const field = (name: string) => fields.find((_, at) => at % 2 === 1 && fields[at - 1] === name);
  const [event, key, value] = [field('event') as string, field('key') ?? '', field('value')];
  return { event, key, ...(value === undefined ? {} : { value }), position };
}
