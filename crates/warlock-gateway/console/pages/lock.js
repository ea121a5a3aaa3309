// One lock: its holders, its queue, why it is not free, the way to free it, and its history.

import { Problem, command } from '../lib/api.js';
import { name, plain, toUrl } from '../lib/bytes.js';
import { Invalid, Outdated, act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count, counted, duration } from '../lib/format.js';
import {
  badge,
  button,
  card,
  empty,
  facts,
  heading,
  icon,
  link,
  muted,
  notice,
  pager,
  table,
} from '../lib/parts.js';
import { address, live, word } from '../lib/view.js';
import { cluster } from '../shell.js';
import { historyOf } from './history.js';
import { LONG_WAIT_MS, lockLink, userOf } from './locks.js';

/**
 * @typedef {import('./locks.js').Lock} Lock
 * @typedef {import('./locks.js').Request} Request
 */

const ROWS = 50;
const CHAIN_MAX = 6;

/** A session with more requests is not searched for the one that waits. */
const SESSION_REQUESTS_MAX = 200;

/** @param {import('../lib/view.js').Page} page */
export function lockPage(page) {
  const lockName = page.subject ?? '';
  const offset = Math.max(0, parseInt(word(page.query.from), 10) || 0);
  const load = async () => {
    /** @type {Lock} */
    const lock = await command('LOCK.QUEUE', lockName, 'LIMIT', offset, ROWS);
    return { lock, chain: offset === 0 ? await follow(lock) : [] };
  };
  return [
    heading(
      name(lockName),
      link('#/locks', 'All locks'),
      h('a.button', { href: address('live', undefined, { q: lockName }) }, 'Watch changes'),
    ),
    live(page, { load, every: 600, render: ({ lock, chain }) => render(lock, chain, offset) }),
    historyOf(page, lockName),
  ];
}

/**
 * The lock, the one for which the session of its first holder waits, and so on. The last one is an
 * earlier one again if they wait in a circle.
 * @param {Lock} lock
 */
async function follow(lock) {
  const chain = [lock];
  while (chain.length < CHAIN_MAX && !isCircle(chain)) {
    const session = chain[chain.length - 1].holders[0]?.session;
    const awaited = session ? await awaitedBy(session) : undefined;
    if (awaited === undefined) break;
    chain.push(await command('LOCK.QUEUE', awaited, 'LIMIT', 0, 1));
  }
  return chain;
}

/** The name of a lock for which a session waits. @param {number} id */
async function awaitedBy(id) {
  try {
    const [, [session]] = await command('SESSION.SCAN', id, 'COUNT', 1, 'WITHINFO');
    const total = session?.id === id ? session['lock-count'] : 0;
    const waits = (/** @type {Request} */ it) => it.token === null;
    if (total <= (session?.locks.length ?? 0) || total > SESSION_REQUESTS_MAX) {
      return total > 0 ? session.locks.find(waits)?.['first-name'] : undefined;
    }
    return (await command('SESSION.INFO', id)).locks.find(waits)?.names[0];
  } catch (error) {
    if (error instanceof Problem && [403, 404].includes(error.status)) return undefined;
    throw error;
  }
}

/** @param {Lock[]} chain */
const isCircle = (chain) => new Set(chain.map((it) => toUrl(it.name))).size < chain.length;

/** @param {Lock} lock @param {Lock[]} chain @param {number} offset */
function render(lock, chain, offset) {
  const [holders, waiters] = [lock['holder-count'], lock['waiter-count']];
  if (holders + waiters === 0) {
    const [title, hint] = cluster.overview?.locks?.etcd_held
      ? ['No native client holds it', 'If an etcd client does, it comes first in the history.']
      : ['This lock is free', 'Nobody holds it, and nobody waits.'];
    return h('div.card', null, empty(title, hint));
  }
  const at = (/** @type {number} */ from) => address('locks', lock.name, { from });
  const hasMore = Math.max(holders, waiters) > offset + ROWS;
  return [
    h('div.trouble', { 'data-key': 'why' }, offset === 0 && diagnosis(lock, chain)),
    chain.length > 1 &&
      h('div', { 'data-key': 'chain' }, card('Who waits for whom', null, picture(chain))),
    h(
      'div',
      { 'data-key': 'holders' },
      card(counted(holders, 'holder'), muted(mode(lock.holders[0])), holderTable(lock)),
    ),
    h(
      'div',
      { 'data-key': 'queue' },
      card(
        'Queue',
        muted(counted(waiters, 'waiter')),
        waiters > 0 ? queueTable(lock, offset) : empty('Nobody waits', 'The queue is empty.'),
        (hasMore || offset > 0) &&
          pager(`From place ${count(offset + 1)}`, [
            ['Previous', offset > 0 && at(Math.max(0, offset - ROWS))],
            ['Next', hasMore && at(offset + ROWS)],
          ]),
      ),
    ),
  ];
}

/** @param {Request | undefined} request */
function mode(request) {
  if (!request) return null;
  if (request.permits === null) return 'shared';
  return request.permits === 1
    ? 'exclusive'
    : `semaphore with ${counted(request.permits, 'permit')}`;
}

/** Says in words why the waiters wait. @param {Lock} lock @param {Lock[]} chain */
function diagnosis(lock, chain) {
  const [holder, first, last] = [lock.holders[0], lock.waiters[0], chain[chain.length - 1]];
  if (!holder || !first) return null;
  const tone = first.age > LONG_WAIT_MS ? 'warn' : 'info';
  const waiters = counted(lock['waiter-count'], 'request');
  const title = `${waiters} waiting, the first for ${duration(first.age)}`;
  if (isCircle(chain)) {
    return notice(
      'bad',
      'Deadlock',
      'The holders below wait for each other. Unless one gives up, force one of their locks.',
    );
  }
  if (chain.length > 1) {
    return notice(tone, title, [
      'The holder ',
      name(holder.owner),
      ' is itself waiting. Look at ',
      lockLink(last),
      ' first: forcing this lock would not remove the cause.',
    ]);
  }
  const end =
    holder.session === null
      ? `The lock expires in ${duration(holder.ttl ?? 0)}, unless the holder extends it.`
      : 'It may keep the lock for as long as its process renews its session.';
  return notice(tone, title, [
    name(holder.owner),
    ` has held the lock for ${duration(holder.age)}. `,
    `${end} If the holder hangs, force it to release.`,
  ]);
}

/** @param {Lock[]} chain */
function picture(chain) {
  return h(
    'ol.chain',
    null,
    chain.map((lock, place) =>
      h(
        'li',
        null,
        place > 0 && h('span.step', null, 'waits for', icon('arrow')),
        h(
          'div.box',
          null,
          h('span', null, icon('locks'), lockLink(lock)),
          h('small', null, lock.holders[0] ? ['held by ', name(lock.holders[0].owner)] : 'free'),
        ),
      ),
    ),
  );
}

/** @param {Request} request */
const sessionOf = ({ session }) =>
  session === null
    ? muted('none')
    : link(address('sessions', session), h('span.name', null, session));

/** @param {Lock} lock */
function holderTable(lock) {
  const titles = ['Owner', 'User', 'Token', 'Session', '>Held for', '>TTL', 'Actions'];
  return table(
    titles,
    lock.holders.map((holder) => ({
      key: `${holder.owner} ${holder.token}`,
      cells: [
        name(holder.owner),
        userOf(holder),
        holder.token === null
          ? badge('plain', 'waits for other locks')
          : h('span.name', null, holder.token),
        sessionOf(holder),
        duration(holder.age),
        duration(holder.ttl ?? 0),
        holder.token !== null &&
          button('Force release', () => force(lock, holder), {
            kind: 'danger',
            label: `Force release: ${plain(holder.owner)}`,
          }),
      ],
    })),
  );
}

/** @param {Lock} lock @param {number} offset */
function queueTable(lock, offset) {
  const titles = ['Place', 'Owner', 'User', 'Session', 'Wants', '>Waiting for'];
  return table(
    titles,
    lock.waiters.map((waiter, place) => ({
      key: waiter.owner,
      cells: [
        h('span.place', null, count(offset + place + 1)),
        name(waiter.owner),
        userOf(waiter),
        sessionOf(waiter),
        mode(waiter),
        duration(waiter.age),
      ],
    })),
  );
}

/**
 * Names the token that was on the screen, so a later holder never loses the lock.
 * @param {Lock} lock
 * @param {Request} holder
 */
const force = (lock, holder) =>
  act({
    title: ['Force ', name(lock.name)],
    verb: 'Force release',
    async plan() {
      const token = holder.token ?? 0;
      const others = Reflect.get(holder, 'name-count') - 1;
      await command('LOCK.CHECK', lock.name, token);
      /** @type {Lock} */
      const now = await command('LOCK.QUEUE', lock.name, 'LIMIT', 0, 1);
      const [[next], staying] = [now.waiters, now['holder-count'] - 1];
      return {
        effect: [
          facts([
            ['Loses it', [name(holder.owner), ` with token ${token}`]],
            others > 0 && ['Also loses', `${counted(others, 'other lock')} of the same token`],
            staying > 0 && ['Still held by', counted(staying, 'other holder')],
            ['Next in line', next ? name(next.owner) : 'nobody'],
          ]),
          notice(
            'warn',
            'The holder is not stopped',
            'It may go on with its work. Only writes ' +
              'that check its token are refused from now on, so stop its process first if you can.',
          ),
        ],
        fields: [{ name: 'reason', label: 'Reason', hint: 'Required. Every node logs it.' }],
        async run({ reason }) {
          if (!reason.trim()) throw new Invalid('Give a reason.');
          await command('LOCK.FORCE', lock.name, reason, 'TOKEN', token).catch((error) => {
            if (error.code !== 'FENCED') throw error;
            throw new Outdated(`Nothing was forced: ${error.message}`);
          });
          return `${plain(holder.owner)} no longer holds ${plain(lock.name)}.`;
        },
      };
    },
  });
