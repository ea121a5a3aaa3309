// One lock: its holders, its queue, why it is not free, the way to free it, and its history.

import { readUnlessDenied } from '../lib/api.js';
import { name, plain } from '../lib/bytes.js';
import { h, update } from '../lib/dom.js';
import { count, counted, duration } from '../lib/format.js';
import { offsetPage } from '../lib/paging.js';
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
} from '../lib/parts.js';
import { may } from '../lib/rights.js';
import { address, live, word } from '../lib/view.js';
import { force, mayForce } from './force.js';
import { historyOf } from './history.js';
import { LONG_WAIT_MS, ageOf, commandWith, etcdObstacle, lockLink, userOf } from './locks.js';

/**
 * @typedef {import('./locks.js').Lock} Lock
 * @typedef {import('./locks.js').Request} Request
 * @typedef {import('./locks.js').Step} Step
 */

const ROWS = 50;

/** LOCK.INFO lists all requests, so a lock with more is not asked for its mark. */
const MARK_REQUESTS_MAX = 200;

const UNREADABLE = 'You may not read the etcd keys below this name, or there are too many of them.';

/** @param {Lock} lock */
const isFree = (lock) => lock['holder-count'] + lock['waiter-count'] === 0;

/**
 * An address without a kind shows the native lock, unless only an etcd lock has the name.
 * @param {import('../lib/view.js').Page} page
 */
export function lockPage(page) {
  const lockName = page.subject ?? '';
  const part = offsetPage('from', ROWS);
  const load = async () => {
    const limit = ['LIMIT', part.offset, ROWS];
    const { reply, hasOptions } = await commandWith(
      ['LOCK.QUEUE', lockName, ...limit],
      ['WITHCHAIN'],
    );
    const obstacle = await etcdObstacle(hasOptions);
    /** @type {[Lock, Lock | undefined]} */
    const [native, etcd] = [
      reply,
      obstacle
        ? undefined
        : await readUnlessDenied(['LOCK.QUEUE', lockName, 'ETCD', ...limit, 'WITHCHAIN']),
    ];
    const unknown = etcd ? null : (obstacle ?? UNREADABLE);
    const wantsEtcd = word(page.query.kind) === 'etcd';
    if (wantsEtcd || (etcd && isFree(native) && !isFree(etcd))) {
      return { lock: etcd, namesake: native, unknown, mark: undefined };
    }
    const isShort = native['holder-count'] + native['waiter-count'] <= MARK_REQUESTS_MAX;
    const info = isShort ? await readUnlessDenied(['LOCK.INFO', lockName]) : undefined;
    return { lock: native, namesake: etcd, unknown, mark: info?.mark };
  };
  const tools = h('div');
  /** Live shows only native locks. @param {Lock | undefined} lock */
  const offerLive = (lock) => {
    const href = address('live', undefined, { q: lockName });
    const isOffered = lock && lock.kind !== 'etcd' && may('WARLOCK', 'WATCH', '*');
    update(tools, isOffered && h('a.button', { href }, 'Watch changes'));
  };
  return [
    heading(name(lockName), link('#/locks', 'All locks'), tools),
    live(page, {
      load,
      every: 600,
      render({ lock, namesake, unknown, mark }) {
        offerLive(lock);
        const notes = [namesakeNotice(namesake), markNotice(mark)];
        return [
          h('div.stack.trouble', { 'data-key': 'notes' }, notes),
          ...(lock && !isFree(lock) ? render(lock, part) : [noHolder(lock, unknown)]),
        ];
      },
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

/**
 * @param {Lock | undefined} lock
 * @param {string | null} unknown Why the console cannot tell whether an etcd client holds the lock.
 */
function noHolder(lock, unknown) {
  const native = lock ? 'No native client holds it or waits for it. ' : '';
  const text = unknown
    ? empty('It is not known whether an etcd client holds this lock', native + unknown)
    : empty('This lock is free', 'Nobody holds it, and nobody waits.');
  return h('div.card', { 'data-key': 'free' }, text);
}

/** @param {Lock} lock @param {ReturnType<typeof offsetPage>} part */
function render(lock, { offset, pager }) {
  const [holders, waiters] = [lock['holder-count'], lock['waiter-count']];
  const chain = offset === 0 ? (lock.chain ?? []) : [];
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
        pager(Math.max(holders, waiters)),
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
    end,
    mayForce(lock.name, holder) && ' If the holder hangs, force it to release.',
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
        mayForce(lock.name, holder) &&
          button('Force release', () => force(lock.name, holder), {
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
