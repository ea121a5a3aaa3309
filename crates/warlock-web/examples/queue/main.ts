/** A queue for office hours. Start it with `scripts/example queue`. */

import { register } from 'warlock-web/app';
import { once, showRows } from '../page.js';
import { init, operations, type Queue, type Ticket } from './queue.js';

const byId = <T extends HTMLElement>(id: string) => document.getElementById(id) as T;

const app = register('queue', { init, operations });
const device = localStorage.getItem('device') ?? crypto.getRandomValues(new Uint32Array(2)).join();
localStorage.setItem('device', device);

/** Calls that the cluster has not confirmed. A reload would lose them. */
let unsaved = 0;

app.on('state', render);
app.on('connect', showStatus);
app.on('disconnect', ({ code }) => {
  if (code === 'outdated') location.reload();
  showStatus();
});
onbeforeunload = (event) => (unsaved > 0 && !app.isConnected ? event.preventDefault() : undefined);

byId('join').onsubmit = once(() => {
  const value = (id: string) => byId<HTMLInputElement>(id).value;
  report(app.call('join', { id: device, name: value('name'), question: value('question') }));
});
byId('next').onclick = once(() => report(app.call('next', app.state.current?.id ?? null)));

function render({ current, waiting }: Queue): void {
  const place = waiting.findIndex((ticket) => ticket.id === device) + 1;
  const hasTicket = place > 0 || current?.id === device;
  [byId('join').hidden, byId('place').hidden] = [hasTicket, !hasTicket];
  byId('place').textContent = place > 0 ? `You are number ${place}.` : 'It is your turn.';
  byId('current').replaceChildren(...(current ? describe(current) : ['Nobody']));
  byId('next').textContent = current && waiting.length === 0 ? 'Finish' : 'Call the next';
  // A button that is `disabled` would lose the focus.
  byId('next').ariaDisabled = `${!current && waiting.length === 0}`;
  byId('empty').hidden = waiting.length > 0;
  const keys = waiting.map((ticket) => JSON.stringify(ticket));
  showRows(byId('waiting'), keys, (_, place) => row(waiting[place]!));
  document.querySelectorAll('#waiting b').forEach((it, place) => (it.textContent = `${place + 1}`));
}

function row(ticket: Ticket): HTMLElement {
  const template = byId<HTMLTemplateElement>('entry').content.firstElementChild!;
  const item = template.cloneNode(true) as HTMLElement;
  item.classList.toggle('own', ticket.id === device);
  item.querySelector('span')!.replaceChildren(...describe(ticket));
  item.querySelector('button')!.hidden = ticket.id !== device;
  item.querySelector('button')!.onclick = once(() => report(app.call('leave', device)));
  return item;
}

/** What people type goes into `textContent`, so it never becomes markup. */
function describe({ name, question }: Ticket): HTMLElement[] {
  const element = (tag: string, textContent: string) =>
    Object.assign(document.createElement(tag), { textContent });
  return [element('bdi', name), element('small', question)];
}

function report(call: Promise<void>): void {
  byId('error').textContent = '';
  unsaved += 1;
  showStatus();
  void call
    .catch((error: Error) => (byId('error').textContent = error.message))
    .then(() => ((unsaved -= 1), showStatus()));
}

function showStatus(): void {
  const parts = [app.isConnected ? 'Connected' : 'Reconnecting'];
  if (unsaved > 0) parts.push(`${unsaved} unsaved`);
  byId('status').textContent = parts.join(', ');
  byId('status').classList.toggle('offline', !app.isConnected);
}
