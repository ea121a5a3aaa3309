/**
 * The stream of a session over a WebSocket. Without one, as in a bundle that lacks `ws` or behind a
 * proxy that refuses upgrades, the stream is made of server-sent events, and renewals are requests.
 */

import { Ending, onAbort } from '../../util.js';
import { abortedError, WarlockError, type Problem } from '../error.js';
import type { Endpoint } from '../nodes.js';
import type { SessionChange, SessionEvent, Stream, Watch } from '../transport.js';
import { toText } from '../values.js';
import { errorOf, type Http } from './http.js';
import { decode } from './json.js';
import { discard, webSocketClass } from './socket.js';

type Renew = (lowest: number) => Promise<number>;

interface Message {
  kind: string;
  owner?: unknown;
  token?: number | null;
  time?: number | null;
  cause?: string;
  by?: unknown;
  reason?: unknown;
  values?: unknown[];
  last_token?: number;
  requests?: Message[];
}

export function parseEvent(json: unknown): SessionEvent {
  const message = json as Message;
  const text = (value: unknown) => toText(decode(value ?? '') as string);
  const requestOf = ({ owner, token, time }: Message) => {
    return { owner: text(owner), token: token ?? 0, time: time ?? 0 };
  };
  const { kind, cause = '', by, reason, last_token: lastToken = 0, requests = [] } = message;
  const own = requestOf(message);
  if (kind === 'snapshot')
    return { kind, time: own.time, lastToken, requests: requests.map(requestOf) };
  const details = {
    cause,
    by: text(by),
    reason: text(reason),
    values: message.values?.map(decode),
  };
  return { kind: kind as SessionChange['kind'], ...own, ...details };
}

export class HttpStream implements Stream {
  readonly #closing = new Ending();
  readonly #path: string;
  /** The renewals that a WebSocket has not answered yet. */
  readonly #renewals: PromiseWithResolvers<number>[] = [];
  readonly #opening: Promise<Renew>;
  #error: WarlockError | undefined;

  constructor(
    private readonly http: Http,
    private readonly endpoint: Endpoint,
    private readonly watch: Watch,
  ) {
    this.#path = `/v1/sessions/${watch.session}/stream?noloop=${watch.omitsOwn}`;
    onAbort(
      [this.#closing],
      onAbort([http.closing.signal], () => this.close()),
    );
    // The request for events also tells why a handshake was refused, which a browser hides.
    this.#opening = this.#openSocket().catch(() => this.#openEvents());
  }

  async renew(lowest: number): Promise<number> {
    const renew = await this.#opening;
    if (this.#error) throw this.#error;
    return renew(lowest);
  }

  close(): void {
    this.#error ??= abortedError();
    this.#closing.abort();
    for (const renewal of this.#renewals.splice(0)) renewal.reject(this.#error);
  }

  async #openSocket(): Promise<Renew> {
    const { http, endpoint } = this;
    const Class = await webSocketClass(http, endpoint.address, true);
    if (this.#error) throw this.#error;
    const socket = new Class(endpoint.url.replace('http', 'ws') + this.#path, http.protocols);
    const opened = Promise.withResolvers<unknown>();
    socket.onopen = opened.resolve;
    socket.onerror = socket.onclose = opened.reject;
    socket.onmessage = ({ data }) => this.#receive(data as string);
    onAbort([this.#closing], () => (discard(socket), opened.reject(this.#error)));
    await opened.promise;
    if (!this.#error) socket.onerror = socket.onclose = () => this.#fail();
    return (lowest) => {
      const renewal = Promise.withResolvers<number>();
      this.#renewals.push(renewal);
      socket.send(JSON.stringify({ kind: 'renew', ...(lowest > 0 ? { lowest } : {}) }));
      return renewal.promise;
    };
  }

  async #openEvents(): Promise<Renew> {
    const { http, endpoint } = this;
    if (this.#error) throw this.#error;
    const reader = await http.listen(endpoint, this.#path, this.#closing, true);
    const follow = async () => {
      for (let events; (events = await reader.read());) {
        for (const { data } of events) if (data) this.#receive(data);
      }
    };
    void follow().finally(() => this.#fail());
    return async (lowest) => {
      const options = lowest > 0 ? ['LOWEST', lowest] : [];
      const body = ['SESSION.RENEW', this.watch.session, ...options, 'WITHTIME'];
      const request = { method: 'POST', path: '/v1/command', body, isBackground: true };
      return (await http.attempt(endpoint, request, this.#closing))['result'] as number;
    };
  }

  #receive(text: string): void {
    let message: Message;
    try {
      message = JSON.parse(text) as Message;
    } catch {
      return this.#fail();
    }
    if (message.kind === 'renewed') this.#renewals.shift()?.resolve(message.time!);
    else if (message.kind === 'error') this.#fail(errorOf(message as unknown as Problem));
    else this.watch.onEvent(parseEvent(message));
  }

  #fail(error?: WarlockError): void {
    if (this.#error) return;
    const detail = `the connection to ${this.endpoint.url} has ended`;
    this.#error = error ?? new WarlockError('unreachable', detail);
    this.http.credentials.refreshIfOld(0);
    this.close();
    this.watch.onClose();
  }
}
