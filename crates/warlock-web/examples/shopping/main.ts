/** A shopping list with a counter and a note. Start it with `scripts/example shopping`. */

import { combineStatus, connect } from 'warlock-web';
import { documentStatus, openDocument } from 'warlock-web/yjs';
import { IndexeddbPersistence } from 'y-indexeddb';
import { WebsocketProvider } from 'y-websocket';
import * as Y from 'yjs';
import { byId, keepFiles, keepFocus, once, showRows } from '../page.js';
import { showStatus } from '../status.js';
import { bind } from './binding.js';

/** An app may use only the keys and channels that begin with its name. */
const PREFIX = 'app:shopping:';

const warlock = await connect(undefined, { group: `${PREFIX}tabs`, offlineFirst: true });
const doc = new Y.Doc();
const [items, guests] = await Promise.all([
  warlock.objects.set(`${PREFIX}items`),
  warlock.objects.counter(`${PREFIX}guests`),
  // The browser keeps the note, so that a reload loses no unsaved text.
  new IndexeddbPersistence(`${PREFIX}note`, doc).whenSynced,
]);
const note = await openDocument(warlock, WebsocketProvider, `${PREFIX}note`, doc);
showStatus(combineStatus(items, guests, documentStatus(note)));

items.onChange(() => {
  keepFocus(() => {
    showRows(byId('items'), items.values(), row);
    byId('empty').hidden = items.size > 0 || items.error !== undefined;
  });
  // A button that is `disabled` would lose the focus.
  byId('put').ariaDisabled = `${items.error !== undefined}`;
  const { peers } = warlock.objects;
  byId('peers').textContent = peers > 0 ? `${peers} other ${peers === 1 ? 'tab' : 'tabs'}` : '';
});
byId('add').onsubmit = (event) => {
  event.preventDefault();
  const input = byId<HTMLInputElement>('item');
  if (items.error) return;
  if (input.value.trim()) items.add(input.value.trim().toWellFormed());
  input.value = '';
};

// A counter has no minimum: two people can take the last guest away at the same time.
const shortfall = () => (guests.bigValue < 0n ? -guests.bigValue : 0n);
guests.onChange(() => {
  byId('guests').textContent = guests.error ? '?' : `${guests.bigValue + shortfall()}`;
  byId('more').ariaDisabled = `${guests.error !== undefined}`;
  byId('fewer').ariaDisabled = `${guests.error !== undefined || guests.bigValue <= 0n}`;
});
byId('more').onclick = () => guests.error ?? guests.increment(1 + Number(shortfall()));
byId('fewer').onclick = () => guests.error ?? (guests.bigValue > 0n && guests.decrement());

bind(byId<HTMLTextAreaElement>('note'), doc.getText('note'));
document.querySelector('main')!.hidden = false;
await keepFiles();

function row(item: string): HTMLElement {
  const template = byId<HTMLTemplateElement>('entry').content.firstElementChild!;
  const element = template.cloneNode(true) as HTMLElement;
  // What people type goes into `textContent`, so it never becomes markup.
  element.querySelector('span')!.textContent = item;
  element.querySelector('button')!.onclick = once(() => items.error ?? items.remove(item));
  return element;
}
