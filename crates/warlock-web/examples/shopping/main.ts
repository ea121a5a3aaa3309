/** A shopping list with a counter and a note. Start it with `scripts/example shopping`. */

import { connect } from 'warlock-web';
import { once, showRows } from '../page.js';
import { bind } from './binding.js';
import { Note } from './note.js';

const byId = <T extends HTMLElement>(id: string) => document.getElementById(id) as T;

/** An app may use only the keys and channels that begin with its name. */
const PREFIX = 'app:shopping:';

async function start(): Promise<void> {
  const warlock = await connect(undefined, { group: `${PREFIX}tabs` });
  const items = await warlock.objects.set(`${PREFIX}items`);
  const guests = await warlock.objects.counter(`${PREFIX}guests`);
  const note = await Note.open(warlock, `${PREFIX}note`);

  const showStatus = () => {
    const unsaved = items.unsaved + guests.unsaved + Number(!note.isSaved);
    const { peers } = warlock.objects;
    const saving = unsaved === 0 ? 'Saved' : `${unsaved} unsaved`;
    const broken = [items, guests].find(({ error }) => error);
    const state = items.isOnline ? saving : `Offline, ${saving.toLowerCase()}`;
    const parts = [broken ? `Cannot use ${broken.name}: ${broken.error!.detail}` : state];
    if (peers > 0) parts.push(`${peers} other ${peers === 1 ? 'tab' : 'tabs'}`);
    byId('status').textContent = parts.join(', ');
    byId('status').classList.toggle('offline', !items.isOnline || !!broken);
  };
  const row = (item: string) => {
    const template = byId<HTMLTemplateElement>('entry').content.firstElementChild!;
    const element = template.cloneNode(true) as HTMLElement;
    // What people type goes into `textContent`, so it never becomes markup.
    element.querySelector('span')!.textContent = item;
    element.querySelector('button')!.onclick = once(() => items.remove(item));
    return element;
  };
  items.onChange(() => {
    showRows(byId('items'), items.values(), row);
    byId('empty').hidden = items.size > 0;
  });
  // A counter has no minimum: two people can take the last guest away at the same time.
  const shortfall = () => (guests.bigValue < 0n ? -guests.bigValue : 0n);
  guests.onChange(() => {
    byId('guests').textContent = guests.error ? '?' : `${guests.bigValue + shortfall()}`;
    // A button that is `disabled` would lose the focus.
    byId('fewer').ariaDisabled = `${guests.bigValue <= 0n}`;
  });
  for (const object of [items, guests]) {
    object.onChange(showStatus);
    object.onUnconfirmed(({ error }) => fail(error));
  }

  byId<HTMLFormElement>('add').onsubmit = (event) => {
    event.preventDefault();
    const input = byId<HTMLInputElement>('item');
    if (input.value.trim()) items.add(input.value.trim());
    input.value = '';
  };
  byId('more').onclick = () => guests.error ?? guests.increment(1 + Number(shortfall()));
  byId('fewer').onclick = () => guests.bigValue > 0n && guests.decrement();

  note.onChange = showStatus;
  note.onRefusal = fail;
  bind(byId<HTMLTextAreaElement>('note'), note.text);
  document.querySelector('main')!.hidden = false;
  await keepFiles();
}

/** Lets the page load without a node. A browser allows that only on `https://` and `localhost`. */
async function keepFiles(): Promise<void> {
  if (!isSecureContext || navigator.serviceWorker.controller) return;
  const files = [...document.querySelectorAll('script[src], link[rel=stylesheet]')];
  const urls = files.map((file) => file.getAttribute('src') ?? file.getAttribute('href')!);
  await (await caches.open('files')).addAll([location.pathname, ...urls]);
  await navigator.serviceWorker.register('/offline.js');
}

function fail(error: Error): void {
  byId('error').textContent = error.message;
}

start().catch((error: Error) => {
  if (document.querySelector('main')!.hidden) byId('status').textContent = 'Not connected';
  fail(error);
});
