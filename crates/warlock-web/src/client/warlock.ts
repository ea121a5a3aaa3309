/** The client of a cluster, and `connect`, which creates one. */

import type { Objects, ObjectsOptions } from '../objects/objects.js';
import { checkOptions, utf8, within } from '../util.js';
import { Calls } from './calls.js';
import { Catalog } from './catalog.js';
import { checkTime } from './clock.js';
import { Credentials } from './credentials.js';
import { Dispatcher } from './dispatcher.js';
import { Election } from './election.js';
import { WarlockError } from './error.js';
import type { LockEvent } from './events.js';
import { Feed, type FeedOptions } from './feed.js';
import type { Http } from './http/http.js';
import type { HttpTransport } from './http/transport.js';
import { LockSessions } from './lock-session.js';
import type { Lock, Locker, LockOptions, SectionOptions } from './lock.js';
import type { Login, LoginFiles } from './login.js';
import { acquire, outsideOfBlocks } from './nesting.js';
import { Nodes } from './nodes.js';
import type { Section } from './section.js';
import { Session, type SessionOptions } from './session.js';
import { Sessions } from './sessions.js';
import { nodeProcess } from './system.js';
import { termsOf } from './terms.js';
import type { Transport } from './transport.js';
import { loadHttp, loadResp } from './transports.js';
import { isResp } from './urls.js';
import { toCommand, toFlatCommand, toText, type Reply, type Word } from './values.js';
import { LOCK_OPTIONS, once, section, withLock } from './work.js';
import type { OnceOptions, WithLockOptions } from './work.js';

const CLOSE_MS = 1000;

/** A node does not queue these commands, so they would act on the shared connection. */
const CONTROLS_TRANSACTION = /^(multi|exec|discard|watch|reset|quit)$/i;

export interface Options extends Login, LoginFiles, ObjectsOptions {
  /** Milliseconds for which a call is repeated, or `Infinity`. The default is 10,000. */
  timeout?: number;
  /** Milliseconds without an answer after which another node is asked too. The default is 1,000. */
  hedge?: number;
  /**
   * Whether to learn the other nodes from the given ones. It is on by default, except in a page
   * that gives URLs. A browser remembers the nodes for the next visit. Turn it off behind a proxy.
   */
  discover?: boolean;
  /**
   * Gets each grant of a lock, and then its release or its loss. It is not awaited, and its errors
   * go to the console. It runs on the event loop, so in a page it must not block.
   */
  onEvent?: (event: LockEvent) => unknown;
}

export interface SetOptions {
  /** Milliseconds after which the key expires. It excludes `session`. */
  ttl?: number;
  /** Delete the key when this session ends. */
  session?: Session;
  /** Write only if the key does not exist. */
  ifAbsent?: boolean;
  /** Write only if the key has this value. */
  ifEquals?: Word;
}

/**
 * Connects to a cluster: in Node to its client ports, as `redis://` or `rediss://`, and otherwise
 * to its gateways. A page that a gateway serves needs no URL.
 *
 * It fails if the login is refused or no node answers. A page that has connected before starts
 * without a node too, so that its shared objects work offline. With `offlineFirst`, every page
 * does.
 *
 * A client keeps to the cluster that answered first. Nodes of another or a restored cluster refuse
 * it with `other-cluster`. Without URLs, this begins with the first lock or session.
 */
export function connect(
  urls?: string | readonly string[],
  options: Options = {},
): Promise<Warlock> {
  return Warlock.connect(urls, options);
}

/**
 * Every write is executed once, however often a failure makes the client repeat it. Writes use a
 * session for that, so the user needs the session commands of `@lock`.
 *
 * Commands on data are executed in the order of their calls, also if those are not awaited. Calls
 * that are made together share one request and one round of the log. Through a gateway, a call
 * has at most 8 MiB of JSON, in which bytes take a third more.
 */
export class Warlock {
  /** @internal For writes that are repeated without a time limit. */
  readonly patient: Calls;
  readonly #calls: Calls;
  readonly #sessions: Sessions;
  readonly #locker: Locker;

  private constructor(
    private readonly transport: Transport,
    onEvent: Options['onEvent'],
    /** The transport again, if it is that to gateways. */
    private readonly gateways?: HttpTransport,
  ) {
    const dispatcher = new Dispatcher(transport);
    const [sessions, catalog] = [new Sessions(dispatcher), new Catalog(dispatcher)];
    this.patient = new Calls(dispatcher, sessions, catalog, Infinity);
    this.#calls = new Calls(dispatcher, sessions, catalog, transport.timeoutMs);
    this.#sessions = sessions;
    const hook = onEvent && ((event: LockEvent) => outsideOfBlocks(onEvent, event));
    this.#locker = { locks: new LockSessions(sessions), calls: this.#calls, catalog, hook };
  }

  /** @internal */
  static async connect(urls: string | readonly string[] | undefined, options: Options) {
    const ofObjects = 'group iceServers storage period offlineFirst';
    const ofLogin = 'user password token credentials ca';
    checkOptions('connect', options, `${ofLogin} timeout hedge discover onEvent ${ofObjects}`);
    const { timeout = 10_000, hedge = 1000, onEvent } = options;
    const { discover = urls === undefined || nodeProcess !== undefined } = options;
    if (timeout !== Infinity) checkTime('timeout', timeout, 1);
    checkTime('hedge', hedge, 1);
    if (onEvent !== undefined && typeof onEvent !== 'function') {
      throw new TypeError('onEvent is a function that takes an event');
    }
    const own = typeof location === 'undefined' ? [] : [location.origin];
    const credentials = new Credentials(options);
    const needsTls = credentials.current.pems !== undefined;
    const nodes = new Nodes(typeof urls === 'string' ? urls.split(',') : (urls ?? own), needsTls);
    const settings = { nodes, credentials, timeoutMs: timeout, hedgeMs: hedge, discover };
    let warlock: Warlock;
    if (isResp(nodes.first)) {
      const Resp = await loadResp();
      warlock = new Warlock(new Resp(settings), onEvent);
    } else {
      const Gateways = await loadHttp();
      const gateways = new Gateways(settings, options);
      // Until it has a session, a page goes on with whichever cluster serves its origin.
      if (urls !== undefined) gateways.keepToCluster();
      warlock = new Warlock(gateways, onEvent, gateways);
    }
    await warlock.transport.start();
    return warlock;
  }

  /** Shared sets and counters. They need a gateway. */
  get objects(): Objects {
    return this.#needGateways().objects;
  }

  /** @internal */
  get http(): Http {
    return this.#needGateways().http;
  }

  /** @internal The name under which a browser keeps what belongs to this cluster and user. */
  get storageName(): string | undefined {
    return this.#needGateways().storageName;
  }

  /** How the keys, locks and channels of this page must begin, if it belongs to an app. */
  get prefix(): string {
    return this.gateways?.prefix ?? '';
  }

  /** The value of a key as text, or null. */
  async get(key: string): Promise<string | null> {
    const value = await this.#get(key);
    if (value instanceof Uint8Array) throw new TypeError(`${key} is not UTF-8: use getBytes()`);
    return value;
  }

  /** The value of a key as bytes, or null. */
  async getBytes(key: string): Promise<Uint8Array | null> {
    const value = await this.#get(key);
    return typeof value === 'string' ? utf8(value) : value;
  }

  /** Returns whether the key was written, which only a condition prevents. */
  async set(key: string, value: Word, options: SetOptions = {}): Promise<boolean> {
    checkOptions('set', options, 'ttl session ifAbsent ifEquals');
    if (options.ttl !== undefined && !(Number.isSafeInteger(options.ttl) && options.ttl > 0)) {
      throw new RangeError('ttl is a whole number of milliseconds');
    } else if (options.session && (options.ttl ?? !(options.session instanceof Session))) {
      throw new TypeError('session takes the result of session(), and excludes ttl');
    }
    const args = ['SET', key, value];
    if (options.ttl !== undefined) args.push('PX', options.ttl);
    if (options.session) args.push('SESSION', options.session.id);
    if (options.ifAbsent) args.push('NX');
    // An undefined value is refused, rather than taken for no condition.
    if ('ifEquals' in options) args.push('IFEQ', options.ifEquals!);
    return (await this.#write(args)) !== null;
  }

  /** Returns whether the key existed. */
  async delete(key: string): Promise<boolean> {
    return (await this.#write(['DEL', key])) === 1;
  }

  /** Every key with the prefix that exists throughout, in no order. */
  async *keys(prefix = ''): AsyncGenerator<string | Uint8Array> {
    await this.#calls.drained();
    let cursor: string | undefined;
    do {
      const page = await this.transport.listKeys(prefix, cursor);
      yield* page.keys;
      cursor = page.cursor;
    } while (cursor !== undefined);
  }

  /** Executes any command on data exactly once. A blocking command does not wait. */
  async command(...args: Word[]): Promise<Reply> {
    return this.#calls.command(toFlatCommand(args)).catch((error: unknown) => {
      if (!(error instanceof WarlockError && error.code === 'ERR')) throw error;
      if (error.outcome !== 'not-executed') throw error;
      const detail = `${error.detail} (a command that is not about data needs read())`;
      throw new WarlockError(error.code, detail, error.outcome, error.status);
    });
  }

  /** Executes commands as one step, exactly once. It throws if one fails, but the others run. */
  async transaction(commands: Word[][]): Promise<Reply[]> {
    if (!Array.isArray(commands) || !commands.every(Array.isArray)) {
      throw new TypeError("transaction() takes a list of commands, such as [['INCR', 'a']]");
    }
    const list = commands.map(toCommand);
    if (list.some(([name]) => CONTROLS_TRANSACTION.test(toText(name!)))) {
      const detail = 'transaction() begins and ends the transaction: give it only commands on data';
      throw new WarlockError('command-refused', detail, 'not-executed', 400);
    }
    const replies = await this.#calls.transaction(list);
    const failure = replies.find((it) => it instanceof WarlockError);
    if (failure) throw failure;
    return replies;
  }

  /**
   * Sends a command that changes nothing, and so may be sent twice. Later calls do not wait for one
   * that blocks or is not about data. A command that may write its keys, such as `BLPOP`, is
   * executed as by `command`.
   */
  async read(...args: Word[]): Promise<Reply> {
    return this.#calls.read(toFlatCommand(args));
  }

  /** Opens a session, which renews itself until it is closed or lost. */
  async session(options: SessionOptions = {}): Promise<Session> {
    checkOptions('session', options, 'ttl name');
    const session = await this.#sessions.open(options);
    session.start();
    return session;
  }

  /**
   * Waits for a lock, without a limit unless the options have one.
   *
   * A waiter keeps its queue position when its node fails, and queues again if its session is lost.
   * Locks with the same `ttl` share a session, whose stream tells of grants and losses.
   */
  lock(name: string, options: LockOptions = {}): Promise<Lock> {
    return rejecting(() => {
      checkOptions('lock', options, LOCK_OPTIONS);
      return acquire(this.#locker, termsOf(name, options), (granted) => granted as Promise<Lock>);
    });
  }

  /** The election of this name. Nothing is sent yet. */
  election(name: string): Election {
    if (arguments.length > 1) throw new TypeError('give the options to campaign()');
    return new Election(this.#locker, name);
  }

  /**
   * Runs `work` under a lock, and then commits the writes that it has collected together with the
   * release. If `work` throws, a write fails or the lock is `lost`, nothing is written. The
   * `outcome` of an error tells what became of the writes.
   */
  section<T>(
    name: string,
    work: (section: Section) => Promise<T> | T,
    options?: SectionOptions,
  ): Promise<T> {
    return rejecting(() => section(this.#locker, name, work, options));
  }

  /**
   * Runs `work` as a section, unless a run that has succeeded was granted the lock less than
   * `period` milliseconds ago. Returns whether this call has done the work.
   *
   * A call waits for a run that is under way, and skips if that succeeds. If it fails or its
   * process dies, one of the waiters runs. Choose a period shorter than that of the schedule.
   */
  once(
    name: string,
    period: number,
    work: (section: Section) => unknown,
    options?: OnceOptions,
  ): Promise<boolean> {
    return rejecting(() => once(this.#locker, name, period, work, options));
  }

  /** Runs `work` under a lock. Fails with `lost` if the lock was lost meanwhile. */
  withLock<T>(
    name: string,
    work: (lock: Lock) => Promise<T> | T,
    options?: WithLockOptions,
  ): Promise<T> {
    return rejecting(() => withLock(this.#locker, name, work, options));
  }

  /**
   * Follows a feed that `FEED.CREATE` has made.
   *
   * Each feed takes one of the six HTTP connections that a browser opens to a gateway, for all its
   * tabs together. With six feeds, other calls to that gateway fail as `unreachable`. Shared
   * objects, Yjs and apps use WebSockets, which do not count.
   */
  async follow(feed: string, options: FeedOptions = {}): Promise<Feed> {
    checkOptions('follow', options, 'after events signal');
    return Feed.open(this.transport, feed, options);
  }

  /**
   * Ends all locks, waits, sessions, feeds and objects. It first waits for up to `timeout` until
   * the changes of shared objects are saved. If some are lost, it ends everything and then fails.
   */
  async close(): Promise<void> {
    const saving = this.gateways?.objects.save();
    await (saving ? saving.finally(() => this.#end()) : this.#end());
  }

  async #end(): Promise<void> {
    const { hedgeMs, timeoutMs, closing } = this.transport;
    // Long enough to leave a node that hangs.
    await within(CLOSE_MS + Math.min(2 * hedgeMs, timeoutMs), this.#sessions.close());
    closing.abort();
  }

  #get(key: string): Promise<string | Uint8Array | null> {
    const value = this.#calls.command(toCommand(['GET', key]), undefined, true);
    return value as Promise<string | Uint8Array | null>;
  }

  #write(args: Word[]): Promise<Reply> {
    return this.#calls.command(toFlatCommand(args), undefined, false);
  }

  #needGateways(): HttpTransport {
    if (this.gateways) return this.gateways;
    throw new TypeError('shared objects, documents and apps need the http:// URL of a gateway');
  }
}

/** Rejects for a wrong argument. Unlike `async`, it keeps the promise that work may return. */
function rejecting<T>(call: () => Promise<T>): Promise<T> {
  try {
    return call();
  } catch (error) {
    const refusal = error as Error;
    return Promise.reject(refusal);
  }
}
