/** Optional conveniences for the unchanged `WebsocketProvider` of y-websocket. */

import { WarlockError } from './client/error.js';
import { webSocketClass } from './client/http/socket.js';
import type { Warlock } from './client/warlock.js';
import { isText, onAbort } from './util.js';

/** The type of message with which the gateway says that earlier updates are stored. */
const SAVED = 102;

/** What this module uses of a `WebsocketProvider`. */
export interface Provider {
  serverUrl: string;
  shouldConnect: boolean;
  readonly synced: boolean;
  readonly doc?: { readonly isDestroyed?: boolean };
  ws: { send(data: Uint8Array<ArrayBuffer>): void } | null;
  messageHandlers: unknown[];
  on(name: 'sync' | 'connection-close', listener: (event: unknown) => void): unknown;
  disconnect?(): void;
  destroy(): void;
}

interface ProviderOptions {
  protocols: string[];
  WebSocketPolyfill: typeof WebSocket;
}

/** The requests of `saved` that have no answer yet, by their numbers. */
type Requests = Map<number, (refusal?: string) => void>;

const requestsOf = new WeakMap<Provider, Requests>();
let lastNumber = 0;

/**
 * Makes a provider that has the login of `warlock`, and that moves on when its node fails. It takes
 * 30 seconds to notice a machine that has vanished without closing the connection.
 *
 * Documents have the format of Yjs 13, and a subdocument needs a provider of its own. A name has at
 * most 1,024 bytes. Once a document has 24 MiB, only deletions are stored, and refused changes
 * follow when they fit. An awareness state of more than 32 KiB is dropped.
 *
 * The gateway closes the connection with 4400 after an update that is malformed or nested more than
 * 1,000 levels deep, with 4413 after one of more than 24 MiB, and with 4409 or 4400 if the key
 * holds something else.
 */
export async function openDocument<Doc, P extends Provider>(
  warlock: Warlock,
  Class: new (url: string, name: string, doc: Doc, options: ProviderOptions) => P,
  name: string,
  doc: Doc,
): Promise<P> {
  // A URL cannot have these as a part of its path.
  if (!isText(name, 1024) || ['', '.', '..'].includes(name)) {
    throw new RangeError('the name of a document is a string of 1 to 1024 bytes, not . or ..');
  }
  const { nodes, protocols, closing } = warlock.http;
  let node = nodes.first;
  const url = () => `${node.replace('http', 'ws')}/v1/yjs`;
  const options = { protocols, WebSocketPolyfill: await webSocketClass(warlock.http) };
  const provider = new Class(url(), encodeURIComponent(name), doc, options);
  listen(provider);
  provider.on('connection-close', () => {
    if (provider.shouldConnect) nodes.demote(node);
    node = nodes.first;
    provider.serverUrl = url();
  });
  onAbort([closing.signal], () => provider.destroy());
  return provider;
}

/**
 * Resolves when all changes that this client has made so far are on the disks of a majority, with
 * the updates that they build on. It takes any `WebsocketProvider` of a gateway, and waits while
 * that is offline.
 *
 * It fails with `not-saved` if the gateway has refused a change, or if you disconnect or destroy
 * the provider or the document.
 */
export function saved(provider: Provider): Promise<void> {
  const requests = requestsOf.get(provider) ?? listen(provider);
  const number = (lastNumber = (lastNumber + 1) % 2 ** 28);
  return new Promise((resolve, reject) => {
    requests.set(number, (refusal) => {
      requests.delete(number);
      if (refusal === undefined) resolve();
      else reject(new WarlockError('not-saved', refusal));
    });
    if (provider.doc?.isDestroyed) requests.get(number)?.('the document was destroyed');
    // An observer of a type runs before the provider has sent the change.
    queueMicrotask(() => {
      if (provider.synced) ask(provider, number);
      else if (!provider.shouldConnect) requests.get(number)?.(reasonOf(provider));
    });
  });
}

const reasons = new WeakMap<Provider, string | undefined>();

function reasonOf(provider: Provider): string {
  return reasons.get(provider) || 'the provider was disconnected';
}

function listen(provider: Provider): Requests {
  const requests: Requests = new Map();
  requestsOf.set(provider, requests);
  provider.messageHandlers[SAVED] = (_: unknown, { arr }: { arr: Uint8Array }) => {
    const number = arr.subarray(1, -1).reduceRight((high, byte) => high * 128 + (byte & 127), 0);
    const refusal = 'the user may not write the document, or the document is full';
    requests.get(number)?.(arr.at(-1) === 1 ? undefined : refusal);
  };
  provider.on('sync', () => {
    if (provider.synced) requests.forEach((_, number) => ask(provider, number));
  });
  const failIfEnded = () =>
    provider.shouldConnect || requests.forEach((it) => it(reasonOf(provider)));
  // The provider decides only after this event whether it connects again.
  provider.on('connection-close', (event) => {
    reasons.set(provider, (event as CloseEvent | null)?.reason);
    queueMicrotask(failIfEnded);
  });
  // A provider that is offline emits no event when it is disconnected or destroyed.
  const disconnect = provider.disconnect?.bind(provider);
  provider.disconnect = () => (disconnect?.(), queueMicrotask(failIfEnded));
  return requests;
}

function ask(provider: Provider, number: number): void {
  const bytes = [0, 7, 14, 21].map((shift) => ((number >> shift) & 127) | (shift < 21 ? 128 : 0));
  provider.ws?.send(Uint8Array.of(SAVED, ...bytes));
}
