// The history of locks: a timeline and a table for one lock, and the recent losses of all.

import { command } from '../lib/api.js';
import { name, plain, toUrl } from '../lib/bytes.js';
import { h, svg } from '../lib/dom.js';
import { clock, dateTime, duration } from '../lib/format.js';
import { cursorPager, queried, withQuery } from '../lib/paging.js';
import { badge, card, empty, link, muted, notice, table, twoLines } from '../lib/parts.js';
import { isAllowed } from '../lib/rights.js';
import { address, live } from '../lib/view.js';

/**
 * @typedef {{name: string, name_base64?: string, owner: string, user: string, token: number,
 *   granted: string | null, waited_ms: number | null, held_ms: number | null, ended: string | null,
 *   ended_at: string | null, renewed?: string, by?: string, reason?: string}} Hold
 * @typedef {{from: string | null, to: string, reason: string, missing: string[]}} Gap
 */

const HOLDS = 50;
const LOSSES = 20;

/** `warlock-admin history` shows UTC. */
const ZONE = `times in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`;

/** @type {Record<string, 'good' | 'warn'>} */
const TONES = { released: 'good', 'session-closed': 'warn', forced: 'warn' };

/** @type {Record<string, string>} */
const REASONS = {
  away: 'This node has no record of that time.',
  dropped: 'Newer holds of any lock have replaced them, or a file is damaged.',
};

/**
 * A card with one page of the history, which the user selects by time and by cursor.
 * @param {import('../lib/view.js').Page} page
 * @param {import('../lib/api.js').Command} words
 * @param {{title: string, subject: string, none: string,
 *   list: (holds: Hold[], gaps: Gap[]) => import('../lib/dom.js').Child}} parts
 */
function historyCard(page, words, { title, subject, none, list }) {
  const [until, cursor] = [new Date(queried('until')), queried('older')];
  const hasTime = !isNaN(until.getTime());
  const time = hasTime ? ['UNTIL', until.toISOString().replace('.000', '')] : [];
  const options = [...time, ...(cursor ? ['CURSOR', cursor] : [])];
  /** @param {{holds: Hold[], gaps: Gap[], next?: string | null, hasEtcd: boolean}} history */
  const render = ({ holds, gaps: all, next = null, hasEtcd }) => {
    const gaps = all.filter((it) => it.reason !== 'count');
    const isCertain = gaps.length === 0 && next === null && hasEtcd;
    const hidden = hasEtcd ? '' : ' You may not see those of etcd clients.';
    return card(
      title,
      timeForm(hasTime ? until : null),
      h('p.remark', null, muted(`${subject}, as this node has recorded them; ${ZONE}.${hidden}`)),
      gaps.length > 0 && gapNotice(gaps),
      holds.length > 0
        ? list(holds, gaps)
        : empty(isCertain ? none : 'Not known', isCertain ? null : 'This page shows no hold.'),
      cursorPager('older', next, 'There may be older holds.'),
    );
  };
  const load = async () => ({
    ...JSON.parse(await command('LOCK.HISTORY', ...words, ...options)),
    hasEtcd: await isAllowed('ETCD.LEASE_RO', 'TTL', 0),
  });
  return live({ ...page, noteFresh() {} }, { every: 2000, load, render });
}

/** @param {import('../lib/view.js').Page} page @param {import('../lib/bytes.js').Text} lock */
export const historyOf = (page, lock) =>
  historyCard(page, [lock, 'COUNT', HOLDS], {
    title: 'History',
    subject: 'The holds of this name',
    none: 'No hold is on record',
    list: (holds, gaps) => [timeline(holds, gaps), holdTable(holds, false)],
  });

/** @param {import('../lib/view.js').Page} page @param {string} pattern */
export const losses = (page, pattern) =>
  historyCard(page, [pattern, 'PATTERN', 'LOST', 'COUNT', LOSSES], {
    title: 'Lost locks',
    subject: 'Holds that ended without a release',
    none: 'No loss is on record',
    list: (holds) => holdTable(holds, true),
  });

/** Selects the holds that were granted up to a local time. @param {Date | null} until */
function timeForm(until) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const { value } = /** @type {HTMLFormElement} */ (event.target).until;
    location.hash = withQuery({ until: value && new Date(value).toISOString(), older: '' });
  };
  const value = until && dateTime(until).replace(' ', 'T');
  const input = h('input', { type: 'datetime-local', name: 'until', step: 1, value });
  return h(
    'form.until',
    { onsubmit },
    h('label', null, 'Granted up to ', input),
    h('button', null, 'Show'),
    until && h('a.button', { href: withQuery({ until: '', older: '' }) }, 'Newest'),
  );
}

/** @param {Hold} hold */
const lockOf = ({ name, name_base64: base64 }) => (base64 ? { base64 } : name);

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
    h(
      'div',
      null,
      muted(dateTime(new Date(first))),
      holes.length > 0 && muted('grey: gap'),
      muted(dateTime(new Date(last))),
    ),
  );
}

/** @param {Hold[]} holds @param {boolean} hasNames */
function holdTable(holds, hasNames) {
  const titles = ['Lock', 'Granted', '>Held', '>Waited', 'Owner', 'Token', 'Ended'];
  const rows = holds.map((hold) => ({
    key: `${hold.token} ${toUrl(lockOf(hold))}`,
    cells: [
      link(address('locks', lockOf(hold)), name(lockOf(hold))),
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

/** One notice for all gaps. Each gap concerns other holds or another time. @param {Gap[]} gaps */
function gapNotice(gaps) {
  const line = (/** @type {Gap} */ { from, to, reason, missing }) => {
    const has = (/** @type {string} */ part) => missing.every((kind) => kind.includes(part));
    const holds = has('released') ? 'Released holds' : has('lost') ? 'Lost holds' : 'Holds';
    const length = has('short') ? ' of up to a second' : has('long') ? ' of over a second' : '';
    const when = from ? `from ${shown(from)} to ${shown(to)}` : `up to ${shown(to)}`;
    return h('span.sentence', null, `${holds}${length} may be missing ${when}. ${REASONS[reason]}`);
  };
  const others = [h('code', null, 'warlock-admin history'), ' asks all nodes.'];
  return notice('warn', 'This record has gaps', [gaps.map(line), others]);
}
