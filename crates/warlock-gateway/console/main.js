// Starts the console, and shows the page that the address names.

import { Problem, connection } from './lib/api.js';
import { plain } from './lib/bytes.js';
import { h } from './lib/dom.js';
import { empty, heading } from './lib/parts.js';
import { forgetRights } from './lib/rights.js';
import { parseAddress, word } from './lib/view.js';
import { loginPage } from './login.js';
import { accessPage } from './pages/access.js';
import { clusterPage } from './pages/cluster.js';
import { keyPage } from './pages/key.js';
import { keysPage } from './pages/keys.js';
import { livePage } from './pages/live.js';
import { lockPage } from './pages/lock.js';
import { locksPage } from './pages/locks.js';
import { sessionsPage } from './pages/sessions.js';
import { speedPage } from './pages/speed.js';
import { usagePage } from './pages/usage.js';
import { cluster, createShell } from './shell.js';

/** @typedef {(page: import('./lib/view.js').Page) => HTMLElement[]} Render */

/** Each has a title, and a function for its list and one for a single subject. */
const PAGES = new Map(
  /** @type {Array<[string, [string, Render, Render?]]>} */ ([
    ['cluster', ['Cluster', clusterPage]],
    ['locks', ['Locks', locksPage, lockPage]],
    ['sessions', ['Sessions', sessionsPage, sessionsPage]],
    ['keys', ['Keys', keysPage, keyPage]],
    ['live', ['Live', livePage]],
    ['speed', ['Speed', speedPage]],
    ['access', ['Access', accessPage]],
    ['usage', ['Usage', usagePage]],
  ]),
);

/** @type {Render} */
const missingPage = () => [
  heading('No such page', null),
  h('div.card', null, empty('This address leads nowhere', 'Choose a page from the navigation.')),
];

let leaving = new AbortController();
let isLoggingIn = false;
let openPath = '';

const shell = createShell(
  [...PAGES].map(([name, [title]]) => [name, title]),
  { logIn: () => showLogin(true), loggedOut: restart },
);

/** Ends the views and dialogs of the page that is open. */
function leave() {
  leaving.abort();
  leaving = new AbortController();
  document.querySelectorAll('dialog').forEach((dialog) => dialog.close());
}

function showPage() {
  if (isLoggingIn) return;
  leave();
  const { page, subject, query } = parseAddress(location.hash);
  const [title, list, single] = PAGES.get(page || 'cluster') ?? ['Not found', missingPage];
  connection.database = page === 'keys' ? word(query.db) : '';
  const render = subject === undefined ? list : (single ?? missingPage);
  const wasSearching = document.activeElement?.closest('.search');
  const noteFresh = shell.open(page || 'cluster');
  // While the next page of a list loads, the view keeps its height and so its scroll position.
  const [path] = location.hash.split('?');
  shell.main.style.minHeight = path === openPath ? `${shell.main.offsetHeight}px` : '';
  openPath = path;
  shell.main.replaceChildren(...render({ subject, query, signal: leaving.signal, noteFresh }));
  const names = subject === undefined ? [] : [plain(subject)];
  document.title = [...names, title, 'Warlock'].join(' \u00b7 ');
  const input = /** @type {HTMLInputElement | null} */ (wasSearching && find('.search input'));
  (input ?? find('h1'))?.focus({ preventScroll: true });
  input?.setSelectionRange(input.value.length, input.value.length);
}

/** @param {string} selector @returns {HTMLElement | null} */
const find = (selector) => shell.main.querySelector(selector);

/** @param {boolean} isOptional The user may go on without a login. */
function showLogin(isOptional) {
  if (isLoggingIn) return;
  isLoggingIn = true;
  leave();
  shell.stop();
  shell.main.replaceChildren(loginPage(restart, isOptional));
  find('input')?.focus();
}

function restart() {
  isLoggingIn = false;
  forgetRights();
  shell.start();
  showPage();
  // Most users may not see the cluster, and have not asked for it.
  cluster.known.then(() => {
    const isDenied = cluster.error instanceof Problem && cluster.error.status === 403;
    if (isDenied && !parseAddress(location.hash).page) location.replace('#/keys');
  });
}

connection.onLoginNeeded = () => showLogin(false);
addEventListener('hashchange', showPage);
addEventListener('keydown', (event) => {
  const target = /** @type {Element} */ (event.target);
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (target.closest('input, textarea, dialog')) return;
  const page = /^[1-9]$/.test(event.key) && [...PAGES.keys()][Number(event.key) - 1];
  if (page) location.hash = `#/${page}`;
  if (event.key === '/') {
    event.preventDefault();
    find('.search input')?.focus();
  }
});
restart();
