/** A queue for office hours. Start it with `scripts/example queue`. */

import { register, WarlockError } from 'warlock-web/app';
import { byId, element, keepFiles, keepFocus, once, showRows } from '../page.js';
import { showStatus } from '../status.js';
import { deviceOf, init, operations, version, type Queue, type Ticket } from './queue.js';

const random = () => crypto.getRandomValues(new Uint8Array(8)).toHex();

const app = register('queue', { init, operations, version });
const device = localStorage.getItem('device') ?? random();
localStorage.setItem('device', device);

showStatus(app);
app.on('state', (queue) => keepFocus(() => render(queue)));
// A page that is outdated from its start would only load the same files again.
app.on('connect', () => app.on('disconnect', reloadIfOutdated));
// A reload would lose the calls that wait.
onbeforeunload = (event) => {
  const { state, unsaved } = app.status;
  if (unsaved > 0 && state !== 'unsaved') event.preventDefault();
};

byId('join').onsubmit = once(() => {
  const value = (id: string) => byId<HTMLInputElement>(id).value;
  const id = `${device}:${random()}`;
  report(app.call('join', { id, name: value('name'), question: value('question') }));
});
byId('next').onclick = once(() => {
  const { current, waiting } = app.state;
  if (current) report(app.call('next', current.id));
  else if (waiting[0]) report(app.call('first', waiting[0].id));
});
void keepFiles();

function reloadIfOutdated({ code }: WarlockError): void {
  if (code === 'outdated') location.reload();
}

function isOwn(ticket: Ticket | null): boolean {
  return ticket !== null && deviceOf(ticket.id) === device;
}

function render({ current, waiting }: Queue): void {
  const place = waiting.findIndex(isOwn) + 1;
  const hasTicket = place > 0 || isOwn(current);
  document.querySelector('main')!.hidden = false;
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
  item.classList.toggle('own', isOwn(ticket));
  item.querySelector('span')!.replaceChildren(...describe(ticket));
  item.querySelector('button')!.hidden = !isOwn(ticket);
  item.querySelector('button')!.onclick = once(() => report(app.call('leave', ticket.id)));
  return item;
}

function describe({ name, question }: Ticket): HTMLElement[] {
  return [element('bdi', name), element('small', question)];
}

/** Shows what the rules of the queue throw. The status has the errors of the cluster. */
function report(call: Promise<void>): void {
  byId('error').textContent = '';
  call.catch((error: Error) => {
    if (!(error instanceof WarlockError)) byId('error').textContent = error.message;
  });
}
