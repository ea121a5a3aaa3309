// The page Sessions: the processes that keep locks and keys alive.

import { command, readUnlessDenied } from '../lib/api.js';
import { name } from '../lib/bytes.js';
import { Outdated, act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count, counted, duration } from '../lib/format.js';
import {
  button,
  card,
  empty,
  facts,
  heading,
  link,
  muted,
  notice,
  table,
  twoLines,
} from '../lib/parts.js';
import { address, live, word } from '../lib/view.js';
import { cluster } from '../shell.js';
import { force } from './lock.js';
import { gather, pages, userOf } from './locks.js';

/** @type {[string, string]} */
const FOREIGN = [
  'Only its own user can close a session',
  'Open its locks and force them instead, or log in as that user.',
];

/** @param {import('../lib/view.js').Page} page */
export function sessionsPage(page) {
  const [id, from] = [page.subject, page.query.from].map(word);
  if (page.subject !== undefined) {
    return [
      heading(['Session ', name(id)], link('#/sessions', 'All sessions')),
      live(page, {
        load: () => find(id),
        render: (session) =>
          h(
            'div.card',
            null,
            session
              ? sessions([session])
              : empty(
                  'No such session',
                  'It has ended, or belongs to a user whom you may not see.',
                ),
          ),
      }),
    ];
  }
  const hint = ['A client opens one with ', h('code', null, 'SESSION.OPEN'), '.'];
  return [
    heading('Sessions', 'A session keeps its locks and keys for as long as its client renews it.'),
    live(page, {
      load: () => gather('SESSION.SCAN', from || '0', [], 10),
      render: ({ rows, next }) =>
        card(
          'Open sessions',
          cluster.overview?.locks &&
            muted(`${count(cluster.overview.locks.sessions)}, the oldest first`),
          rows.length > 0
            ? sessions(rows)
            : empty(next ? 'None found so far' : 'No session is open', hint),
          pages(next, from, (cursor) => address('sessions', undefined, { from: cursor })),
        ),
    }),
  ];
}

/** @param {string} id */
async function find(id) {
  if (!/^\d{1,16}$/.test(id)) return undefined;
  const [, rows] = await command('SESSION.SCAN', id, 'COUNT', 1, 'WITHINFO');
  return rows.find((/** @type {any} */ it) => `${it.id}` === id);
}

/** @param {any} session */
function locksOf({ locks, 'lock-count': total }) {
  if (total === 0) return muted('none');
  return h(
    'div',
    null,
    locks.map((/** @type {any} */ it) =>
      h(
        'div',
        null,
        muted(it.token === null ? 'waits for ' : 'holds '),
        link(address('locks', it['first-name']), name(it['first-name'])),
        it['name-count'] > 1 && muted(` and ${counted(it['name-count'] - 1, 'other')}`),
      ),
    ),
    total > locks.length && h('small', null, `and ${count(total - locks.length)} more`),
  );
}

/** @param {any[]} all */
function sessions(all) {
  return table(
    ['Session', 'User', '>Age', '>Time left', 'Locks', 'Actions'],
    all.map((session) => ({
      key: session.id,
      cells: [
        twoLines(
          link(address('sessions', session.id), session.name ? name(session.name) : 'unnamed'),
          h('span.name', null, session.id),
        ),
        userOf(session),
        duration(session.age),
        twoLines(
          `${duration(session.ttl)} of ${duration(session.timeout)}`,
          h('progress', { value: session.ttl, max: session.timeout, 'aria-hidden': 'true' }),
        ),
        locksOf(session),
        button('Close', () => end(session), { label: `Close session ${session.id}` }),
      ],
    })),
  );
}

/**
 * The first etcd lock that a session holds, if it is a lease.
 * @param {any} session
 * @returns {Promise<import('./locks.js').Lock | undefined>}
 */
async function etcdLockOf(session) {
  const [, digits] = /^etcd lease ([\da-f]{16})$/.exec(word(session.name)) ?? [];
  if (!digits) return undefined;
  const lease = BigInt(`0x${digits}`);
  const found = await readUnlessDenied([
    'ETCD.LEASE_RO',
    'TTL',
    `${BigInt.asIntN(64, lease)}`,
    'KEYS',
  ]);
  for (const key of found?.[0] ?? []) {
    const [, lockName, suffix] = /^(.*)\/([\da-f]+)$/s.exec(word(key)) ?? [];
    if (!suffix || BigInt(`0x${suffix}`) !== lease) continue;
    const lock = await readUnlessDenied(['LOCK.QUEUE', lockName, 'ETCD', 'LIMIT', 0, 1]);
    if (lock?.holders[0]?.session === session.id) return lock;
  }
  return undefined;
}

/** Closing the lease of a holder forces its lock, with a reason. @param {any} session */
async function end(session) {
  // The dialog of `close` reports a cluster that does not answer.
  const lock = await etcdLockOf(session).catch(() => undefined);
  return lock ? force(lock, lock.holders[0]) : close(session.id);
}

/** @param {number} id */
const close = (id) =>
  act({
    title: `Close session ${id}`,
    verb: 'Close the session',
    async plan() {
      const session = await find(`${id}`);
      if (!session) throw new Outdated('The session has ended.');
      const isForeign = cluster.user !== null && ![cluster.user, 'default'].includes(session.user);
      return {
        effect: [
          facts([
            ['Name', session.name ? name(session.name) : 'unnamed'],
            ['User', userOf(session)],
            ['Locks', locksOf(session)],
          ]),
          isForeign
            ? notice('denied', ...FOREIGN)
            : notice(
                'warn',
                'Its client is not stopped',
                'Its locks are released, its waits end, and its keys are deleted.',
              ),
        ],
        run: isForeign
          ? undefined
          : async () => {
              // A session of `default` belongs to everybody only if it was opened without a login.
              const closed = await command('SESSION.CLOSE', id).catch((error) => {
                throw /another user/.test(error.message) ? new Error(FOREIGN.join('. ')) : error;
              });
              if (closed === 0) throw new Outdated('It had ended already.');
              return `Session ${id} is closed.`;
            },
      };
    },
  });
