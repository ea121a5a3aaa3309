/** A WebSocket that moves to another node when its own fails or falls silent. */

import { isRefusal } from '../../status.js';
import { onAbort, pause, type Signal } from '../../util.js';
import { closedError, WarlockError, type Problem } from '../error.js';
import type { Endpoint } from '../nodes.js';
import { nodeProcess, type Outgoing } from '../system.js';
import { diagnose, isLockout } from './diagnosis.js';
import type { Http } from './http.js';
import { pinnedTo } from './request.js';

/** Connections are cheap, so a second node is tried soon. */
const CONNECT_HEDGE_MS = 100;
const CONNECT_MAX_MS = 5000;

/** Pings without any message, after which the node counts as gone. */
const MISSED_MIN = 3;
const MISSED_MAX = 200;

const BACKOFF_MAX_MS = 2000;

export interface Route<Incoming> {
  /** The path and query of the next connection. */
  path(): string;
  ping: object;
  pingMs: number;
  opened?(): void;
  received(message: Incoming): void;
  /** The connection has ended, or none can be made. An open `Socket` then tries again. */
  lost(error: WarlockError): void;
  /** The socket is still connecting, and a request has failed with this error meanwhile. */
  stalled?(error: WarlockError): void;
}

type Configurable = new (url: string | URL, protocols: unknown, options: object) => WebSocket;

/** Node's own `WebSocket` takes neither a CA nor an address, and cannot drop a dead peer. */
export async function webSocketClass(
  { credentials }: Http,
  address?: string,
  isBackground = false,
): Promise<typeof WebSocket> {
  if (!nodeProcess) return WebSocket;
  // A bundler would follow a constant name, also after the package's own has inlined it.
  const name = ['ws'].join();
  const module: unknown = await import(/* @vite-ignore */ /* webpackIgnore: true */ name).catch(
    () => {
      const detail = 'this needs the package ws: in a bundle, mark warlock-web as external';
      throw new WarlockError('ERR', detail, 'not-executed', 400);
    },
  );
  const finishRequest = (request: Outgoing) => {
    if (isBackground) request.on('socket', (socket: { unref(): void }) => socket.unref());
    request.end();
  };
  // Compression would use the thread pool.
  const options = { ...pinnedTo(address), finishRequest, perMessageDeflate: false };
  return class extends (module as { default: Configurable }).default {
    constructor(url: string | URL, protocols?: string | string[]) {
      super(url, protocols, { ...credentials.current.pems, ...options });
    }
  } as typeof WebSocket;
}

export class Socket<Incoming> {
  readonly #ending = new AbortController();
  #current: { socket: WebSocket; drop(error: WarlockError): void } | undefined;
  /** The limit grows while connections time out, because one large message may take that long. */
  #missedMax = MISSED_MIN;

  constructor(
    private readonly http: Http,
    private readonly route: Route<Incoming>,
  ) {
    const undo = onAbort([http.closing.signal], () => this.close());
    void this.#run().finally(undo);
  }

  get isOpen(): boolean {
    return this.#current !== undefined;
  }

  /** A message without a connection is dropped. */
  send(message: object): void {
    this.#current?.socket.send(JSON.stringify(message));
  }

  /** Connects anew, with the path that the route has then. */
  restart(): void {
    this.#current?.drop(new WarlockError('restarted', 'the connection is made again'));
  }

  close(): void {
    this.#ending.abort();
    this.restart();
  }

  async #run(): Promise<void> {
    const { signal } = this.#ending;
    for (let failures = 0; !signal.aborted; failures += 1) {
      const began = performance.now();
      const error = await this.#connect().catch((it: WarlockError) => it);
      if (signal.aborted) return;
      if (!error) continue;
      this.route.lost(error);
      if (performance.now() - began > BACKOFF_MAX_MS && !isRefusal(error)) failures = 0;
      if (failures > 1) await pause(Math.min(10 * 2 ** failures, BACKOFF_MAX_MS), signal);
    }
  }

  /**
   * Connects, and resolves with the reason when that connection has ended. After a lockout it
   * resolves without one, as soon as the gateways take the client again.
   */
  async #connect(): Promise<WarlockError | undefined> {
    const [connecting, diagnosing] = [new AbortController(), new AbortController()];
    const stop = () => (connecting.abort(), diagnosing.abort());
    const undo = onAbort([this.#ending.signal], stop);
    let refusal: WarlockError | undefined;
    const diagnosis = diagnose(this.http, diagnosing.signal, (error) => {
      if (!isRefusal(error)) return this.route.stalled?.(error);
      refusal ??= error;
      connecting.abort();
      if (isLockout(refusal)) this.route.lost(error);
    });
    const attempt = async (endpoint: Endpoint, over: Signal) => {
      const { url, address } = endpoint;
      const Class = await webSocketClass(this.http, address);
      if (over.aborted) throw closedError();
      return new Promise<{ ended: Promise<WarlockError> }>((resolve, reject) => {
        const socket = new Class(
          url.replace('http', 'ws') + this.route.path(),
          this.http.protocols,
        );
        const fail = () => {
          clearTimeout(timer);
          keep();
          discard(socket);
          this.http.credentials.refreshIfOld(0);
          reject(new WarlockError('unreachable', `cannot open a WebSocket to ${url}`));
        };
        const timer = setTimeout(fail, CONNECT_MAX_MS);
        const keep = onAbort([over], fail);
        socket.onerror = socket.onclose = fail;
        socket.onopen = () => {
          if (this.#current) return fail();
          clearTimeout(timer);
          keep();
          resolve({ ended: this.#serve(endpoint, socket) });
        };
      });
    };
    const race = { hedgeMs: CONNECT_HEDGE_MS, timeoutMs: Infinity, signal: connecting.signal };
    try {
      const { ended } = await this.http.nodes.race(attempt, race);
      stop();
      return await ended;
    } catch (error) {
      this.restart();
      if (!refusal || !isLockout(refusal)) return refusal ?? (error as WarlockError);
      await diagnosis;
      return undefined;
    } finally {
      stop();
      undo();
    }
  }

  #serve(endpoint: Endpoint, socket: WebSocket): Promise<WarlockError> {
    const { url } = endpoint;
    return new Promise((resolve) => {
      let missed = 0;
      const drop = (error: WarlockError) => {
        clearInterval(timer);
        discard(socket);
        this.#current = undefined;
        if (error.code !== 'restarted' && !error.isPermanent) this.http.nodes.demote(endpoint);
        resolve(error);
      };
      // The timer counts pings and not time, because a browser may have held this page up.
      const timer = setInterval(() => {
        if (++missed < this.#missedMax) return this.send(this.route.ping);
        this.#missedMax = Math.min(2 * this.#missedMax, MISSED_MAX);
        drop(new WarlockError('unreachable', `${url} does not answer`));
      }, this.route.pingMs);
      socket.onerror = socket.onclose = () =>
        drop(new WarlockError('unreachable', `the connection to ${url} has ended`));
      socket.onmessage = ({ data }) => {
        const message = JSON.parse(data as string) as { kind?: string; type?: string };
        if ((message.kind ?? message.type) === 'pong' && missed <= 1) {
          this.#missedMax = Math.max(this.#missedMax - 1, MISSED_MIN);
        }
        missed = 0;
        // In signalling, any peer could publish a message with that kind.
        const isError = message.kind === 'error' && message.type === undefined;
        if (isError) drop(WarlockError.of(message as unknown as Problem));
        else this.route.received(message as Incoming);
      };
      this.#current = { socket, drop };
      this.route.opened?.();
    });
  }
}

export function discard(socket: WebSocket): void {
  socket.onopen = socket.onmessage = socket.onclose = null;
  socket.onerror = () => undefined;
  // Node would wait half a minute for a dead peer, and keep the process alive meanwhile.
  const terminate = (socket as { terminate?: () => void }).terminate?.bind(socket);
  if (terminate) terminate();
  else socket.close();
}
