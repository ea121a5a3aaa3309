// The locks that a session holds or waits for. The lease of an etcd client is a session too.

import { h } from '../lib/dom.js';
import { count, counted } from '../lib/format.js';
import { link, muted } from '../lib/parts.js';
import { address, word } from '../lib/view.js';
import { commandWith, lockLink } from './locks.js';

/** Requests of one session that a page or a dialog lists. */
export const REQUESTS = 50;

/**
 * A session as SESSION.SCAN describes it, with its requests from `offset` on.
 * @param {string} id
 */
export async function findSession(id, offset = 0) {
  if (!/^\d{1,16}$/.test(id)) return undefined;
  const { reply, hasOptions } = await commandWith(
    ['SESSION.SCAN', id, 'COUNT', 1, 'WITHINFO'],
    ['WITHETCD', 'LIMIT', offset, REQUESTS],
  );
  const session = reply[1].find((/** @type {any} */ it) => `${it.id}` === id);
  return session && { ...session, hasEtcd: hasOptions };
}

/** @param {any} session It has `hasEtcd` if its requests include those for etcd locks. */
export function locksOf({ id, name, locks, 'lock-count': total, hasEtcd }) {
  const isUnknown = !hasEtcd && word(name).startsWith('etcd lease ');
  if (total === 0) return muted(isUnknown ? 'not known until the upgrade is finished' : 'none');
  const others = `${count(total - locks.length)} more`;
  return h(
    'div',
    null,
    locks.map((/** @type {any} */ it) =>
      h(
        'div',
        null,
        muted(it.token === null ? 'waits for ' : 'holds '),
        lockLink({ name: it['first-name'], kind: it.lease ? 'etcd' : 'native' }),
        it['name-count'] > 1 && muted(` and ${counted(it['name-count'] - 1, 'other')}`),
      ),
    ),
    total > locks.length && h('small', null, 'and ', link(address('sessions', id), others)),
  );
}
