/** The transport to client ports, for `redis://` and `rediss://`. Only in Node. */

import { Ending, isRecord, onAbort, type Receiver, type Signal } from '../../util.js';
import { performance } from '../clock.js';
import type { Credentials } from '../credentials.js';
import { Dispatcher } from '../dispatcher.js';
import { abortedError, checkFeatureVersion, WarlockError } from '../error.js';
import type { FeedOptions, FeedSource } from '../feed.js';
import type { Endpoint, Nodes } from '../nodes.js';
import { nodeProcess } from '../system.js';
import type {
  Exchange,
  KeyPage,
  Lane,
  Operation,
  SessionChange,
  SessionEvent,
} from '../transport.js';
import { isAbort, isTransaction, type Settings, type Stream } from '../transport.js';
import type { Transport, Watch } from '../transport.js';
import { parseUrls } from '../urls.js';
import { toCommand, toText, type Command, type Reply } from '../values.js';
import { Connection, unwrap } from './connection.js';
import { RespFeed } from './feed.js';

const SCAN_COUNT = 1000;

/** A connection that requests share. */
interface Shared {
  ready: Promise<Connection>;
  connection?: Connection;
  closing: Ending;
  /** The exchanges that still need their replies. */
  users: number;
  /** Whether the connection takes no further exchange, and closes after its last one. */
  isRetired: boolean;
  openedAt: number;
}

export class RespTransport implements Transport {
  readonly nodes: Nodes;
  readonly credentials: Credentials;
  readonly timeoutMs: number;
  readonly hedgeMs: number;
  readonly closing = new AbortController();
  cluster: string | undefined;
  readonly #discover: boolean;
  readonly #lanes = { common: new Map<Endpoint, Shared>(), queueing: new Map<Endpoint, Shared>() };
  readonly #scans = new Dispatcher(this);

  constructor(settings: Settings) {
    if (!nodeProcess) throw new TypeError('a page cannot use redis://: give the URL of a gateway');
    if (settings.credentials.current.token !== undefined) {
      throw new TypeError('only a gateway takes a token: give a password, or an http:// URL');
    }
    this.nodes = settings.nodes;
    this.credentials = settings.credentials;
    this.timeoutMs = settings.timeoutMs;
    this.hedgeMs = settings.hedgeMs;
    this.#discover = settings.discover;
  }

  async start(): Promise<void> {
    const { hedgeMs, timeoutMs } = this;
    const greet = (endpoint: Endpoint, over: Ending) =>
      new Promise<Reply[]>((resolve, reject) =>
        this.execute(endpoint, { lane: 'common', over, build: () => [], resolve, reject }),
      );
    await this.nodes.race(greet, { hedgeMs, timeoutMs }).catch((error: unknown) => {
      throw error instanceof WarlockError ? error.withOutcome('not-executed') : error;
    });
  }

  keepToCluster(): void {
    // Each connection checks the cluster when it is opened.
  }

  execute(endpoint: Endpoint, exchange: Exchange): void {
    const shared = this.#share(endpoint, exchange.lane);
    const use = new Use(shared, exchange);
    if (shared.connection) return use.send(shared.connection);
    shared.ready.then((it) => use.send(it)).catch((error: unknown) => use.reject(error));
  }

  watch(endpoint: Endpoint, watch: Watch): Stream {
    const closing = new Ending();
    const id = `${watch.session}`;
    let snapshot: Promise<void> | undefined;
    const opening = this.connect(endpoint, closing);
    const subscribe = async (connection: Connection) => {
      connection.onPush = (message) => message[0] === 'session' && watch.onEvent(changeOf(message));
      onAbort([closing], () => (connection.onPush = undefined));
      const closed = connection.onClose;
      connection.onClose = () => (closed?.(), closing.aborted || watch.onClose());
      const options = watch.omitsOwn ? ['NOLOOP'] : [];
      const [reply] = await connection.send([['SESSION.WATCH', id, ...options]]);
      watch.onEvent(this.parseEvent(unwrap(reply)));
    };
    const renew = async (lowest: number) => {
      const connection = await opening;
      const options = lowest > 0 ? ['LOWEST', `${lowest}`] : [];
      snapshot ??= subscribe(connection);
      const renewal = connection.send([['SESSION.RENEW', id, ...options, 'WITHTIME']]);
      const [, [time]] = await Promise.all([snapshot, renewal]);
      return unwrap(time) as number;
    };
    return { renew, close: () => closing.abort() };
  }

  parseEvent(message: unknown): SessionEvent {
    if (Array.isArray(message)) return changeOf(message as Reply[]);
    const found = message as { time: number; 'last-token': number; requests: Reply[][] };
    const requests = found.requests.map(([owner, token, time]) => ({
      owner: toText(owner as string),
      token: token as number,
      time: time as number,
    }));
    return { kind: 'snapshot', time: found.time, lastToken: found['last-token'], requests };
  }

  async listKeys(prefix: string, cursor = '0'): Promise<KeyPage> {
    const pattern = `${prefix.replace(/[\\*?[\]]/g, '\\$&')}*`;
    const scan = toCommand(['SCAN', cursor, 'MATCH', pattern, 'COUNT', SCAN_COUNT]);
    const [next, keys] = (await this.#scans.read(scan)) as [string, KeyPage['keys']];
    return { keys, cursor: next === '0' ? undefined : next };
  }

  openFeed(name: string, options: FeedOptions, signal: Signal): FeedSource {
    return new RespFeed(this, name, options, signal);
  }

  /** A connection that has logged in to a node of the cluster. `signal` closes it. */
  async connect(endpoint: Endpoint, signal: Signal): Promise<Connection> {
    if (this.cluster !== undefined) await this.credentials.refresh();
    if (signal.aborted || this.closing.signal.aborted) throw abortedError();
    const identity = this.credentials.current;
    const connection = new Connection(endpoint, identity.pems);
    connection.onClose = onAbort([signal, this.closing.signal], () => connection.close());
    const { user = 'default', password } = identity;
    const login = password === undefined ? [] : ['AUTH', user, password];
    try {
      const [reply] = await connection.send([['HELLO', '3', ...login, 'IDENTIFY', 'warlock-web']]);
      this.#checkGreeting(endpoint.url, reply);
      return connection;
    } catch (error) {
      connection.close();
      if (!(error instanceof WarlockError)) throw error;
      throw await this.credentials.review(error.withOutcome('not-executed'), identity);
    }
  }

  #checkGreeting(url: string, reply: Reply | undefined): void {
    if (reply instanceof WarlockError && reply.status === 400) {
      const detail = `${url} is full, or is no node of Warlock: ${reply.message}`;
      throw new WarlockError('unreachable', detail);
    }
    const greeting = unwrap(reply);
    const { cluster_id: id, voters, feature_version: version } = isRecord(greeting) ? greeting : {};
    if (typeof id !== 'string' || id === '') {
      throw new WarlockError('LOADING', `${url} is in no cluster yet`, 'not-executed', 503);
    }
    if (id !== (this.cluster ?? id)) {
      const detail = `${url} belongs to another cluster: after a restore, create a new client`;
      throw new WarlockError('other-cluster', detail, 'not-executed', 421);
    }
    checkFeatureVersion(url, version);
    this.cluster = id;
    const addresses = this.#discover && voters instanceof Map ? [...voters.values()] : [];
    this.nodes.learn(addresses.flatMap(urlsOf));
  }

  /** The connection to an endpoint, unless that is silent: a firewall may have forgotten it. */
  #share(endpoint: Endpoint, lane: Lane): Shared {
    if (lane === 'exclusive') return this.#open(endpoint, true);
    const known = this.#lanes[lane].get(endpoint);
    if (known && !known.isRetired && !known.connection?.isClosed) {
      const silentMs = known.connection?.silentMs ?? performance.now() - known.openedAt;
      if (silentMs < this.hedgeMs) return known;
    }
    if (known) retire(known);
    const shared = this.#open(endpoint, false);
    this.#lanes[lane].set(endpoint, shared);
    shared.closing.add(() => {
      if (this.#lanes[lane].get(endpoint) === shared) this.#lanes[lane].delete(endpoint);
    });
    return shared;
  }

  #open(endpoint: Endpoint, isRetired: boolean): Shared {
    const closing = new Ending();
    const ready = this.connect(endpoint, closing).then((it) => (shared.connection = it));
    const shared: Shared = { ready, closing, users: 0, isRetired, openedAt: performance.now() };
    return shared;
  }
}

/** A node rejects a request that it finds on a closed connection. */
function retire(shared: Shared): void {
  shared.isRetired = true;
  if (shared.users === 0) shared.closing.abort();
}

/** An exchange on a shared connection. One that ends without its replies retires the connection. */
class Use implements Receiver<Reply[]> {
  #isOver = false;
  /** The operations, if a transaction is among them. */
  #operations: Operation[] | undefined;

  constructor(
    private readonly shared: Shared,
    private readonly exchange: Exchange,
  ) {
    shared.users += 1;
    exchange.over.add(() => this.#leave(false));
  }

  send(connection: Connection): void {
    if (this.#isOver) return;
    const operations = this.exchange.build();
    if (operations.some(isTransaction)) this.#operations = operations;
    connection.submit(this.#operations?.flatMap(commandsOf) ?? (operations as Command[]), this);
  }

  resolve(replies: Reply[]): void {
    this.#leave(true);
    this.exchange.resolve(this.#operations ? repliesTo(this.#operations, replies) : replies);
  }

  reject(error: unknown): void {
    this.#leave(false);
    this.exchange.reject(error);
  }

  #leave(isAnswered: boolean): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.shared.users -= 1;
    if (!isAnswered || this.shared.isRetired) retire(this.shared);
  }
}

function commandsOf(operation: Operation): Command[] {
  return isTransaction(operation) ? [['MULTI'], ...operation] : [operation];
}

/** The last reply of a transaction counts. If that is an abort, the refused command tells why. */
function repliesTo(operations: Operation[], replies: Reply[]): Reply[] {
  let end = 0;
  return operations.map((operation) => {
    if (!isTransaction(operation)) return replies[end++]!;
    const own = replies.slice(end, (end += operation.length + 1));
    const last = own.pop()!;
    const refusal = own.find((it) => it instanceof WarlockError);
    return refusal && isAbort(last) ? [refusal] : last;
  });
}

function changeOf(push: Reply[]): SessionChange {
  const { 2: kind, 3: owner, 4: token, 5: time, 6: cause, 7: by, 8: reason } = push as string[];
  return {
    kind: kind as SessionChange['kind'],
    owner: toText(owner ?? ''),
    token: Number(token),
    time: Number(time),
    cause: cause ?? '',
    by: toText(by ?? ''),
    reason: toText(reason ?? ''),
    values: push[9] as Reply[] | undefined,
  };
}

/** The URL of a voter, unless its address is missing or malformed. */
function urlsOf(address: Reply): string[] {
  try {
    return typeof address === 'string' ? parseUrls([`redis://${address}`]) : [];
  } catch {
    return [];
  }
}
