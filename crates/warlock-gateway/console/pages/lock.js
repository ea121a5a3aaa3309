// One lock: its holders, its queue, why it is not free, the way to free it, and its history.

import { command, readUnlessDenied } from '../lib/api.js';
import { name, plain } from '../lib/bytes.js';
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
import { historyOf } from './history.js';
import { LONG_WAIT_MS, ageOf, commandWith, lockAddress, lockLink, userOf } from './locks.js';

/**
 * @typedef {import('./locks.js').Lock} Lock
 * @typedef {import('./locks.js').Request} Request
 * @typedef {import('./locks.js').Step} Step
 */

const ROWS = 50;

/** LOCK.INFO lists all requests, so a lock with more is not asked for its mark. */
const MARK_REQUESTS_MAX = 200;

/** @param {Lock} lock */
const isFree = (lock) => lock['holder-count'] + lock['waiter-count'] === 0;

/**
 * An address without a kind shows the native lock, unless only an etcd lock has the name.
 * @param {import('../lib/view.js').Page} page
 */
export function lockPage(page) {
  const lockName = page.subject ?? '';
  const offset = Math.max(0, parseInt(word(page.query.from), 10) || 0);
  const load = async () => {
    const limit = ['LIMIT', offset, ROWS];
    /** @type {[Lock, Lock | undefined]} */
    const [native, etcd] = await Promise.all([
      commandWith(['LOCK.QUEUE', lockName, ...limit], ['WITHCHAIN']),
      readUnlessDenied(['LOCK.QUEUE', lockName, 'ETCD', ...limit, 'WITHCHAIN']),
    ]);
    const wantsEtcd = word(page.query.kind) === 'etcd';
    if (etcd && (wantsEtcd || (isFree(native) && !isFree(etcd)))) {
      return { lock: etcd, namesake: native, mark: undefined };
    }
    if (wantsEtcd) return { lock: undefined, namesake: native, mark: undefined };
    const isShort = native['holder-count'] + native['waiter-count'] <= MARK_REQUESTS_MAX;
    const info = isShort ? await readUnlessDenied(['LOCK.INFO', lockName]) : undefined;
    return { lock: native, namesake: etcd, mark: info?.mark };
  };
  return [
    heading(
      name(lockName),
      link('#/locks', 'All locks'),
      h('a.button', { href: address('live', undefined, { q: lockName }) }, 'Watch changes'),
    ),
    live(page, {
      load,
      every: 600,
      render: ({ lock, namesake, mark }) => [
        h('div.stack.trouble', { 'data-key': 'notes' }, namesakeNotice(namesake), markNotice(mark)),
        ...render(lock, offset),
      ],
    }),
    historyOf(page, lockName),
  ];
}

/** @param {Lock | undefined} other The lock of the other kind that has the same name. */
const namesakeNotice = (other) =>
  other &&
  !isFree(other) &&
  notice('info', `${other.kind === 'etcd' ? 'An etcd' : 'A native'} lock has the same name`, [
    'It is a different lock: ',
    lockLink(other),
  ]);

/** @param {{owner: string, age: number, ttl: number} | undefined} mark */
const markNotice = (mark) =>
  mark &&
  notice('info', 'Its job is done for this period', [
    name(mark.owner),
    ` began the run ${duration(mark.age)} ago. The job can run again in ${duration(mark.ttl)}.`,
  ]);

/** @param {Lock | undefined} lock @param {number} offset */
function render(lock, offset) {
  if (!lock || isFree(lock)) {
    const [title, hint] = lock
      ? ['This lock is free', 'Nobody holds it, and nobody waits.']
      : ['You may not see this etcd lock', 'That needs +etcd.lease_ro, and the right to its keys.'];
    return [h('div.card', { 'data-key': 'free' }, empty(title, hint))];
  }
  const [holders, waiters] = [lock['holder-count'], lock['waiter-count']];
  const chain = offset === 0 ? (lock.chain ?? []) : [];
  const at = (/** @type {number} */ from) => lockAddress(lock, from);
  const hasMore = Math.max(holders, waiters) > offset + ROWS;
  return [
    h('div.trouble', { 'data-key': 'why' }, offset === 0 && diagnosis(lock, chain)),
    chain.length > 1 &&
      h(
        'div',
        { 'data-key': 'chain' },
        card('Who waits for whom', null, picture(lock.deadlock ? [...chain, chain[0]] : chain)),
      ),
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
  if (request.lease) return 'etcd lock';
  if (request.permits === null) return 'shared';
  return request.permits === 1
    ? 'exclusive'
    : `semaphore with ${counted(request.permits, 'permit')}`;
}

/** Says in words why the waiters wait. @param {Lock} lock @param {Step[]} chain */
function diagnosis(lock, chain) {
  const [holder, first, last] = [lock.holders[0], lock.waiters[0], chain[chain.length - 1]];
  if (!holder || !first) return null;
  const tone = first.age > LONG_WAIT_MS ? 'warn' : 'info';
  const waiters = counted(lock['waiter-count'], 'request');
  const title = `${waiters} waiting, the first for ${ageOf(first)}`;
  if (lock.deadlock) {
    return notice(
      'bad',
      'Possible deadlock',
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
    ` has held the lock for ${ageOf(holder)}. `,
    `${end} If the holder hangs, force it to release.`,
  ]);
}

/** @param {Step[]} chain */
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
          h('small', null, lock.holder === null ? 'free' : ['held by ', name(lock.holder)]),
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
        ageOf(holder),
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
        ageOf(waiter),
      ],
    })),
  );
}

/**
 * Names the token that was on the screen, so a later holder never loses the lock.
 * @param {Lock} lock
 * @param {Request} holder
 */
export const force = (lock, holder) =>
  act({
    title: [holder.lease ? 'Force the etcd lock ' : 'Force ', name(lock.name)],
    verb: 'Force release',
    async plan() {
      const token = holder.token ?? 0;
      const others = Reflect.get(holder, 'name-count') - 1;
      const kind = holder.lease ? ['ETCD'] : [];
      if (!holder.lease) await command('LOCK.CHECK', lock.name, token);
      /** @type {Lock} */
      const now = await command('LOCK.QUEUE', lock.name, ...kind, 'LIMIT', 0, 1);
      if (holder.lease && now.holders[0]?.token !== token) {
        throw new Outdated('The lock has changed hands.');
      }
      const [[next], staying] = [now.waiters, now['holder-count'] - 1];
      return {
        effect: [
          facts([
            ['Loses it', [name(holder.owner), ` with token ${token}`]],
            others > 0 && ['Also loses', `${counted(others, 'other lock')} of the same token`],
            Boolean(holder.lease) && ['Also loses', 'its lease, with all keys of that lease'],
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
          await command('LOCK.FORCE', lock.name, reason, ...kind, 'TOKEN', token).catch((error) => {
            if (error.code !== 'FENCED') throw error;
            throw new Outdated(`Nothing was forced: ${error.message}`);
          });
          return `${plain(holder.owner)} no longer holds ${plain(lock.name)}.`;
        },
      };
    },
  });
