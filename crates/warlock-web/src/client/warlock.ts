/** The client. */

import { Objects, type ObjectsOptions } from '../objects/objects.js';
import { checkOptions, pause, utf8 } from '../util.js';
import { isRead } from './commands.js';
import { Credentials, type LoginFiles } from './credentials.js';
import { Election } from './election.js';
import { WarlockError, type Problem } from './error.js';
import { LockEvents } from './events.js';
import { Feed, type FeedOptions } from './feed.js';
import { Http, type Login } from './http.js';
import { Ledgers } from './ledger.js';
import { Lock, type Locker, type LockOptions } from './lock.js';
import { Nodes } from './nodes.js';
import { Pipeline } from './pipeline.js';
import { Section } from './section.js';
import { checkTime, Session, Sessions, type SessionOptions } from './session.js';
import { decode, encode, type Reply, type Word } from './words.js';

/** How often the client asks for the gateways of the cluster, if it learns them. */
const DISCOVERY_MS = 2000;

/** How long a page that has been here before waits for a node, before it goes on without one. */
const OFFLINE_START_MS = 500;

const CLOSE_MS = 1000;

export interface Options extends Login, LoginFiles, ObjectsOptions {
  /** Milliseconds for which a call is repeated, or `Infinity`. The default is 10,000. */
  timeout?: number;
  /** Milliseconds without an answer after which another node is asked too. The default is 1,000. */
  hedge?: number;
  /**
   * Whether to learn the other gateways from the given ones. It is on by default if none is given.
   * A browser remembers them for the next visit. Turn it off behind a proxy.
   */
  discover?: boolean;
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
 * Connects to a cluster through its gateways. A page that a gateway serves needs no URL.
 *
 * It fails if the login is refused or no node answers. A page that has connected before starts
 * without a node too, so that its shared objects work offline.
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
 * Every write is executed once, however often a failure makes the client repeat it. Writes use
 * sessions for that, so the user needs the session commands of `@lock`.
 *
 * Commands on data are executed in the order of their calls, also if those are not awaited. Calls
 * that are made together share one request and one round of the log. A call has at most 8 MiB of
 * JSON, in which bytes take a third more.
 */
export class Warlock {
  /** Shared sets and counters. */
  readonly objects: Objects;
  /** @internal For writes that are repeated without a time limit. */
  readonly patient: Pipeline;
  readonly #calls: Pipeline;
  readonly #sessions: Sessions;
  readonly #locker: Locker;
  #prefix = '';

  private constructor(
    /** @internal */
    readonly http: Http,
    /** The name under which a browser remembers this cluster and user. */
    private readonly place: string | undefined,
    options: Options,
  ) {
    this.patient = new Pipeline(http, Infinity);
    this.#calls = new Pipeline(http);
    this.#sessions = new Sessions(http);
    const events = new LockEvents(http, () => this.#prefix);
    const requests = new Pipeline(http, http.timeoutMs, false);
    this.#locker = { ledgers: new Ledgers(this.#sessions, events, requests), calls: this.#calls };
    this.objects = new Objects(http, place, options);
  }

  /** @internal */
  static async connect(urls: string | readonly string[] | undefined, options: Options) {
    const ofObjects = 'group iceServers storage period';
    const ofLogin = 'user password token credentials ca';
    checkOptions('connect', options, `${ofLogin} timeout hedge discover ${ofObjects}`);
    const { timeout = 10_000, hedge = 1000, discover = urls === undefined } = options;
    if (timeout !== Infinity) checkTime('timeout', timeout, 1);
    checkTime('hedge', hedge, 1);
    const own = typeof location === 'undefined' ? [] : [location.origin];
    const credentials = Credentials.read(options);
    const needsTls = credentials?.current().pems !== undefined;
    const nodes = new Nodes(typeof urls === 'string' ? urls.split(',') : (urls ?? own), needsTls);
    // Whose a token is would be unknown offline.
    const user = options.token === undefined ? (options.user ?? 'default') : undefined;
    const { storage = user && `${user} ${[...nodes.given].sort().join(' ')}` } = options;
    const place = storage ? `warlock ${storage}` : undefined;
    const http = new Http(nodes, options, timeout, hedge, credentials);
    // Until it has a session, a page goes on with whichever cluster serves its origin.
    http.keepsToCluster = urls !== undefined;
    const warlock = new Warlock(http, place, options);
    await warlock.#start(discover);
    return warlock;
  }

  /** How the keys, locks and channels of this page must begin, if it belongs to an app. */
  get prefix(): string {
    return this.#prefix;
  }

  /** The value of a key as text, or null. */
  async get(key: string): Promise<string | null> {
    const value = await this.read('GET', key);
    if (value instanceof Uint8Array) throw new TypeError(`${key} is not UTF-8: use getBytes()`);
    return value as string | null;
  }

  /** The value of a key as bytes, or null. */
  async getBytes(key: string): Promise<Uint8Array | null> {
    const value = await this.read('GET', key);
    return typeof value === 'string' ? utf8(value) : (value as Uint8Array | null);
  }

  /** Returns whether the key was written, which only a condition prevents. */
  async set(key: string, value: Word, options: SetOptions = {}): Promise<boolean> {
    checkOptions('set', options, 'ttl session ifAbsent ifEquals');
    if (options.ttl !== undefined && !(Number.isSafeInteger(options.ttl) && options.ttl > 0)) {
      throw new RangeError('ttl is a whole number of milliseconds');
    } else if (options.session && (options.ttl ?? !(options.session instanceof Session))) {
      throw new TypeError('session takes the result of session(), and excludes ttl');
    }
    const words = ['SET', key, value];
    if (options.ttl !== undefined) words.push('PX', options.ttl);
    if (options.session) words.push('SESSION', options.session.id);
    if (options.ifAbsent) words.push('NX');
    // An undefined value is refused, rather than taken for no condition.
    if ('ifEquals' in options) words.push('IFEQ', options.ifEquals!);
    return (await this.command(...words)) !== null;
  }

  /** Returns whether the key existed. */
  async delete(key: string): Promise<boolean> {
    return (await this.command('DEL', key)) === 1;
  }

  /** Every key with the prefix that exists throughout, in no order. */
  async *keys(prefix = ''): AsyncGenerator<string | Uint8Array> {
    const query = new URLSearchParams({ prefix });
    await this.#calls.drained();
    for (;;) {
      const page = await this.http.send({
        method: 'GET',
        path: `/v1/keys?${query}`,
        isHarmless: true,
      });
      yield* decode(page['keys']) as (string | Uint8Array)[];
      if (typeof page['cursor'] !== 'string') return;
      query.set('cursor', page['cursor']);
    }
  }

  /** Executes any command on data exactly once. A blocking command does not wait. */
  async command(...words: Word[]): Promise<Reply> {
    const command = encode(words.flat());
    return decode((await this.#calls.send(command, isRead(command) ? 'read' : 'write'))['result']);
  }

  /** Executes commands as one step, exactly once. It throws if one fails, but the others run. */
  async transaction(commands: Word[][]): Promise<Reply[]> {
    if (!Array.isArray(commands) || !commands.every(Array.isArray)) {
      throw new TypeError("transaction() takes a list of commands, such as [['INCR', 'a']]");
    }
    return decode((await this.#calls.send(commands.map(encode), 'write'))['results']) as Reply[];
  }

  /**
   * Sends a command that changes nothing, and so may be sent twice. Later calls do not wait for one
   * that blocks or is not about data.
   */
  async read(...words: Word[]): Promise<Reply> {
    if (isRead(words.flat())) return this.command(...words);
    await this.#calls.drained();
    const request = { method: 'POST', path: '/v1/command', isHarmless: true };
    const { result, error } = await this.http.send({ ...request, body: encode(words.flat()) });
    if (error) throw WarlockError.of(error as Problem, 'executed');
    return decode(result);
  }

  /** Opens a session, which renews itself until it is closed or lost. */
  async session(options: SessionOptions = {}): Promise<Session> {
    checkOptions('session', options, 'ttl name');
    return this.#sessions.open(options);
  }

  /**
   * Waits for a lock, without a limit unless the options have one.
   *
   * A waiter keeps its queue position when its node fails. It learns of its grant over a WebSocket.
   * Without one, or without the right to the channels `__session__:*`, the client polls for all its
   * waiters every 2 to 250 ms. Locks with the same `ttl` share a session, unless they have
   * `maxHold`.
   */
  async lock(name: string, options: LockOptions = {}): Promise<Lock> {
    checkOptions('lock', options, 'wait ttl shared permits also maxHold signal');
    return Lock.acquire(this.#locker, name, options);
  }

  /** The election of this name. Nothing is sent yet. */
  election(name: string): Election {
    if (arguments.length > 1) throw new TypeError('give the options to campaign()');
    return new Election(this.#locker, name);
  }

  /**
   * Runs `work` under a lock, and then commits the writes that it has collected together with the
   * release. If `work` throws or the lock is `lost`, nothing is written. The `outcome` of any other
   * error tells what became of the writes.
   */
  section<T>(name: string, work: (section: Section) => Promise<T> | T, options?: LockOptions) {
    return this.#hold('section', name, work, options, async (lock) => {
      const section = new Section(lock, (...words) => this.read(...words));
      const result = finished(await work(section));
      await section.commit();
      return result;
    });
  }

  /** Runs `work` under a lock. Fails with `lost` if the lock was lost meanwhile. */
  withLock<T>(name: string, work: (lock: Lock) => Promise<T> | T, options?: LockOptions) {
    return this.#hold('withLock', name, work, options, async (lock) => {
      const result = finished(await work(lock));
      // The work was done under the lock, so a failed release must not make it look undone.
      if (await lock.finish().catch(() => true)) return result;
      throw new WarlockError('lost', `${name} was lost: ${lock.loss}`, 'executed');
    });
  }

  async #hold<T>(
    call: string,
    name: string,
    work: unknown,
    options: LockOptions | undefined,
    run: (lock: Lock) => Promise<T>,
  ): Promise<T> {
    if (typeof work !== 'function') throw new TypeError(`call ${call}(name, function, options)`);
    const lock = await this.lock(name, options);
    return run(lock).finally(() => lock.release().catch(() => undefined));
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
    return Feed.open(this.http, feed, options);
  }

  /**
   * Ends all locks, waits, sessions, feeds and objects. It first waits for up to `timeout` until
   * the changes of shared objects are saved. If some are lost, it ends everything and then fails.
   */
  async close(): Promise<void> {
    const saving = this.objects.save();
    await (saving ? saving.finally(() => this.#end()) : this.#end());
  }

  async #end(): Promise<void> {
    const lanes = [this.#calls, this.patient].map((it) => it.close(CLOSE_MS));
    const closed = Promise.all([this.#sessions.close(), ...lanes]);
    // Long enough to leave a node that hangs.
    const limitMs = CLOSE_MS + Math.min(2 * this.http.hedgeMs, this.http.timeoutMs);
    await Promise.race([closed, pause(limitMs, this.http.closing.signal)]);
    this.http.closing.abort();
  }

  async #start(discover: boolean): Promise<void> {
    const known = this.#storage((storage, place) => storage.getItem(place));
    const gateways = this.#storage((storage, place) => storage.getItem(`${place} gateways`));
    if (discover && gateways) this.http.nodes.learn(gateways.split(' '));
    const timeoutMs = typeof known === 'string' ? OFFLINE_START_MS : this.http.timeoutMs;
    try {
      await this.#greet(discover, timeoutMs);
    } catch (error) {
      if (typeof known !== 'string' || (error as WarlockError).isPermanent) throw error;
      this.#prefix = known;
    }
    if (discover) void this.#discover();
  }

  async #greet(discover: boolean, timeoutMs: number): Promise<void> {
    const request = discover
      ? { method: 'GET', path: '/v1/nodes' }
      : { method: 'POST', path: '/v1/command', body: ['PING'] };
    const { gateways, prefix } = await this.http.send({ ...request, timeoutMs, isHarmless: true });
    this.http.nodes.learn((gateways as string[] | undefined) ?? []);
    this.#prefix = (prefix as string | undefined) ?? '';
    this.#storage((storage, place) => {
      storage.setItem(place, this.#prefix);
      if (discover) storage.setItem(`${place} gateways`, this.http.nodes.all.join(' '));
    });
  }

  async #discover(): Promise<void> {
    const { signal } = this.http.closing;
    while (await pause(DISCOVERY_MS, signal).then(() => !signal.aborted)) {
      await this.#greet(true, this.http.timeoutMs).catch(() => undefined);
    }
  }

  /** A browser may forbid its storage. */
  #storage<T>(use: (storage: Storage, place: string) => T): T | undefined {
    try {
      return this.place && typeof document !== 'undefined'
        ? use(localStorage, this.place)
        : undefined;
    } catch {
      return undefined;
    }
  }
}

function finished<T>(result: T): T {
  if (!/Generator]$/.test(Object.prototype.toString.call(result))) return result;
  throw new TypeError('a generator would run after the release: take the lock inside of it');
}
