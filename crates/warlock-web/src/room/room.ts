/** One tab of a room. It connects the core in its worker with the links and the application. */

import { Credentials } from '../client/credentials.js';
import { WarlockError } from '../client/error.js';
import { Http } from '../client/http/http.js';
import type { Login } from '../client/login.js';
import { Nodes } from '../client/nodes.js';
import { checkOptions, Listeners, pause, randomId } from '../util.js';
import type { Input, Output, View } from './engine.js';
import { keysOf, linkOf, newSecret, parseLink, type Invitation, type Keys } from './invitation.js';
import { Links, type LinkEvents } from './links.js';
import { Log, type EntryListener, type Snapshots } from './log.js';
import { ServerLink } from './server.js';
import { Signals } from './signals.js';
import { statusOf, type Status } from './status.js';

/** How long the farewell gets to leave, before the links are closed. */
const FAREWELL_MS = 200;

/** How long a farewell through the gateway waits for the last packets, which it would cut off. */
const OVERTAKING_MS = 100;

/** How long a gateway may be silent before the next one is asked too. */
const HEDGE_MS = 1000;

const REFUSALS = {
  'room-full': 'the room has as many members as it can have',
  'no-id-left': 'the room has had 65,535 members: create a new one',
};

/** The login is that at the gateway. It needs `+@pubsub +@connection` and the channels `room:*`. */
export interface RoomOptions extends Login {
  /** Milliseconds after which `create` or `join` fails. The default is 10,000. */
  timeout?: number;
  /** STUN and TURN servers. Tabs on one network need none. */
  iceServers?: RTCIceServer[];
  /**
   * Without them, a room forgets its oldest entries once it has 1 MiB, counting 60 further bytes
   * for each. All tabs must have them, or none. Call `onEntry` before the first `append`.
   */
  snapshots?: Snapshots;
}

export interface CreateOptions extends RoomOptions {
  /** How many members vote, from 3 to 21. The default is 7. Up to 16 further members observe. */
  voters?: number;
  /**
   * Whether the node of the first gateway votes too, which must not be a load balancer. Two tabs
   * then survive the crash of one, and the room outlasts its last tab by 10 minutes. The node sees
   * the sizes and authors of entries, but cannot decrypt them.
   *
   * `create` fails with `not-found` unless the node has `gateway.rooms_max`, and with
   * `gateway-busy` if it votes in that many rooms with tabs.
   */
  server?: boolean;
}

const OPTIONS = 'user password token timeout iceServers snapshots';

/**
 * A log that browser tabs replicate in memory. It ends when its last member leaves or half of its
 * voters crash at once. It can also end if half of them close at the same moment while three or
 * more stay, or if one of two closes just as a third gets or loses its vote. A tab that was removed
 * joins again by itself, with its `id` and its waiting entries. A page that returns from the
 * browser's back/forward cache has left its room, so it is loaded again.
 *
 * The bundler must follow `new URL(..., import.meta.url)` to the worker and to `room.wasm`. Vite 6
 * needs `optimizeDeps: { exclude: ['warlock-web'] }`, and `build: { target: 'es2022' }` for an
 * `await` at the top level. A content security policy must allow `'wasm-unsafe-eval'`.
 *
 * Errors have these codes, besides those of a refused login:
 *
 * - `room-empty`: no tab has answered. The room has ended, or the link is wrong.
 * - `unreachable`: the gateway does not answer or does not allow the page's origin, the room has no
 *   majority, or WebRTC finds no route.
 * - `room-full`: the room has all its voters and 16 observers.
 * - `no-id-left`: the room has had 65,535 members. Create a new one.
 * - `snapshot`: `save` or `load` has thrown or is `async`, or the state is too large.
 * - `internal`: the worker cannot be loaded, or has failed.
 * - `closed`: the tab has left the room.
 */
export class Room {
  /** The page's address, with the secret in its fragment. Whoever has it can read and append. */
  readonly link: string;
  readonly #own = randomId();
  readonly #worker = new Worker(new URL('./worker.js', import.meta.url), { type: 'module' });
  readonly #log: Log;
  readonly #signals: Signals;
  readonly #links: Links;
  readonly #server: ServerLink | undefined;
  readonly #listeners = new Listeners<Status>();
  readonly #joined = Promise.withResolvers<void>();
  #status: Status = statusOf({ phase: 'joining', members: [] } as unknown as View, this.#own);
  #author = 0;
  #sayFarewell: (() => void) | undefined;
  #turns = Promise.resolve();

  private constructor(
    private readonly http: Http,
    prefix: string,
    invitation: Invitation,
    keys: Keys,
    { iceServers = [], snapshots }: RoomOptions,
  ) {
    const [channel, own] = [`${prefix}room:${keys.name}`, this.#own];
    const post = (input: Input) => this.#worker.postMessage(input);
    const events: LinkEvents = {
      opened: (peer) => post({ kind: 'opened', peer }),
      received: (peer, bytes) => post({ kind: 'packet', peer, bytes }),
      closed: (peer) => post({ kind: 'closed', peer }),
    };
    this.#signals = new Signals(http, channel, own, keys.signals, {
      opened: () => this.#links.review(),
      received: (from, message) => this.#status.error ?? this.#links.hear(from, message),
      left: (from, packet) => void pause(OVERTAKING_MS).then(() => events.received(from, packet)),
      refused: (error) => this.#joined.reject(error),
    });
    this.link = linkOf(invitation);
    this.#log = new Log(keys.entries, snapshots, { post, fail: (error) => void this.#end(error) });
    this.#links = new Links(own, { iceServers }, this.#signals, events);
    if (invitation.server) {
      const path = `/v1/rooms/${encodeURIComponent(channel)}`;
      const url = invitation.server.replace('http', 'ws') + path;
      this.#server = new ServerLink(http, url, ServerLink.greeting(keys.links, own), events);
    }
    this.#worker.onmessage = ({ data }: MessageEvent<Output[]>) =>
      (this.#turns = this.#turns.then(() => this.#takeTurn(data)).catch(reportError));
    this.#worker.onerror = () =>
      this.#take({ kind: 'failed', reason: 'its worker cannot be loaded' });
    // Firefox aborts one script of a tab that closes, at any point. The other listener then runs.
    for (const hide of [() => this.#hide(), () => this.#hide()]) {
      addEventListener('pagehide', hide, { signal: http.closing.signal });
    }
  }

  /** Opens a new room. A page that a gateway serves needs no URL. */
  static async create(
    urls?: string | readonly string[],
    options: CreateOptions = {},
  ): Promise<Room> {
    checkOptions('create', options, `${OPTIONS} voters server`);
    const { voters = 7, server = false, snapshots } = options;
    if (!Number.isInteger(voters) || voters < 3 || voters > 21) {
      throw new RangeError('a room has 3 to 21 voters');
    }
    const given = urls === undefined ? undefined : originsOf(urls);
    const first = server ? (given?.[0] ?? location.origin) : undefined;
    const invitation = {
      secret: newSecret(),
      urls: given,
      server: first,
      hasSnapshots: !!snapshots,
    };
    return Room.#enter(invitation, voters, options);
  }

  /**
   * Joins the room of a link. It resolves when this tab is a member and has the history.
   *
   * The option `urls` replaces the gateways of the link. A login is sent only to those, or to the
   * page's own origin.
   */
  static async join(
    link: string,
    options: RoomOptions & { urls?: string | readonly string[] } = {},
  ): Promise<Room> {
    checkOptions('join', options, `${OPTIONS} urls`);
    const { urls, server, ...rest } = parseLink(link);
    const own = options.urls === undefined ? undefined : originsOf(options.urls);
    const invitation = {
      ...rest,
      urls: own ?? (urls && originsOf(urls)),
      server: server && originsOf(server)[0],
    };
    const named = [...(invitation.urls ?? []), invitation.server ?? location.origin];
    // Anybody can make a link.
    if (
      (options.password ?? options.token) !== undefined &&
      named.some((it) => it !== location.origin && !own?.includes(it))
    ) {
      throw new TypeError(
        'a login goes only to the gateways in the option urls, and the link has others',
      );
    } else if (invitation.hasSnapshots !== !!options.snapshots) {
      throw new TypeError('join() needs the option snapshots if and only if create() had it');
    }
    return Room.#enter(invitation, 0, options);
  }

  static async #enter(invitation: Invitation, voters: number, options: RoomOptions): Promise<Room> {
    const { user, password, token, timeout = 10_000, snapshots } = options;
    if (typeof RTCPeerConnection === 'undefined')
      throw new Error('a room needs a browser with WebRTC');
    if (
      snapshots &&
      ![typeof snapshots.save, typeof snapshots.load].every((it) => it === 'function')
    ) {
      throw new TypeError('the option snapshots has the functions save and load');
    }
    // This throws for a malformed server.
    new RTCPeerConnection({ iceServers: options.iceServers ?? [] }).close();
    const [keys, module] = await Promise.all([keysOf(invitation.secret), compile()]);
    const nodes = new Nodes(invitation.urls ?? [location.origin]);
    const http = new Http(nodes, new Credentials({ user, password, token }), timeout, HEDGE_MS);
    const { gateways, prefix } = await http.read({ method: 'GET', path: '/v1/nodes' });
    if (!invitation.urls) nodes.learn(gateways as string[]);
    const room = new Room(http, prefix as string, invitation, keys, options);
    room.#worker.postMessage({ kind: 'start', peer: room.#own, voters, module });
    const timer = setTimeout(
      () => room.#joined.reject(room.#lateness()),
      Math.min(timeout, 2 ** 30),
    );
    try {
      // A room that was to have a server must not seem to have one.
      room.#server?.first.promise.catch(
        (error: unknown) => voters > 0 && room.#joined.reject(error),
      );
      await room.#joined.promise;
      return room;
    } catch (error) {
      void room.close();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** The `from` of this tab's entries. */
  get id(): number {
    return this.#author;
  }

  /** The number of entries that the room has had, as far as this tab has got. */
  get length(): number {
    return this.#log.length;
  }

  /** The members, and whether this tab can append. It does not show a gateway that is down. */
  get status(): Status {
    return this.#status;
  }

  /**
   * Calls `listener` with each entry, in the order that all tabs have. The first listener also gets
   * the history. Returns a function that removes it.
   */
  onEntry(listener: EntryListener): () => void {
    return this.#log.listen(listener);
  }

  /** Calls `listener` now, and whenever the status changes. Returns a function that removes it. */
  onStatus(listener: (status: Status) => void): () => void {
    const remove = this.#listeners.add(listener);
    listener(this.#status);
    return remove;
  }

  /**
   * Resolves when the entry is decided, and this tab has it. It waits while there is no master.
   * Each entry is applied once, and those of one tab keep their order. If the tab leaves first, the
   * entry is applied once or not at all.
   *
   * An entry has at most 64 KiB, and 16 MiB of them may wait.
   */
  async append(entry: Uint8Array | string): Promise<void> {
    return this.#log.append(entry);
  }

  /** Leaves the room. A page that closes does that by itself. */
  close(): Promise<void> {
    return this.#end(new WarlockError('closed', 'this tab has left the room'));
  }

  /** A page that closes cannot encrypt, so nothing is carried out before its farewell is ready. */
  async #takeTurn(outputs: Output[]): Promise<void> {
    for (const output of outputs) {
      if (output.kind !== 'farewell') {
        this.#take(output);
        continue;
      }
      const relay = await this.#signals.prepareFarewell(output.bytes);
      this.#sayFarewell = () => {
        this.#links.sendToAll(output.bytes);
        this.#server?.send(output.bytes);
        relay();
      };
    }
  }

  #take(output: Exclude<Output, { kind: 'farewell' }>): void {
    // After the farewell, nothing that the core does may be seen.
    if (this.#status.error) return;
    if (output.kind === 'send') {
      if (output.peer === this.#server?.peer) this.#server.send(output.bytes);
      else this.#links.send(output.peer, output.bytes);
    } else if (output.kind === 'view') {
      this.#show(output.view);
    } else if (output.kind === 'tick') {
      this.#links.review();
      this.#server?.review();
    } else if (output.kind === 'refused') {
      console.warn(`warlock: closing the link to a member of the room: ${output.reason}`);
      if (output.peer === this.#server?.peer) this.#server.drop();
      else this.#links.drop(output.peer);
    } else if (output.kind === 'failed') {
      void this.#end(new WarlockError('internal', `the room has failed: ${output.reason}`));
    } else {
      this.#log.take(output);
    }
  }

  #show(view: View): void {
    if (view.phase === 'room-full' || view.phase === 'no-id-left') {
      return void this.#end(new WarlockError(view.phase, REFUSALS[view.phase]));
    }
    this.#links.review(view);
    this.#log.after(() => {
      [this.#author, this.#status] = [view.author, statusOf(view, this.#own)];
      const lacksServer =
        view.author === 1 && this.#server && !view.members.some((it) => it.isServer && it.votes);
      if (view.phase === 'ready' && !lacksServer) this.#joined.resolve();
      this.#listeners.emit(this.#status);
    });
  }

  #lateness(): WarlockError {
    if (this.#status.members.length > 0) {
      return new WarlockError(
        'unreachable',
        'the room is slow or has lost its master: raise timeout',
      );
    }
    return this.#links.hasHeard || this.#server?.peer !== undefined
      ? new WarlockError(
          'unreachable',
          'no master has admitted this tab: the room has no majority, or is out of reach',
        )
      : new WarlockError(
          'room-empty',
          'nobody is in this room: it has ended, or the link is wrong',
        );
  }

  /** This peer never votes again. A page that comes back must therefore start anew. */
  #hide(): void {
    if (this.#status.error) this.#sayFarewell?.();
    void this.close();
    addEventListener('pageshow', () => location.reload(), { once: true });
  }

  async #end(error: WarlockError): Promise<void> {
    if (this.#status.error) return;
    const reason = error.code === 'closed' ? 'This tab has left the room.' : error.message;
    this.#status = { ...this.#status, phase: 'closed', ballot: null, reason, error };
    this.#sayFarewell?.();
    this.#worker.terminate();
    this.#log.stop(error);
    this.#joined.reject(error);
    this.#listeners.emit(this.#status);
    this.http.closing.abort();
    await pause(FAREWELL_MS);
    this.#links.close();
    this.#server?.drop();
  }
}

function originsOf(urls: string | readonly string[]): string[] {
  return [...new Nodes(typeof urls === 'string' ? urls.split(',') : urls).given];
}

async function compile(): Promise<WebAssembly.Module> {
  const url = new URL('./room.wasm', import.meta.url);
  const response = await fetch(url);
  return WebAssembly.compile(await response.arrayBuffer()).catch(() => {
    throw new Error(`${url.href} is not the module of rooms: let the bundler copy room.wasm`);
  });
}
