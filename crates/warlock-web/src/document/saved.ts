/** Asks the gateway whether the changes of a Yjs document are stored. */

import { WarlockError } from '../client/error.js';
import { errorOfClose, type Provider } from './provider.js';

/** The type of message with which the gateway says that earlier updates are stored. */
const SAVED = 102;

/** The requests of `saved` that have no answer yet, by their numbers. */
type Requests = Map<number, (refusal?: string) => void>;

const requestsOf = new WeakMap<Provider, Requests>();
const closeReasons = new WeakMap<Provider, string | undefined>();
let lastNumber = 0;

/** Resolves when the gateway has confirmed the changes so far. It implements `saved`. */
export function confirmation(provider: Provider): Promise<void> {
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

function reasonOf(provider: Provider): string {
  return closeReasons.get(provider) || 'the provider was disconnected';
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
  const failAll = () => requests.forEach((it) => it(reasonOf(provider)));
  const failIfEnded = () => provider.shouldConnect || failAll();
  provider.on('connection-close', (event) => {
    closeReasons.set(provider, (event as CloseEvent | null)?.reason);
    // The provider decides only after this event whether it connects again.
    queueMicrotask(errorOfClose(event)?.isPermanent ? failAll : failIfEnded);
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
