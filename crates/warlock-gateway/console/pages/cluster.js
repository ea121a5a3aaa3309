// The page Cluster: whether it is well, its nodes and links, and what has happened to it.

import { name, plain } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { ago, count, counted, latency, rate, size } from '../lib/format.js';
import {
  badge,
  button,
  card,
  empty,
  heading,
  icon,
  link,
  muted,
  notice,
  table,
  tiles,
  twoLines,
} from '../lib/parts.js';
import { may } from '../lib/rights.js';
import { live, sentence } from '../lib/view.js';
import { cluster, isMember, verdict } from '../shell.js';
import { promote, remove, snapshot, transfer } from './changes.js';
import { LONG_WAIT_MS, commandWith, contended } from './locks.js';
import { cutLinks, topology } from './topology.js';

/** @type {Record<string, import('../lib/parts.js').Tone>} */
const TONES = {
  up: 'good',
  recovering: 'warn',
  down: 'bad',
  faulty: 'bad',
  master: 'good',
  'no-master': 'bad',
  membership: 'info',
  trouble: 'warn',
};

const NONE = muted('\u2013');

const WAITS_SHOWN = 5;

/** @param {import('../lib/view.js').Page} page */
export function clusterPage(page) {
  let [waits, waitsDue] = [/** @type {import('./locks.js').Lock[]} */ ([]), 0];
  const load = async () => {
    await cluster.known;
    if (cluster.error) throw cluster.error;
    const hasLongWait = cluster.overview.locks?.longest_wait_ms > LONG_WAIT_MS;
    if (!hasLongWait) waits = [];
    else if (performance.now() >= waitsDue) {
      // The page must not wait for a master, and the user may lack the right.
      waitsDue = Infinity;
      longWaits().then(
        (found) => ([waits, waitsDue] = [found, performance.now() + 1000]),
        (error) => (waitsDue = error.status === 403 ? Infinity : 0),
      );
    }
    return cluster.overview;
  };
  return [
    heading('Cluster', 'The nodes, their links, and the failures that the cluster survives.'),
    live(
      { ...page, noteFresh: () => page.noteFresh(cluster.readAt) },
      { load, render: (overview) => render(overview, waits), every: 250 },
    ),
  ];
}

/** The locks for which a request has waited longest, if that is long. */
async function longWaits() {
  const { reply } = await commandWith(
    ['LOCK.SCAN', 0, 'WITHINFO', 'COUNT', WAITS_SHOWN, 'WAITING'],
    ['WITHCHAIN'],
  );
  return reply[1].filter((/** @type {any} */ it) => it.waiters[0]?.age > LONG_WAIT_MS);
}

/** @param {any} overview @param {import('./locks.js').Lock[]} waits */
function render(overview, waits) {
  if (!isMember(overview)) return empty('This node is no member', 'Open the console of a member.');
  return [
    summary(overview),
    h('div.stack.trouble', null, problems(overview)),
    waits.length > 0 &&
      card('Long waits for native locks', link('#/locks', 'All locks'), contended(waits)),
    figures(overview),
    etcdFigures(overview),
    h(
      'div.columns',
      null,
      card('Links', muted('round trips'), topology(overview)),
      card('Recent events', muted(`seen by n${overview.node}`), events(overview.events)),
    ),
    card(
      'Nodes',
      [
        muted(`view v${overview.status.view}`),
        may('WARLOCK', 'SNAPSHOT') && button('Take a snapshot', snapshot),
      ],
      nodes(overview),
    ),
  ];
}

/** @param {any} overview */
function summary(overview) {
  const [tone, word] = verdict(overview);
  const { survives, status } = overview;
  const isWhole = status.nodes.every((/** @type {any} */ it) => it.state === 'up');
  const text =
    status.master === null
      ? 'The cluster serves no reads and writes until a majority has elected one.'
      : `n${status.master} is the master. The cluster ${
          survives > 0
            ? `survives ${counted(survives, 'failure')}`
            : `stops if ${isWhole ? 'a' : 'one more'} voter fails`
        }.`;
  return h(
    `div.verdict.${tone}`,
    { role: 'status' },
    icon(tone),
    h('div', null, h('strong', null, word), h('p', null, text)),
  );
}

/** @param {any} overview */
function problems(overview) {
  const named = overview.problems.map((/** @type {any} */ { node, reason, remedy }) =>
    notice('warn', node === null ? sentence(plain(reason)) : `n${node}: ${plain(reason)}`, remedy),
  );
  const cuts = cutLinks(overview).map(([one, other]) =>
    notice(
      'warn',
      `n${one} and n${other} are not connected`,
      'Unless one of them is restarting, check the firewall and the route between their peer ' +
        'addresses, in both directions.',
    ),
  );
  return [named, cuts];
}

/** @param {any} overview */
function figures({ node, reports, locks }) {
  const all = Object.values(reports);
  const sum = (/** @type {(report: any) => number} */ of) =>
    all.reduce((total, report) => total + of(report), 0);
  const { keys, used_bytes: used, memory_max: most } = reports[node];
  const limit = most > 0 ? ` of at most ${size(most)}` : ', no limit';
  return tiles([
    [
      'Commands',
      `${rate(sum((it) => it.rates?.commands ?? 0))}/s`,
      `${counted(
        sum((it) => it.connections),
        'client',
      )} on ${counted(all.length, 'node')}`,
    ],
    ['Keys', link('#/keys', count(keys)), `${size(used)}${limit}`],
    [
      'Locks held',
      locks ? link('#/locks', count(locks.held)) : NONE,
      locks && `${counted(locks.waiting, 'request')} waiting`,
    ],
    ['Sessions', locks ? link('#/sessions', count(locks.sessions)) : NONE],
  ]);
}

/** @param {any} overview */
function etcdFigures({ etcd }) {
  if (!etcd || etcd.revision + etcd.leases + etcd.watches <= 1) return null;
  return tiles([
    ['Revision of etcd', count(etcd.revision), `${size(etcd.history_bytes)} of history`],
    ['Keys of etcd', count(etcd.keys)],
    ['Leases', link('#/sessions', count(etcd.leases))],
    ['Watches', count(etcd.watches), 'on all nodes'],
  ]);
}

/** @param {any[]} all */
function events(all) {
  if (all.length === 0) return empty('Nothing yet', 'Elections and failures appear here.');
  return h(
    'ol.events',
    { tabindex: 0, 'aria-label': 'Recent events' },
    all.map((event) =>
      h(
        `li.${TONES[event.kind]}`,
        null,
        icon(TONES[event.kind]),
        h('span', null, event.text),
        muted(ago(event.ago_ms)),
      ),
    ),
  );
}

/** @param {any} overview */
function nodes(overview) {
  const titles = ['Node', 'Role', 'State', '>Lag', '>Commands', '>Write p99', 'Version', 'Actions'];
  return table(
    titles,
    overview.status.nodes.map((/** @type {any} */ node) => {
      const rates = overview.reports[node.id]?.rates;
      const traits = [
        node.priority && `priority ${node.priority}`,
        node.local_reads && 'local reads',
      ];
      const state =
        node.trouble && node.state === 'up'
          ? badge('warn', 'busy')
          : badge(TONES[node.state], node.state);
      return {
        key: node.id,
        cells: [
          twoLines(h('strong', null, `n${node.id}`), node.addr && name(node.addr)),
          twoLines(
            node.role === 'master' ? badge('info', 'master') : node.role,
            traits.filter(Boolean).join(', '),
          ),
          state,
          node.state === 'down' ? NONE : counted(node.lag, 'slot'),
          rates ? `${rate(rates.commands)}/s` : NONE,
          rates?.write ? latency(rates.write.p99_us) : NONE,
          node.version ? twoLines(plain(node.version), plain(node.backend)) : NONE,
          actions(node, overview),
        ],
      };
    }),
  );
}

/** @param {any} node @param {any} overview */
function actions(node, { status }) {
  if (status.master === null) return null;
  /** @param {string} text @param {string} subcommand @param {typeof transfer} action */
  const offer = (text, subcommand, action) =>
    may('WARLOCK', subcommand, 1) &&
    button(text, () => action(node, status), { label: `${text}: n${node.id}` });
  return [
    node.role === 'follower' && node.state === 'up' && offer('Make master', 'TRANSFER', transfer),
    node.role === 'observer' && offer('Promote', 'PROMOTE', promote),
    status.nodes.length > 1 && offer('Remove', 'REMOVE', remove),
  ];
}
