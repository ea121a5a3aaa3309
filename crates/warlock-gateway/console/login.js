// The login form. The password is exchanged for a token, which lasts as long as the tab.

import { Problem, logIn } from './lib/api.js';
import { plain } from './lib/bytes.js';
import { h, update } from './lib/dom.js';
import { button, notice } from './lib/parts.js';
import { sentence } from './lib/view.js';

/**
 * @param {() => void} done
 * @param {boolean} isOptional
 */
export function loginPage(done, isOptional) {
  const input = (/** @type {import('./lib/dom.js').Properties} */ properties) =>
    /** @type {HTMLInputElement} */ (h('input', properties));
  const user = input({ autocomplete: 'username', autocapitalize: 'off', placeholder: 'default' });
  const password = input({ type: 'password', autocomplete: 'current-password', required: true });
  const outcome = h('div.trouble', { role: 'alert' });
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    update(outcome, h('div.loading', null, 'Logging in\u2026'));
    try {
      await logIn(user.value.trim() || 'default', password.value);
      done();
    } catch (error) {
      const isWrong = error instanceof Problem && error.code === 'WRONGPASS';
      const detail = sentence(plain(error instanceof Error ? error.message : ''));
      const text = isWrong ? 'The user or the password is wrong, or the user is off.' : detail;
      update(outcome, notice('bad', 'Not logged in', text));
      password.select();
    }
  };
  return h(
    'form.card.login.stack',
    { onsubmit },
    h('h1', { tabindex: -1 }, 'Log in'),
    h('p.muted', null, 'The console acts as a user of the cluster, with the rights of that user.'),
    h('label.field', null, h('span', null, 'User'), user),
    h('label.field', null, h('span', null, 'Password'), password),
    outcome,
    h('button.primary', null, 'Log in'),
    isOptional && button('Cancel', done),
  );
}
