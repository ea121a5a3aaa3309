// The history of locks: a timeline and a table for one lock, and the recent losses of all.

import { command } from '../lib/api.js';
import { name, plain } from '../lib/bytes.js';
import { h, svg } from '../lib/dom.js';
import { clock, dateTime, duration } from '../lib/format.js';
import { badge, card, empty, link, muted, pager, table, twoLines } from '../lib/parts.js';
import { address, live } from '../lib/view.js';

/**
 * @typedef {{name: string, owner: string, user: string, token: number, granted: string | null,
 *   waited_ms: number | null, held_ms: number | null, ended: string | null,
 *   ended_at: string | null, renewed?: string, by?: string, reason?: string}} Hold
 * @typedef {{from: string | null, to: string, reason: string, missing: string[]}} Gap
 * @typedef {{holds: Hold[], gaps: Gap[]}} History
 */

const HOLDS = 50;
const LOSSES = 20;

/** `warlock-admin history` shows UTC. */
const ZONE = `times in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`;

/** @type {Record<string, 'good' | 'warn'>} */
const TONES = { released: 'good', 'session-closed': 'warn', forced: 'warn' };

/** @type {Record<string, string>} */
const REASONS = {
  away: 'This node has no record of that time. warlock-admin history asks all nodes.',
  dropped: 'This node has dropped them.',
  count: 'warlock-admin history lists more.',
};

/**
 * @param {import('../lib/view.js').Page} page
 * @param {import('../lib/api.js').Command} words
 * @param {(history: History) => import('../lib/dom.js').Child} render
 */
const follow = (page, words, render) =>
  live(
    { ...page, noteFresh() {} },
    { every: 2000, load: async () => JSON.parse(await command('LOCK.HISTORY', ...words)), render },
  );

/** @param {import('../lib/view.js').Page} page @param {import('../lib/bytes.js').Text} lock */
export const historyOf = (page, lock) =>
  follow(page, [lock, 'COUNT', HOLDS], ({ holds, gaps }) =>
    card(
      'History',
      muted(`as this node has recorded it; ${ZONE}`),
      holds.length > 0
        ? [timeline(holds, gaps), holdTable(holds, false)]
        : empty('No hold is on record', 'Locks made with SET NX are keys, and have no history.'),
      gaps.map(note),
    ),
  );

/** @param {import('../lib/view.js').Page} page @param {string} prefix */
export const losses = (page, prefix) =>
  follow(
    page,
    [prefix, 'PREFIX', 'LOST', 'COUNT', LOSSES],
    ({ holds, gaps }) =>
      holds.length + gaps.length > 0 &&
      card(
        'Lost locks',
        muted(`ended without a release; ${ZONE}`),
        holds.length > 0 && holdTable(holds, true),
        gaps.map(note),
      ),
  );

/** @param {Hold} hold */
const toneOf = ({ ended }) => (ended === null ? 'info' : (TONES[ended] ?? 'bad'));

/** @param {Hold} hold */
const endOf = ({ ended }) => ended?.replace('-', ' ') ?? 'still held';

/** @param {string} date */
const shown = (date) => dateTime(new Date(date));

/** @param {number | null} ms */
const span = (ms) => (ms === null ? muted('unknown') : ms < 1000 ? `${ms}\u00a0ms` : duration(ms));

/** One bar for each hold, in as few lanes as it takes. @param {Hold[]} holds @param {Gap[]} gaps */
function timeline(holds, gaps) {
  const bars = holds.flatMap((hold) => {
    const from = Date.parse(hold.granted ?? hold.ended_at ?? '');
    return isNaN(from) ? [] : [{ hold, from, to: from + (hold.held_ms ?? 0) }];
  });
  if (bars.length === 0) return null;
  bars.sort((one, other) => one.from - other.from);
  const [first, last] = [bars[0].from, Math.max(...bars.map((it) => it.to))];
  const at = (/** @type {number} */ ms) =>
    (99.5 * Math.max(0, Math.min(last, ms) - first)) / Math.max(1, last - first);
  /** @param {number} from @param {number} to */
  const extent = (from, to) => ({
    x: `${at(from)}%`,
    width: `${Math.max(at(to) - at(from), 0.5)}%`,
  });
  /** @type {number[]} */
  const ends = [];
  const shapes = bars.map(({ hold, from, to }) => {
    const free = ends.findIndex((end) => end <= from);
    const lane = free < 0 ? ends.length : free;
    ends[lane] = to;
    const title = svg('title', null, `${plain(hold.owner)}: ${endOf(hold)}`);
    const place = { ...extent(from, to), y: 6 + 22 * lane, height: 18, rx: 2 };
    return svg(`rect.${toneOf(hold)}`, place, title);
  });
  const holes = gaps.flatMap(({ from, to }) => {
    const place = { ...extent(from ? Date.parse(from) : first, Date.parse(to)), height: '100%' };
    const title = svg('title', null, 'Holds may be missing here.');
    return Date.parse(to) > first ? [svg('rect.gap', place, title)] : [];
  });
  const label = 'A timeline of the holds in the table below';
  return h(
    'div.holds',
    null,
    svg('svg', { height: 8 + 22 * ends.length, role: 'img', 'aria-label': label }, holes, shapes),
    h('div', null, muted(dateTime(new Date(first))), muted(dateTime(new Date(last)))),
  );
}

/** @param {Hold[]} holds @param {boolean} hasNames */
function holdTable(holds, hasNames) {
  const titles = ['Lock', 'Granted', '>Held', '>Waited', 'Owner', 'Token', 'Ended'];
  const rows = holds.map((hold) => ({
    key: `${hold.token} ${hold.name}`,
    cells: [
      link(address('locks', hold.name), name(hold.name)),
      hold.granted ? shown(hold.granted) : muted('unknown'),
      span(hold.held_ms),
      span(hold.waited_ms),
      twoLines(name(hold.owner), ['user ', name(hold.user)]),
      h('span.name', null, hold.token),
      twoLines(badge(toneOf(hold), endOf(hold)), [
        hold.renewed && `last renewed at ${clock(new Date(hold.renewed))}`,
        hold.by && ['by ', name(hold.by), ': '],
        hold.reason && plain(hold.reason),
      ]),
    ].slice(hasNames ? 0 : 1),
  }));
  return table(titles.slice(hasNames ? 0 : 1), rows);
}

/** @param {Gap} gap */
function note({ from, to, reason, missing }) {
  const areShort = missing.every((kind) => kind.startsWith('short'));
  const what = areShort ? 'Holds of up to a second' : 'Holds';
  const when = from ? `from ${shown(from)} to ${shown(to)}` : `up to ${shown(to)}`;
  return pager(`${what} may be missing ${when}. ${REASONS[reason] ?? ''}`, []);
}
