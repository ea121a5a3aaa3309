/** Optional conveniences for the unchanged `WebsocketProvider` of y-websocket. */

import { webSocketClass } from './client/http/socket.js';
import type { Warlock } from './client/warlock.js';
import { serverUrlOf } from './document/connection.js';
import type { FullProvider, Provider } from './document/provider.js';
import { confirmation } from './document/saved.js';
import { DocumentTracker } from './document/tracker.js';
import type { StatusSource } from './status.js';
import { isText, onAbort } from './util.js';

export type { Provider };

interface ProviderOptions {
  protocols: string[];
  WebSocketPolyfill: typeof WebSocket;
}

const trackers = new WeakMap<Provider, DocumentTracker>();

/**
 * Makes a provider that has the login of `warlock`, and that moves on when its node fails. It takes
 * 30 seconds to notice a machine that has vanished without closing the connection.
 *
 * Documents have the format of Yjs 13, and a subdocument needs a provider of its own. A name has at
 * most 1,024 bytes. Once a document has 24 MiB, only deletions are stored, and refused changes
 * follow when they fit. An awareness state of more than 32 KiB is dropped.
 *
 * The gateway closes the connection with 4409 or 4400 if the key holds something else. This
 * provider keeps trying until the key is repaired. The gateway also closes it with 4400 after an
 * update that is malformed or nested more than 1,000 levels deep, and with 4413 after one of more
 * than 24 MiB. The provider then tries again at the next change of the document.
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
  const { http, storageName } = warlock;
  const options = { protocols: http.protocols, WebSocketPolyfill: await webSocketClass(http) };
  const path = encodeURIComponent(name);
  const provider = new Class(serverUrlOf(http.nodes.first), path, doc, options);
  const full = provider as Provider as FullProvider;
  // The tabs of a browser must share a channel, also if they begin with different nodes.
  useChannel(full, `${serverUrlOf(http.nodes.given[0]!)}/${path}`);
  trackers.set(provider, new DocumentTracker(name, full, http, storageName));
  onAbort([http.closing.signal], () => provider.destroy());
  return provider;
}

/**
 * Resolves when all changes that this client has made so far are on the disks of a majority, with
 * the updates that they build on. It takes any `WebsocketProvider` of a gateway, and waits while
 * that is offline or a quota is full.
 *
 * It fails with `not-saved` if the gateway has refused a change, or if you disconnect or destroy
 * the provider or the document.
 */
export function saved(provider: Provider): Promise<void> {
  return trackers.get(provider)?.saved() ?? confirmation(provider);
}

/**
 * The status of the document of a provider from `openDocument`. Each transaction counts as one
 * unsaved change, and so does what an earlier visit or a closed tab has left unsaved. No change is
 * ever dropped: the document keeps it, and uploads it when the cluster takes it.
 */
export function documentStatus(provider: Provider): StatusSource {
  const tracker = trackers.get(provider);
  if (tracker) return tracker;
  throw new TypeError('documentStatus() takes the provider that openDocument() resolves with');
}

function useChannel(provider: FullProvider, channel: string): void {
  if (!provider.bcconnected || provider.bcChannel === channel) return;
  provider.disconnectBc();
  provider.bcChannel = channel;
  provider.connectBc();
}
