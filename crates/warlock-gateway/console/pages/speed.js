// The page Speed: the rates and latencies of this node, its slow commands, and its clients.

import { command, connection, warlock } from '../lib/api.js';
import { name, shown } from '../lib/bytes.js';
import { chart } from '../lib/chart.js';
import { h } from '../lib/dom.js';
import { dateTime, latency, rate } from '../lib/format.js';
import { offsetPage } from '../lib/paging.js';
import { card, choices, empty, heading, muted, table, twoLines } from '../lib/parts.js';
import { address, live, word } from '../lib/view.js';
import { cluster } from '../shell.js';
import { clients } from './clients.js';

/** A series has 180 points. */
const POINTS = 180;

const LATENCIES = [
  ['read', 'Read latency'],
  ['write', 'Write latency'],
  ['sync', 'Sync of the log'],
  ['lock_wait', 'Wait for a lock'],
];

/** @param {import('../lib/view.js').Page} page */
export function speedPage(page) {
  const span = word(page.query.span);
  // An hour would be almost empty on a node that has just started.
  const stepOf = async () => {
    if (span) return span === '3m' ? 1 : 20;
    return (await warlock('HISTORY', 20)).length < 15 ? 1 : 20;
  };
  let step = 0;
  const load = async () => warlock('HISTORY', (step ||= await stepOf()));
  const at = (/** @type {string} */ chosen) =>
    address('speed', undefined, { ...page.query, span: chosen });
  return [
    heading('Speed', 'Each node measures the commands of its own clients.'),
    live(page, {
      load,
      every: 2000,
      render: (points) => [
        h(
          'div.tools',
          null,
          choices([
            ['Last hour', at('1h'), step === 20],
            ['Last 3 minutes', at('3m'), step === 1],
          ]),
          nodes(),
        ),
        charts(points, step),
      ],
    }),
    slowLog(page),
    clients(page),
  ];
}

function nodes() {
  const all = [...cluster.consoles].sort(([one], [other]) => one - other);
  return (
    all.length > 1 &&
    choices(
      all.map(([id, href]) => {
        const isOwn = `${id}` === connection.node;
        return [`n${id}`, (isOwn ? '' : href) + location.hash, isOwn];
      }),
    )
  );
}

/** @param {import('../lib/chart.js').Point[]} points @param {number} step */
function charts(points, step) {
  const axis = { points, stepMs: 1000 * step, spanMs: 1000 * step * POINTS };
  /** @param {string} label @param {string} field @returns {import('../lib/chart.js').Series} */
  const perSecond = (label, field) => ({ label, value: (point) => point[field] });
  return h(
    'div.charts',
    null,
    chart({
      ...axis,
      title: 'Commands per second',
      format: rate,
      series: [perSecond('reads', 'reads'), perSecond('writes', 'writes')],
    }),
    chart({
      ...axis,
      title: 'Lock grants per second',
      format: rate,
      series: [perSecond('whole cluster', 'grants')],
    }),
    LATENCIES.map(([field, title]) =>
      chart({
        ...axis,
        title,
        format: latency,
        series: ['p50', 'p99'].map((label) => ({
          label,
          value: (point) => point[field]?.[`${label}_us`],
        })),
      }),
    ),
  );
}

/** @param {import('../lib/view.js').Page} page */
function slowLog(page) {
  const part = offsetPage('slow', 20);
  const load = () => command('SLOWLOG', 'GET', part.needed);
  return live(page, { load, every: 5000, render: (entries) => slowCommands(entries, part) });
}

/** @param {any[]} entries @param {ReturnType<typeof offsetPage>} part */
function slowCommands(entries, part) {
  const rows = part.rows(entries).map(([id, seconds, micros, words, peer, client]) => ({
    key: id,
    cells: [
      h(
        'bdi.name',
        null,
        words.slice(0, 12).map((/** @type {any} */ it) => [shown(it, { most: 80 }), ' ']),
      ),
      latency(micros),
      twoLines(peer && name(peer), client && name(client)),
      dateTime(new Date(1000 * seconds)),
    ],
  }));
  return card(
    'Slow commands',
    muted('the newest first'),
    entries.length > 0
      ? table(['Command', '>Took', 'Client', 'When'], rows)
      : empty('No slow command', [
          'The threshold is ',
          h('code', null, 'slowlog-log-slower-than'),
          '.',
        ]),
    part.pager(entries.length),
  );
}
