// Who uses what, and how much of each shared limit and quota is left.

import { warlock } from '../lib/api.js';
import { name } from '../lib/bytes.js';
import { count, counted, latency, size } from '../lib/format.js';
import { offsetPage } from '../lib/paging.js';
import { badge, card, heading, muted, table } from '../lib/parts.js';
import { live } from '../lib/view.js';
import { cluster } from '../shell.js';

/**
 * @typedef {{user: string} & Record<string, any>} User
 * @typedef {object} Limit
 * @property {string} name
 * @property {number | null} node
 * @property {string | null} prefix
 * @property {number} used
 * @property {number} max
 * @property {boolean} full
 * @property {string | null} user
 * @property {number} user_used
 * @typedef {{node: number, users: User[], limits: Limit[]}} Usage
 */

const ROWS_MAX = 200;

const COUNTS = [
  'Connections',
  'Locks',
  'Sessions',
  'Waits',
  'Watches',
  'Feeds',
  'Subscriptions',
  'Paced',
  'Refusals',
];

/** The figures that each node has for itself. */
const OF_NODE = ['connections', 'waits', 'watches', 'paced', 'refusals'];

/** @param {import('../lib/view.js').Page} page */
export const usagePage = (page) => [
  heading('Usage', 'What each user holds. Log time covers the last minute.'),
  live(page, { load, render, every: 2000 }),
];

/** This node's usage, with what its peers have reported. */
async function load() {
  /** @type {Usage} */
  const own = await warlock('USAGE');
  await cluster.known;
  /** @type {Usage[]} */
  const reports = Object.values(cluster.overview?.reports ?? {}).map((it) => it.usage);
  const all = [own, ...reports.filter((it) => it && it.node !== own.node)];
  /** @type {Map<string, User>} */
  const users = new Map();
  for (const user of all.flatMap((it) => it.users)) {
    const known = users.get(user.user);
    if (known) OF_NODE.forEach((figure) => (known[figure] += user[figure]));
    else users.set(user.user, { ...user });
  }
  for (const user of users.values()) {
    user.locks -= user.queued ?? 0;
    user.waits += user.queued ?? 0;
  }
  return { nodes: all.length, users: [...users.values()], limits: all.flatMap((it) => it.limits) };
}

/** @param {Awaited<ReturnType<typeof load>>} usage */
function render({ nodes, users, limits }) {
  const part = offsetPage('from', ROWS_MAX);
  users.sort((one, other) => other.log_time_ms - one.log_time_ms);
  limits.sort((one, other) => other.used / other.max - one.used / one.max);
  const quotas = limits.filter((it) => it.prefix !== null);
  const shared = limits.filter((it) => it.prefix === null && it.used > 0);
  return [
    card(
      'Users',
      muted(`${counted(users.length, 'user')} on ${counted(nodes, 'node')}`),
      userTable(part.rows(users)),
      part.pager(users.length),
    ),
    quotas.length > 0 && card('Quotas', null, quotaTable(quotas)),
    card('Shared limits', muted('Those that are in use'), limitTable(shared)),
  ];
}

/** @param {User[]} users */
const userTable = (users) =>
  table(
    ['User', '>Log time', ...COUNTS.map((title) => `>${title}`)],
    users.map((it) => ({
      key: it.user,
      cells: [
        name(it.user),
        it.log_time_ms > 0 ? latency(1000 * it.log_time_ms) : '0',
        ...COUNTS.map((title) => count(it[title.toLowerCase()])),
      ],
    })),
  );

/** @param {Limit[]} quotas */
const quotaTable = (quotas) =>
  table(
    ['Prefix', '>Used', '>Quota', '>Share'],
    quotas.map((it) => ({
      key: `${it.prefix}`,
      cells: [name(`${it.prefix}`), size(it.used), size(it.max), share(it)],
    })),
  );

/** @param {Limit[]} limits */
const limitTable = (limits) =>
  table(
    ['Limit', 'Of', 'Largest user', '>Used', '>Maximum', '>Share'],
    limits.map((it) => ({
      key: `${it.name} ${it.node}`,
      cells: [
        it.name.replaceAll('_', ' '),
        it.node === null ? 'cluster' : `n${it.node}`,
        it.user !== null && [name(it.user), ' ', muted(`(${count(it.user_used)})`)],
        ...[it.used, it.max].map(it.name === 'memory' ? size : count),
        share(it),
      ],
    })),
  );

/** @param {Limit} limit */
function share({ used, max, full }) {
  if (full) return badge('bad', 'full');
  const percent = Math.floor((100 * used) / max);
  return percent >= 90 ? badge('warn', `${percent} %`) : `${percent} %`;
}
