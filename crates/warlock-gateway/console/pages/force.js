// The action that takes a lock from its holder.

import { command } from '../lib/api.js';
import { name, plain } from '../lib/bytes.js';
import { Invalid, Outdated, act } from '../lib/dialog.js';
import { counted } from '../lib/format.js';
import { facts, notice } from '../lib/parts.js';
import { may } from '../lib/rights.js';
import { findSession, locksOf } from './session-locks.js';

/** @typedef {import('./locks.js').Request} Request */

/** @param {import('../lib/bytes.js').Text} lock @param {Request} holder */
export const mayForce = (lock, holder) =>
  holder.token !== null && may('LOCK.FORCE', lock, 'reason', ...(holder.lease ? ['ETCD'] : []));

/**
 * Names the token that was on the screen, so a later holder never loses the lock.
 * @param {import('../lib/bytes.js').Text} lock
 * @param {Request} holder
 */
export const force = (lock, holder) =>
  act({
    title: [holder.lease ? 'Force the etcd lock ' : 'Force ', name(lock)],
    verb: 'Force release',
    async plan() {
      const token = holder.token ?? 0;
      const others = Reflect.get(holder, 'name-count') - 1;
      const kind = holder.lease ? ['ETCD'] : [];
      if (!holder.lease) await command('LOCK.CHECK', lock, token);
      /** @type {import('./locks.js').Lock} */
      const now = await command('LOCK.QUEUE', lock, ...kind, 'LIMIT', 0, 1);
      if (holder.lease && now.holders[0]?.token !== token) {
        throw new Outdated('The lock has changed hands.');
      }
      const [[next], staying] = [now.waiters, now['holder-count'] - 1];
      // The user may lack the right to list sessions.
      const lease = holder.lease && (await findSession(`${holder.session}`).catch(() => null));
      return {
        effect: [
          facts([
            ['Loses it', [name(holder.owner), ` with token ${token}`]],
            others > 0 && ['Also loses', `${counted(others, 'other lock')} of the same token`],
            Boolean(holder.lease) && ['Also loses', 'its lease, with all keys of that lease'],
            lease?.['lock-count'] > 1 && ['Locks of the lease', locksOf(lease)],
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
          await command('LOCK.FORCE', lock, reason, ...kind, 'TOKEN', token).catch((error) => {
            if (error.code !== 'FENCED') throw error;
            throw new Outdated(`Nothing was forced: ${error.message}`);
          });
          return `${plain(holder.owner)} no longer holds ${plain(lock)}.`;
        },
      };
    },
  });
