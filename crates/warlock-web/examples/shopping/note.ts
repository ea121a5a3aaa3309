/** A Yjs text that the browser keeps until the cluster has it, and that knows whether it has. */

import type { Warlock } from 'warlock-web';
import { openDocument, saved } from 'warlock-web/yjs';
import { IndexeddbPersistence } from 'y-indexeddb';
import { WebsocketProvider } from 'y-websocket';
import * as Y from 'yjs';

export class Note {
  onChange: () => void = () => undefined;
  onRefusal: (error: Error) => void = () => undefined;
  /** Edits of this tab, and how many of them the cluster has confirmed. */
  #edits = 0;
  #confirmed = 0;

  private constructor(
    readonly text: Y.Text,
    private readonly provider: WebsocketProvider,
    /** The key in `localStorage` that tells a later visit of unsaved edits. */
    private readonly mark: string,
  ) {
    text.observe(({ transaction }) => transaction.local && this.#confirm());
    if (localStorage.getItem(mark)) this.#confirm();
  }

  static async open(warlock: Warlock, name: string): Promise<Note> {
    const doc = new Y.Doc();
    await new IndexeddbPersistence(name, doc).whenSynced;
    const provider = await openDocument(warlock, WebsocketProvider, name, doc);
    return new Note(doc.getText('note'), provider, `unsaved ${name}`);
  }

  get isSaved(): boolean {
    return this.#confirmed === this.#edits;
  }

  #confirm(): void {
    const edit = ++this.#edits;
    localStorage.setItem(this.mark, 'yes');
    this.onChange();
    const noteSaved = () => {
      this.#confirmed = Math.max(this.#confirmed, edit);
      if (this.isSaved) localStorage.removeItem(this.mark);
      this.onChange();
    };
    saved(this.provider).then(noteSaved, (error: Error) => this.onRefusal(error));
  }
}
