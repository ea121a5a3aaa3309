/** The transport to gateways, with what only a gateway offers. */

import { Objects, type ObjectsOptions } from '../../objects/objects.js';
import { pause, type Signal } from '../../util.js';
import type { Credentials } from '../credentials.js';
import { checkFeatureVersion, WarlockError, type Problem } from '../error.js';
import type { FeedOptions, FeedSource } from '../feed.js';
import type { Endpoint, Nodes } from '../nodes.js';
import { nodeProcess } from '../system.js';
import { isAbort, type Exchange, type KeyPage, type Operation } from '../transport.js';
import type { SessionEvent, Settings, Stream, Transport, Watch } from '../transport.js';
import type { Reply } from '../values.js';
import { HttpFeed } from './feed.js';
import { errorOf, Http } from './http.js';
import { decode, encode } from './json.js';
import { HttpStream, parseEvent } from './stream.js';

/** How often a client asks for the gateways: that of a page or an app, and any other. */
const PAGE_DISCOVERY_MS = 2000;
const DISCOVERY_MS = 60_000;

/** How long a page that has been here before waits for a node, before it goes on without one. */
const OFFLINE_START_MS = 500;

/** With these statuses, the gateway may refuse a whole pipeline because of one of its calls. */
const OF_ONE_CALL = [400, 413, 422];

interface Outcome {
  result?: unknown;
  error?: Problem;
  problem?: Problem;
}

export class HttpTransport implements Transport {
  readonly nodes: Nodes;
  readonly credentials: Credentials;
  readonly timeoutMs: number;
  readonly hedgeMs: number;
  readonly closing: AbortController;
  readonly http: Http;
  readonly objects: Objects;
  /** How the names of an app's page must begin. */
  prefix = '';
  readonly #discovers: boolean;
  readonly #isOfflineFirst: boolean;
  /** The name under which a browser remembers this cluster and user. */
  readonly storageName: string | undefined;

  constructor(settings: Settings, options: ObjectsOptions) {
    this.nodes = settings.nodes;
    this.credentials = settings.credentials;
    this.timeoutMs = settings.timeoutMs;
    this.hedgeMs = settings.hedgeMs;
    this.#discovers = settings.discover;
    this.#isOfflineFirst = options.offlineFirst === true;
    this.http = new Http(this.nodes, this.credentials, this.timeoutMs, this.hedgeMs);
    this.closing = this.http.closing;
    // Whose a token is would be unknown offline.
    const { login } = this.credentials;
    const user = login.token === undefined ? (login.user ?? 'default') : undefined;
    const { storage = user && `${user} ${[...this.nodes.given].sort().join(' ')}` } = options;
    this.storageName = storage ? `warlock ${storage}` : undefined;
    this.objects = new Objects(this.http, this.storageName, options);
  }

  get cluster(): string | undefined {
    return this.http.cluster;
  }

  async start(): Promise<void> {
    const prefix = this.#storage((storage, name) => storage.getItem(name));
    const gateways = this.#storage((storage, name) => storage.getItem(`${name} gateways`));
    if (this.#discovers && gateways) this.nodes.learn(gateways.split(' '));
    try {
      await this.#greet(typeof prefix === 'string' ? OFFLINE_START_MS : this.timeoutMs, false);
    } catch (error) {
      if (!(error instanceof WarlockError)) throw error;
      const goesOn = this.#isOfflineFirst || (typeof prefix === 'string' && !error.isPermanent);
      if (!goesOn) throw error.withOutcome('not-executed');
      this.prefix = prefix ?? '';
    }
    if (this.#discovers) void this.#discover();
  }

  keepToCluster(): void {
    this.http.keepsToCluster = true;
  }

  execute(endpoint: Endpoint, exchange: Exchange): void {
    this.#send(endpoint, exchange.build(), exchange.over).then(
      (replies) => exchange.resolve(replies),
      (error: unknown) => exchange.reject(error),
    );
  }

  watch(endpoint: Endpoint, watch: Watch): Stream {
    return new HttpStream(this.http, endpoint, watch);
  }

  parseEvent(message: unknown): SessionEvent {
    return parseEvent(message);
  }

  async listKeys(prefix: string, cursor: string | undefined): Promise<KeyPage> {
    const query = new URLSearchParams({ prefix, ...(cursor === undefined ? {} : { cursor }) });
    const page = await this.http.read({ method: 'GET', path: `/v1/keys?${query}` });
    const next = page['cursor'] as string | null;
    return { keys: decode(page['keys']) as KeyPage['keys'], cursor: next ?? undefined };
  }

  openFeed(name: string, options: FeedOptions, signal: Signal): FeedSource {
    return new HttpFeed(this.http, name, options, signal);
  }

  async #send(endpoint: Endpoint, operations: Operation[], over: Signal): Promise<Reply[]> {
    const body = { pipeline: operations.map(encode) };
    try {
      const json = await this.http.attempt(
        endpoint,
        { method: 'POST', path: '/v1/command', body },
        over,
      );
      return (json['outcomes'] as Outcome[]).map(replyOf);
    } catch (error) {
      if (!(error instanceof WarlockError && OF_ONE_CALL.includes(error.status))) throw error;
      if (operations.length === 1) return [error];
    }
    const half = Math.ceil(operations.length / 2);
    try {
      const first = await this.#send(endpoint, operations.slice(0, half), over);
      return first.concat(await this.#send(endpoint, operations.slice(half), over));
    } catch (error) {
      throw error instanceof WarlockError ? error.withOutcome('unknown') : error;
    }
  }

  async #greet(timeoutMs: number, isBackground: boolean): Promise<void> {
    const attempt = async (endpoint: Endpoint, over: Signal) => {
      const request = { method: 'GET', path: '/v1/nodes', isBackground };
      const greeting = await this.http.attempt(endpoint, request, over);
      checkFeatureVersion(endpoint.url, greeting['feature_version']);
      return greeting as { gateways: string[]; prefix: string };
    };
    const race = { hedgeMs: this.hedgeMs, timeoutMs, signal: this.closing.signal, isBackground };
    const { gateways, prefix } = await this.nodes.race(attempt, race);
    this.nodes.learn(this.#discovers ? gateways : []);
    this.prefix = prefix;
    this.#storage((storage, name) => {
      storage.setItem(name, prefix);
      if (this.#discovers) storage.setItem(`${name} gateways`, this.nodes.all.join(' '));
    });
  }

  async #discover(): Promise<void> {
    const { signal } = this.closing;
    // The machines of an app come and go, and a cluster that starts lists only some gateways.
    const longestMs = nodeProcess && !this.prefix ? DISCOVERY_MS : PAGE_DISCOVERY_MS;
    for (let ms = PAGE_DISCOVERY_MS; !signal.aborted; ms = Math.min(2 * ms, longestMs)) {
      await pause(ms, signal, true);
      await this.#greet(this.timeoutMs, true).catch(() => undefined);
    }
  }

  /** A browser may forbid its storage. */
  #storage<T>(use: (storage: Storage, name: string) => T): T | undefined {
    const name = this.storageName;
    try {
      return name && typeof document !== 'undefined' ? use(localStorage, name) : undefined;
    } catch {
      return undefined;
    }
  }
}

function replyOf({ result, error, problem }: Outcome): Reply {
  if (problem) return errorOf(problem);
  const reply = decode(result ?? null);
  if (error && isAbort(reply)) return [WarlockError.of(error)];
  return error && result === undefined ? WarlockError.of(error, 'executed') : reply;
}
