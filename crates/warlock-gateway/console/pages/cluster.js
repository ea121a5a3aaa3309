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
import { live, sentence } from '../lib/view.js';
import { cluster, verdict } from '../shell.js';
import { promote, remove, snapshot, transfer } from './changes.js';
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

/** @param {import('../lib/view.js').Page} page */
export function clusterPage(page) {
  const load = async () => {
    await cluster.known;
    if (cluster.error) throw cluster.error;
    return cluster.overview;
  };
  return [
    heading(
      'Cluster',
      'The nodes, their links, and the failures that the cluster survives.',
      button('Take a snapshot', snapshot),
    ),
    live(
      { ...page, noteFresh: () => page.noteFresh(cluster.readAt) },
      { load, render, every: 250 },
    ),
  ];
}

/** @param {any} overview */
function render(overview) {
  return [
    summary(overview),
    h('div.stack.trouble', null, problems(overview)),
    figures(overview),
    h(
      'div.columns',
      null,
      card('Links', muted('round trips'), topology(overview)),
      card('Recent events', muted(`seen by n${overview.node}`), events(overview.events)),
    ),
    card('Nodes', muted(`view v${overview.status.view}`), nodes(overview)),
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
  return tiles([
    [
      'Commands',
      `${rate(sum((it) => it.rates?.commands ?? 0))}/s`,
      `${counted(
        sum((it) => it.connections),
        'client',
      )} on ${counted(all.length, 'node')}`,
    ],
    ['Keys', link('#/keys', count(keys)), `${size(used)} of at most ${size(most)}`],
    [
      'Locks held',
      locks ? link('#/locks', count(locks.held)) : NONE,
      locks && `${counted(locks.waiting, 'request')} waiting`,
    ],
    ['Sessions', locks ? link('#/sessions', count(locks.sessions)) : NONE],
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
  const offer = (/** @type {string} */ text, /** @type {typeof remove} */ action) =>
    button(text, () => action(node, status), { label: `${text}: n${node.id}` });
  return [
    node.role === 'follower' && node.state === 'up' && offer('Make master', transfer),
    node.role === 'observer' && offer('Promote', promote),
    status.nodes.length > 1 && offer('Remove', remove),
  ];
}
