/** A chat whose tabs agree on the order of its lines. Start it with `scripts/example chat`. */

import { Room, type Member, type Status, type WarlockError } from 'warlock-web/room';
import { byId, element } from '../page.js';

/** Lines that the page keeps. */
const LINES_MAX = 2000;

/** Every change of the members has an election, which is not worth a message. */
const QUIET_MS = 300;

/** Whether the next frame scrolls to the last line, if lines have come since the last one. */
let follows: boolean | undefined;

if (location.hash) void enter(() => Room.join(location.href));
else byId('open').hidden = false;
onhashchange = () => location.reload();

byId('open').onsubmit = (event) => {
  event.preventDefault();
  void enter(() => Room.create(undefined, { server: byId<HTMLInputElement>('server').checked }));
};

async function enter(open: () => Promise<Room>): Promise<void> {
  [byId('open').hidden, byId('status').textContent, byId('error').textContent] = [
    true,
    'Joining',
    '',
  ];
  try {
    chat(await open());
  } catch (error) {
    [byId('open').hidden, byId('status').textContent] = [false, ''];
    byId('error').textContent =
      `Cannot enter: ${(error as WarlockError).detail ?? (error as Error).message}.`;
  }
}

function chat(room: Room): void {
  history.replaceState(null, '', room.link);
  byId<HTMLAnchorElement>('link').href = room.link;
  document.querySelector('main')!.hidden = false;
  byId('line').focus();

  let [waiting, timer] = [0, 0];
  const showCounts = () => {
    byId('length').textContent = count(room.length, 'line');
    const shown = byId('lines').childElementCount;
    byId('older').textContent =
      shown > 0 && shown < room.length
        ? `Only the last ${shown.toLocaleString('en')} lines are shown.`
        : '';
    byId('waiting').textContent = waiting > 0 ? `${count(waiting, 'line')} not decided yet` : '';
  };
  showCounts();
  room.onEntry((entry, from) => {
    showLine(new TextDecoder().decode(entry), from, from === room.id);
    showCounts();
  });
  room.onStatus((status) => {
    clearTimeout(timer);
    timer = setTimeout(() => showStatus(status), status.phase === 'electing' ? QUIET_MS : 0);
  });
  byId('say').onsubmit = (event) => {
    event.preventDefault();
    const input = byId<HTMLInputElement>('line');
    if (!input.value.trim()) return;
    room.append(input.value).then(
      () => ((waiting -= 1), showCounts()),
      (error: Error) => (byId('error').textContent = error.message),
    );
    [input.value, waiting] = ['', waiting + 1];
    showCounts();
  };
}

function showLine(text: string, from: number, isOwn: boolean): void {
  const [lines, line, author] = [byId('lines'), element('li', ''), element('b', `Tab ${from}`)];
  author.classList.toggle('own', isOwn);
  line.append(author, element('bdi', text));
  followLines(lines, isOwn);
  lines.append(line);
  if (lines.childElementCount > LINES_MAX) lines.firstElementChild!.remove();
}

/** Shows the new lines in the next frame, unless the reader has scrolled up. */
function followLines(lines: HTMLElement, isOwn: boolean): void {
  if (follows === undefined) {
    follows = lines.scrollTop + lines.clientHeight >= lines.scrollHeight - 4;
    requestAnimationFrame(() => {
      if (follows) lines.scrollTop = lines.scrollHeight;
      follows = undefined;
    });
  }
  follows ||= isOwn;
}

function showStatus({ phase, reason, members, ballot, survives }: Status): void {
  const name = ({ id, isServer }: Member) => (isServer ? 'Server' : `Tab ${id}`);
  const role = ({ isMaster, votes }: Member) =>
    isMaster ? 'master' : votes ? 'voter' : 'observer';
  const [own, master] = [members.find((it) => it.isSelf), members.find((it) => it.isMaster)];
  byId('status').textContent =
    phase === 'ready' && master ? `${name(master)} is master` : 'No master';
  byId('status').classList.toggle('trouble', phase !== 'ready');
  byId('error').textContent = reason;
  byId('role').textContent = own ? `${name(own)}, ${role(own)}` : 'No member';
  byId('members').textContent = members.map((it) => `${name(it)} (${role(it)})`).join(', ');
  byId('ballot').textContent = ballot ?? 'None';
  byId('survives').textContent =
    survives > 0 ? `A crash of ${count(survives, 'voter')}` : 'No crash, but tabs may close';
}

function count(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? '' : 's'}`;
}
