// The page Sessions: the processes that keep locks and keys alive.

import { name } from '../lib/bytes.js';
import { Outdated, act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count, duration } from '../lib/format.js';
import { cursorPager, offsetPage } from '../lib/paging.js';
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
import { may } from '../lib/rights.js';
import { address, live, word } from '../lib/view.js';
import { cluster } from '../shell.js';
import { force, mayForce } from './force.js';
import { commandWith, gather, userOf } from './locks.js';
import { REQUESTS, findSession, locksOf } from './session-locks.js';

const FOREIGN =
  'Only its own user can close a session. Open its locks and force them instead, or log in as ' +
  'that user.';

/** @param {import('../lib/view.js').Page} page */
export function sessionsPage(page) {
  const [id, from] = [page.subject, page.query.from].map(word);
  if (page.subject !== undefined) {
    const part = offsetPage('from', REQUESTS);
    return [
      heading(['Session ', name(id)], link('#/sessions', 'All sessions')),
      live(page, {
        load: () => findSession(id, part.offset),
        render: (session) =>
          h(
            'div.card',
            null,
            session
              ? [sessions([session]), part.pager(session['lock-count'])]
              : empty(
                  'No such session',
                  'It has ended, or belongs to a user whom you may not see.',
                ),
          ),
      }),
    ];
  }
  const hint = [
    'A client opens one with ',
    h('code', null, 'SESSION.OPEN'),
    '. A user with key patterns sees only its own.',
  ];
  return [
    heading(
      'Sessions',
      'The sessions that you may see. Each keeps its locks and keys while its client renews it.',
    ),
    live(page, {
      load: () => gather('SESSION.SCAN', from || '0', [], 10, ['WITHETCD']),
      render: ({ rows, next, hasExtras }) =>
        card(
          'Open sessions',
          cluster.overview?.locks &&
            muted(`${count(cluster.overview.locks.sessions)}, the oldest first`),
          rows.length > 0
            ? sessions(rows.map((it) => ({ ...it, hasEtcd: hasExtras })))
            : empty(next || from ? 'None on this page' : 'No session to show', hint),
          cursorPager('from', next),
        ),
    }),
  ];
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
        closeButton(session),
      ],
    })),
  );
}

/** Closing the lease of a holder forces its lock, which is audited. @param {any} session */
function closeButton({ id, user, locks }) {
  const offer = (/** @type {() => unknown} */ action) =>
    button('Close', action, { label: `Close session ${id}` });
  const holder = locks.find((/** @type {any} */ it) => it.lease && mayForce(it['first-name'], it));
  if (holder) return offer(() => force(holder['first-name'], holder));
  const isForeign = cluster.user !== null && ![cluster.user, 'default'].includes(user);
  if (!may('SESSION.CLOSE', 1)) return null;
  return isForeign ? h('small', null, 'only its user can close it') : offer(() => close(id));
}

/** @param {number} id */
const close = (id) =>
  act({
    title: `Close session ${id}`,
    verb: 'Close the session',
    async plan() {
      const session = await findSession(`${id}`);
      if (!session) throw new Outdated('The session has ended.');
      // The history has no place for the reason of an etcd client.
      const hasReason = session.locks.some((/** @type {any} */ it) => !it.lease);
      const hint = 'The history of its locks shows it.';
      return {
        effect: [
          facts([
            ['Name', session.name ? name(session.name) : 'unnamed'],
            ['User', userOf(session)],
            ['Locks', locksOf(session)],
          ]),
          notice(
            'warn',
            'Its client is not stopped',
            'Its locks are released, its waits end, and its keys are deleted.',
          ),
        ],
        fields: hasReason ? [{ name: 'reason', label: 'Reason', hint, isOptional: true }] : [],
        async run({ reason = '' }) {
          const why = ['closed in the console', reason.trim()].filter(Boolean).join(': ');
          // A session of `default` belongs to everybody only if it was opened without a login.
          const { reply } = await commandWith(['SESSION.CLOSE', id], ['REASON', why]).catch(
            (error) => {
              throw /another user/.test(error.message) ? new Error(FOREIGN) : error;
            },
          );
          if (reply === 0) throw new Outdated('It had ended already.');
          return `Session ${id} is closed.`;
        },
      };
    },
  });
