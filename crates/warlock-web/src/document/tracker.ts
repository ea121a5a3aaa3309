/** Counts the unsaved changes of a Yjs document, and knows why they are unsaved. */

import { WarlockError } from '../client/error.js';
import type { Http } from '../client/http/http.js';
import { statusOf, watchStatus, type SaveStatus, type StatusSource } from '../status.js';
import { inBackground, Listeners, type Timer } from '../util.js';
import { DocumentConnection } from './connection.js';
import { UnsavedMark } from './mark.js';
import type { FullProvider } from './provider.js';
import { confirmation } from './saved.js';

/** The type of message with which the gateway says why it has not stored an update. */
const DENIED = 2;

/** The reason of that message for a full document. Any other is about the user's rights. */
const FULL = /^a document has at most/;

/** The pause before denied changes are tried again. It doubles with each attempt. */
const RETRY_MIN_MS = 1000;
const RETRY_MAX_MS = 30_000;

export class DocumentTracker implements StatusSource {
  readonly #changes = new Listeners<void>();
  readonly #closing = new AbortController();
  readonly #connection: DocumentConnection;
  readonly #mark: UnsavedMark;
  /** The changes of this tab, and how many of them the gateway has confirmed. */
  #made = 0;
  #confirmed = 0;
  /** Only a confirmation clears the error, because a gateway may sync and then refuse a write. */
  #error: WarlockError | undefined;
  #isCurrent = false;
  #isAsking = false;
  /** Why this connection does not take the changes. */
  #denial: WarlockError | undefined;
  #retryMs = RETRY_MIN_MS;
  #retryTimer: Timer | undefined;

  constructor(
    private readonly name: string,
    private readonly provider: FullProvider,
    http: Http,
    storageName: string | undefined,
  ) {
    const { doc } = provider;
    this.#connection = new DocumentConnection(provider, http, (error) => this.#lose(error));
    const key = storageName && `${storageName} unsaved ${name}`;
    this.#mark = new UnsavedMark(key, this.#closing.signal, () => this.#inherit());
    if (this.#mark.isSet && doc.store.clients.size > 0) this.#made = 1;
    provider.messageHandlers[DENIED] = (_: unknown, { arr }: { arr: Uint8Array }) =>
      this.#deny(reasonOf(arr));
    provider.on('sync', () => provider.synced && this.#ask());
    provider.on('connection-close', () => (this.#denial = undefined));
    doc.on('update', this.#takeUpdate);
    doc.on('destroy', () => this.#lose(new WarlockError('closed', 'the document was destroyed')));
    const destroy = provider.destroy.bind(provider);
    provider.destroy = () => {
      doc.off('update', this.#takeUpdate);
      clearTimeout(this.#retryTimer);
      this.#closing.abort();
      destroy();
    };
    this.#announce();
    this.#ask();
  }

  get status(): SaveStatus {
    const [isCurrent, unsaved] = [this.#isCurrent, this.#made - this.#confirmed];
    return statusOf({ name: this.name, isCurrent, unsaved, error: this.#error, dropped: [] });
  }

  onStatus(listener: (status: SaveStatus) => void): () => void {
    return watchStatus(
      () => this.status,
      (changed) => this.#changes.add(changed),
      listener,
    );
  }

  /** A document keeps refused changes, so it has none to clear. */
  clearDropped(): void {}

  /** Resolves when the changes so far are confirmed, and the status says so. */
  async saved(): Promise<void> {
    const made = this.#made;
    await confirmation(this.provider);
    [this.#isCurrent, this.#confirmed] = [true, Math.max(made, this.#confirmed)];
    [this.#error, this.#denial, this.#retryMs] = [undefined, undefined, RETRY_MIN_MS];
    this.#announce();
  }

  readonly #takeUpdate = (_update: Uint8Array, origin: unknown): void => {
    if (origin === this.provider) return;
    this.#made += 1;
    this.#connection.noteChange();
    this.#announce();
    this.#ask();
  };

  /** The provider has the changes of the closed tab, but uploads them only when it connects. */
  #inherit(): void {
    this.#made += 1;
    this.#connection.restart();
    this.#announce();
  }

  /** One request is under way at a time. Without a connection, it waits for the next. */
  #ask(): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    this.saved().then(
      () => {
        this.#isAsking = false;
        if (this.#made > this.#confirmed) this.#ask();
      },
      (error: WarlockError) => {
        this.#isAsking = false;
        if (this.provider.synced && !this.provider.doc.isDestroyed) this.#retryLater(error);
      },
    );
  }

  #deny(reason: string): void {
    const isFull = FULL.test(reason);
    this.#denial = new WarlockError(isFull ? 'not-saved' : 'NOPERM', reason, 'not-executed', 403);
    this.#retryLater(this.#denial);
  }

  /** The gateway takes up a full document by itself, but checks rights once per connection. */
  #retryLater(error: WarlockError): void {
    this.#error = this.#denial ?? error;
    this.#announce();
    this.#retryTimer ??= inBackground(() => {
      this.#retryTimer = undefined;
      if (!this.#error) return;
      this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MAX_MS);
      if (this.#denial?.code === 'NOPERM') this.#connection.restart();
      else this.#ask();
    }, this.#retryMs);
  }

  #lose(error: WarlockError): void {
    [this.#error, this.#isCurrent] = [error, false];
    this.#announce();
  }

  #announce(): void {
    this.#mark.update(this.#made > this.#confirmed);
    // A listener must not run within a transaction of the document.
    queueMicrotask(() => this.#changes.emit());
  }
}

/** The message has two types of one byte each, the length as a variable integer, and the text. */
function reasonOf(message: Uint8Array): string {
  const lengthEnd = message.findIndex((byte, index) => index >= 2 && byte < 128);
  return new TextDecoder().decode(message.subarray(lengthEnd + 1));
}
