// The page Locks: those with the longest waits, and all others.

import { Problem, command } from '../lib/api.js';
import { name, patternOf, toUrl } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, counted, duration } from '../lib/format.js';
import { cursorPager } from '../lib/paging.js';
import {
  badge,
  card,
  empty,
  heading,
  link,
  muted,
  notice,
  search,
  table,
  tiles,
  twoLines,
} from '../lib/parts.js';
import { isAllowed } from '../lib/rights.js';
import { address, live, word } from '../lib/view.js';
import { cluster } from '../shell.js';
import { losses } from './history.js';

/**
 * @typedef {object} Request A holder or a waiter, as LOCK.SCAN and LOCK.QUEUE describe it.
 * @property {string} owner
 * @property {string | null} user
 * @property {number | null} token
 * @property {number | null} permits
 * @property {number | null} session
 * @property {number} age
 * @property {number | null} ttl
 * @property {string} [lease] That of an etcd client, whose age is the age of this lease.
 * @typedef {{name: import('../lib/bytes.js').Text, kind?: 'native' | 'etcd'}} LockId
 * @typedef {LockId & {holder: string | null}} Step A lock in a chain of waits.
 * @typedef {LockId & {holders: Request[], waiters: Request[], 'holder-count': number,
 *   'waiter-count': number, deadlock?: number | null, chain?: Step[]}} Lock
 */

const ROWS = 40;

/** A wait that is longer is marked. */
export const LONG_WAIT_MS = 30_000;

/**
 * Sends a command with more options, or without them while an upgrade has not put them into force.
 * @param {Parameters<typeof command>} words
 * @param {Parameters<typeof command>} options
 * @returns {Promise<{reply: any, hasOptions: boolean}>}
 */
export async function commandWith(words, options) {
  try {
    return { reply: await command(...words, ...options), hasOptions: true };
  } catch (error) {
    if (!(error instanceof Problem && /syntax error|wrong number/.test(error.message))) throw error;
    return { reply: await command(...words), hasOptions: false };
  }
}

/**
 * Reads pages of a scan until it has enough rows, or has sent `most` requests.
 * @param {string} scan LOCK.SCAN or SESSION.SCAN.
 * @param {string} cursor
 * @param {string[]} options
 * @param {number} most
 * @param {string[]} extras Options that an older cluster lacks.
 */
export async function gather(scan, cursor, options, most, extras) {
  const rows = [];
  let [requests, hasExtras] = [0, true];
  do {
    const words = [scan, cursor, 'WITHINFO', 'COUNT', ROWS - rows.length, ...options];
    const { reply, hasOptions } = await commandWith(words, extras);
    cursor = reply[0];
    rows.push(...reply[1]);
    requests += 1;
    hasExtras &&= hasOptions;
  } while (cursor !== '0' && rows.length < ROWS && requests < most);
  return { rows, next: cursor === '0' ? null : cursor, requests, hasExtras };
}

/** Why the lists lack the locks of etcd clients, if they do. @param {boolean} isUpgraded */
export async function etcdObstacle(isUpgraded) {
  if (!isUpgraded) return 'The locks of etcd clients are shown once the upgrade is finished.';
  const isShown = await isAllowed('ETCD.LEASE_RO', 'TTL', 0);
  return isShown ? null : 'To see the locks of etcd clients, a user needs +etcd.lease_ro.';
}

/** @param {import('../lib/view.js').Page} page */
export function locksPage(page) {
  const [filter, from, waitsFrom] = [page.query.q, page.query.from, page.query.waits].map(word);
  const match = filter ? ['MATCH', patternOf(filter)] : [];
  /** @type {Awaited<ReturnType<typeof gather>> | undefined} */
  let all;
  let due = 0;
  const loadAll = async () => {
    // A search that had to look at many locks is repeated less often.
    if (!all || performance.now() >= due) {
      all = await gather('LOCK.SCAN', from || '0', match, 100, ['WITHETCD']);
      due = performance.now() + (all.requests - 1) * 500;
    }
    return all;
  };
  const loadWaits = async () => {
    const options = ['WAITING', ...match];
    const found = await gather('LOCK.SCAN', waitsFrom || '0', options, 4, [
      'WITHETCD',
      'WITHCHAIN',
    ]);
    return { ...found, obstacle: await etcdObstacle(found.hasExtras) };
  };
  return [
    heading(
      'Locks',
      filter && !/[*?]/.test(filter)
        ? [
            'Names with this text. The lock ',
            name(filter),
            ' has its own ',
            historyLink(filter),
            '.',
          ]
        : 'Who holds each lock that you may see, and who waits for it.',
      search('Filter by name', filter, (q) => address('locks', undefined, { q })),
    ),
    live(page, {
      every: 600,
      load: loadWaits,
      render: ({ rows, next, obstacle }) => [
        totals(),
        obstacle && notice('info', 'Only native locks are listed', obstacle),
        card(
          'Longest waits',
          null,
          rows.length > 0
            ? contended(rows)
            : empty(
                next ? 'None found so far' : waitsFrom ? 'No further lock' : 'Nobody waits',
                filter
                  ? 'No lock with waiters matches the filter.'
                  : 'A lock appears here while requests stand in its queue.',
              ),
          cursorPager('waits', next),
        ),
      ],
    }),
    live(
      { ...page, noteFresh() {} },
      {
        load: loadAll,
        render: ({ rows, next }) =>
          card(
            'All locks',
            null,
            rows.length > 0 ? held(rows) : none(filter, from, next),
            cursorPager('from', next),
          ),
      },
    ),
    losses(page, patternOf(filter)),
  ];
}

/** @param {string} lock */
const historyLink = (lock) => link(address('locks', lock), 'history');

/** @param {string} filter @param {string} from @param {string | null} next */
function none(filter, from, next) {
  if (next) return empty('None found so far', 'The scan has not finished.');
  if (from) return empty('No further lock', 'The earlier pages have all locks.');
  if (filter) {
    return empty('No held lock matches', 'Type a part of the name, or a pattern such as job:*.');
  }
  return empty('No lock to show', [
    'None of the locks that you may see is held. Take one with ',
    h('code', null, 'LOCK.ACQUIRE name owner PX 60000'),
    '. Locks made with SET NX are ',
    link('#/keys', 'keys'),
    '.',
  ]);
}

function totals() {
  const locks = cluster.overview?.locks;
  return (
    locks &&
    tiles([
      ['Held', count(locks.held)],
      ['Waiting', count(locks.waiting)],
      ['Longest wait', locks.waiting > 0 ? duration(locks.longest_wait_ms) : muted('\u2013')],
      ['Sessions', link('#/sessions', count(locks.sessions))],
    ])
  );
}

/** @param {LockId} lock */
const lockAddress = (lock) =>
  address('locks', lock.name, { kind: lock.kind === 'etcd' ? 'etcd' : '' });

/** @param {LockId} lock */
export const lockLink = (lock) =>
  h(
    'span',
    null,
    link(lockAddress(lock), name(lock.name)),
    lock.kind === 'etcd' && [' ', badge('plain', 'etcd')],
  );

/** For how long a request has held or waited. @param {Request | undefined} request */
export const ageOf = (request) =>
  `${request?.lease ? '\u2264 ' : ''}${duration(request?.age ?? 0)}`;

/** @param {Lock} lock */
const keyOf = (lock) => `${toUrl(lock.name)} ${lock.kind}`;

/** @param {Request} request */
export const userOf = ({ user }) => (user === null ? muted('(deleted)') : name(user));

/** @param {Lock} lock */
function holder(lock) {
  const [first, more] = [lock.holders[0], lock['holder-count'] - 1];
  if (!first) return muted('being granted');
  return twoLines(
    [name(first.owner), more > 0 && muted(` and ${count(more)} more`)],
    first.token === null ? 'reserved; waits for other locks' : ['user ', userOf(first)],
  );
}

/** @param {Lock[]} locks */
export function contended(locks) {
  const titles = ['Lock', 'Holder', '>Held for', '>Waiters', '>Longest wait', 'Holder waits for'];
  return table(
    titles,
    locks.map((lock) => {
      const [waited, blocker] = [ageOf(lock.waiters[0]), lock.chain?.[1]];
      return {
        key: keyOf(lock),
        cells: [
          lockLink(lock),
          holder(lock),
          ageOf(lock.holders[0]),
          count(lock['waiter-count']),
          lock.waiters[0]?.age > LONG_WAIT_MS ? badge('warn', waited) : waited,
          blocker && [
            lockLink(blocker),
            lock.deadlock === 1 && [' ', badge('bad', 'possible deadlock')],
          ],
        ],
      };
    }),
  );
}

/** @param {Lock[]} locks */
function held(locks) {
  const rows = locks.map((lock) => ({
    key: keyOf(lock),
    cells: [
      lockLink(lock),
      holder(lock),
      ageOf(lock.holders[0]),
      duration(lock.holders[0]?.ttl ?? 0),
      lock['waiter-count'] > 0 ? counted(lock['waiter-count'], 'waiter') : muted('none'),
    ],
  }));
  rows.sort((one, other) => (one.key < other.key ? -1 : 1));
  return table(['Lock', 'Holder', '>Held for', '>TTL', '>Queue'], rows);
}
