// The actions of the page Cluster.

import { command, connection, Problem, warlock } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { counted } from '../lib/format.js';
import { facts, notice } from '../lib/parts.js';
import { otherConsoles } from '../shell.js';

/** How long a master may need after an election or a change, before it takes the next change. */
const SETTLING_MS = 5000;

/**
 * Runs a subcommand of WARLOCK. It is repeated while the cluster says that it was not executed yet.
 * @param {(string | number)[]} words
 */
async function operate(...words) {
  for (const end = Date.now() + SETTLING_MS; ;) {
    try {
      return await command('WARLOCK', ...words);
    } catch (error) {
      if (!(error instanceof Problem) || error.status !== 503 || Date.now() > end) throw error;
    }
    await new Promise((done) => setTimeout(done, 200));
  }
}

/** @param {number[]} ids */
const list = (ids) => ids.map((id) => `n${id}`).join(', ') || 'none';

/** @param {any} node @param {any} status */
export const transfer = (node, status) =>
  act({
    title: `Make n${node.id} the master`,
    verb: 'Transfer',
    isHarmless: true,
    plan: () => ({
      effect: [
        facts([
          ['Master now', `n${status.master}`],
          ['Afterwards', `n${node.id}, which is ${counted(node.lag, 'slot')} behind`],
          ['Clients', 'Writes pause for a moment. Locks and sessions stay.'],
        ]),
        status.nodes.some((/** @type {any} */ it) => (it.priority ?? 0) > (node.priority ?? 0)) &&
          notice(
            'info',
            'Another voter has a higher priority',
            'It takes over again after about 10 seconds, if it is healthy.',
          ),
      ],
      async run() {
        const { master } = (await warlock('OVERVIEW')).status;
        await operate('TRANSFER', node.id);
        const isChange = master !== null && master !== node.id;
        return isChange
          ? `n${master} has handed over to n${node.id}.`
          : `n${node.id} is the master.`;
      },
    }),
  });

/**
 * A change of the membership. It names the view of its dry run, and is refused in any other.
 * @param {'PROMOTE' | 'REMOVE'} verb
 * @param {any} node
 * @returns {Promise<import('../lib/dialog.js').Plan>}
 */
async function planChange(verb, node) {
  const plan = await operate(verb, node.id, 'DRYRUN');
  const { before, after, quorum_at_risk: isRisky } = JSON.parse(plan);
  const change = (/** @type {(members: any) => string} */ of) =>
    `${of(before)} \u2192 ${of(after)}`;
  return {
    effect: [
      facts([
        ['Voters', change((it) => list(it.voters))],
        ['Observers', change((it) => list(it.observers))],
        ['Survives', change((it) => counted(it.survives, 'failure'))],
      ]),
      isRisky &&
        notice(
          'warn',
          'No failure to spare',
          'Afterwards the cluster stops if any voter fails that is up now.',
        ),
      verb === 'REMOVE' &&
        notice(
          'warn',
          'This cannot be undone',
          `n${node.id} stops. Its data directory and its id can never be used again.`,
        ),
      verb === 'REMOVE' &&
        `${node.id}` === connection.node &&
        notice('info', 'This console stops with it', otherConsoles()),
    ],
    async run() {
      await operate(verb, node.id, 'VIEW', before.view);
      return `The voters are now ${list(after.voters)}.`;
    },
  };
}

/** @param {any} node */
export const promote = (node) =>
  act({
    title: `Give n${node.id} a vote`,
    verb: 'Promote',
    isHarmless: true,
    plan: () => planChange('PROMOTE', node),
  });

/** @param {any} node */
export const remove = (node) =>
  act({
    title: `Remove n${node.id} from the cluster`,
    verb: 'Remove',
    plan: () => planChange('REMOVE', node),
  });

export const snapshot = () =>
  act({
    title: `Take a snapshot on n${connection.node}`,
    verb: 'Take it',
    isHarmless: true,
    plan: () => ({
      effect: h(
        'p',
        null,
        'The node writes its data to its own disk while it serves, and can then ' +
          'drop older log files. For a copy to keep, run ',
        h('code', null, 'warlock-admin backup'),
        '.',
      ),
      async run() {
        await command('WARLOCK', 'SNAPSHOT');
        return `n${connection.node} is taking a snapshot.`;
      },
    }),
  });
