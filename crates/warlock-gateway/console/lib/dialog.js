// The dialog of every action: it shows the effect first, and then acts once (U2).

import { Problem } from './api.js';
import { plain } from './bytes.js';
import { h, update } from './dom.js';
import { button, notice } from './parts.js';
import { refresh, sentence } from './view.js';

/**
 * @typedef {import('./dom.js').Child} Child
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {string} [value]
 * @property {string} [hint]
 * @property {boolean} [isLong] It has several lines.
 * @property {boolean} [isOptional]
 * @typedef {object} Plan
 * @property {Child} effect What the action would do.
 * @property {Field[]} [fields]
 * @property {(input: Record<string, string>) => Promise<string>} [run] Carries it out, and says
 *   what has happened. A plan without it cannot be carried out.
 */

/** Thrown by an action that was not sent, or did nothing, because its subject has changed. */
export class Outdated extends Error {}

/** Thrown by an action for input that the user can correct. */
export class Invalid extends Error {}

/**
 * @param {object} action
 * @param {Child} action.title
 * @param {string} action.verb The text of the button that carries it out.
 * @param {boolean} [action.isHarmless]
 * @param {() => Plan | Promise<Plan>} action.plan The dry run.
 */
export async function act({ title, verb, isHarmless = false, plan }) {
  const [body, outcome] = [h('div.stack'), h('div.trouble', { role: 'alert' })];
  const cancel = button('Cancel', () => dialog.close());
  const confirm = h(`button.${isHarmless ? 'primary' : 'danger'}`, { hidden: true }, verb);
  const form = /** @type {HTMLFormElement} */ (
    h(
      'form.stack',
      null,
      h('h2', { id: 'dialog-title' }, title),
      body,
      outcome,
      h('footer', null, cancel, confirm),
    )
  );
  const dialog = /** @type {HTMLDialogElement} */ (
    h('dialog', { 'aria-labelledby': 'dialog-title' }, form)
  );
  const giveUp = () => {
    confirm.hidden = true;
    cancel.textContent = 'Close';
    cancel.focus();
  };
  form.onsubmit = (event) => event.preventDefault();
  dialog.onclose = () => dialog.remove();
  update(body, h('div.loading', null, 'Checking\u2026'));
  document.body.append(dialog);
  dialog.showModal();
  try {
    const { effect, fields = [], run } = await plan();
    body.replaceChildren();
    update(body, [effect, fields.map(field)]);
    if (!run) return giveUp();
    confirm.hidden = false;
    /** @type {HTMLElement | null} */ (body.querySelector('input, textarea'))?.focus();
    form.onsubmit = async (event) => {
      event.preventDefault();
      if (confirm.hidden || confirm.hasAttribute('disabled')) return;
      confirm.toggleAttribute('disabled', true);
      try {
        const input = fields.map(({ name }) => [name, form[name].value]);
        announce(await run(Object.fromEntries(input)));
        dialog.close();
      } catch (error) {
        update(outcome, failure(error));
        if (!isCorrectable(error)) giveUp();
        if (!dialog.open) announce(outcome.textContent ?? '');
      }
      confirm.toggleAttribute('disabled', false);
      refresh();
    };
  } catch (error) {
    update(body, notice('warn', 'This cannot be done now', detail(error)));
    giveUp();
  }
}

/** @param {Field} field */
function field({ name, label, value = '', hint, isLong = false, isOptional = false }) {
  const properties = { name, required: !isOptional, autocomplete: 'off', spellcheck: 'false' };
  const input = isLong
    ? h('textarea', { ...properties, rows: 8 }, value)
    : h('input', { ...properties, value });
  return h('label.field', null, h('span', null, label), input, hint && h('small', null, hint));
}

/** @param {unknown} error */
const detail = (error) => sentence(plain(error instanceof Error ? error.message : String(error)));

/** Whether nothing was done, and the same dialog may be sent again. @param {unknown} error */
const isCorrectable = (error) =>
  error instanceof Invalid || (error instanceof Problem && [400, 503].includes(error.status));

/** @param {unknown} error */
function failure(error) {
  if (error instanceof Problem && error.isUnknown) {
    const advice =
      'It may or may not have taken effect, and was not repeated. Check the page ' +
      'before you try again.';
    return notice('warn', 'Outcome unknown', `${detail(error)} ${advice}`);
  }
  const isOutdated =
    error instanceof Outdated || (error instanceof Problem && error.status === 409);
  return notice('bad', isOutdated ? 'Refused: it has changed' : 'Nothing was done', detail(error));
}

/** Says for some seconds what an action has done. @param {string} text */
function announce(text) {
  const toast = h('div.toast', null, text);
  document.querySelector('.toasts')?.append(toast);
  setTimeout(() => toast.remove(), 6000);
}
