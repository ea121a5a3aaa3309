// What the user may do, so that a page offers only those actions. The node decides.

import { command, connection } from './api.js';

/** @typedef {import('./api.js').Command} Command */

/** After this time, the node is asked again. */
const VERDICT_MS = 10_000;

const VERDICTS_MAX = 500;

/** Has the event `change` when a verdict arrives that differs from the last one. */
export const rights = new EventTarget();

/** @type {Map<string, {isAllowed: boolean, due: number, answer?: Promise<boolean>}>} */
const verdicts = new Map();

/** Discards the verdicts, because another user has logged in. */
export const forgetRights = () => verdicts.clear();

/** @param {Command} words */
function verdictOf(words) {
  const key = JSON.stringify([connection.database, words]);
  const verdict = verdicts.get(key) ?? { isAllowed: false, due: 0 };
  if (performance.now() < verdict.due) return verdict;
  if (verdicts.size >= VERDICTS_MAX) verdicts.clear();
  verdicts.set(key, verdict);
  verdict.due = performance.now() + VERDICT_MS;
  verdict.answer = command('WARLOCK', 'ALLOWED', ...words).then(
    (reply) => {
      const hasChanged = verdict.isAllowed !== (reply === 1);
      verdict.isAllowed = reply === 1;
      if (hasChanged) rights.dispatchEvent(new Event('change'));
      return verdict.isAllowed;
    },
    () => {
      verdict.due = performance.now() + 1000;
      return verdict.isAllowed;
    },
  );
  return verdict;
}

/**
 * Whether the user may run a command. The result is false until the node has answered, and the
 * views are then drawn again.
 * @param {Command} words
 */
export const may = (...words) => verdictOf(words).isAllowed;

/** Like `may`, but waits for the node. @param {Command} words */
export const isAllowed = async (...words) => Boolean(await verdictOf(words).answer);
