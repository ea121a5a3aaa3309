// The elements that all pages are made of.

import { h, svg } from './dom.js';

/**
 * @typedef {import('./dom.js').Child} Child
 * @typedef {'good' | 'warn' | 'bad' | 'info' | 'denied' | 'plain'} Tone
 */

const CIRCLE = 'M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18z';
const LOCK = 'M6 11h12v9H6zM8.5 11V8a3.5 3.5 0 0 1 7 0v3';

/** @type {Record<string, string>} */
const ICONS = {
  good: `${CIRCLE}M8 12.5l3 3 5-6`,
  warn: 'M12 4 2.5 20h19zM12 10v4.5M12 17.2v.1',
  bad: `${CIRCLE}M9 9l6 6M15 9l-6 6`,
  info: `${CIRCLE}M12 11v5M12 8v.1`,
  denied: `${CIRCLE}M5.7 5.7l12.6 12.6`,
  cluster: 'M9.5 3h5v5h-5zM3 16h5v5H3zM16 16h5v5h-5zM10.5 8l-4 8M13.5 8l4 8M8 18.5h8',
  locks: LOCK,
  sessions: `${CIRCLE}M12 7v5l3.5 2`,
  keys: 'M8 11a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zM11.3 12.3 20 3.5M16.5 7l3 3',
  live: 'M3 12h4l3-7 4 14 3-7h4',
  speed: 'M4 4v16h16M7 15l4-5 3 3 5-7',
  access: 'M12 3 5 6v6c0 4 3 7.5 7 9 4-1.5 7-5 7-9V6z',
  usage: `${CIRCLE}M12 3v9l6.4 6.4M12 12h9`,
  folder: 'M3 6h6l2 2.5h10V19H3z',
  arrow: 'M4 12h15M14 7l5 5-5 5',
  search: 'M11 4a7 7 0 1 0 0 14 7 7 0 0 0 0-14zM16 16l4.5 4.5',
};

/** @param {string} kind */
export const icon = (kind) =>
  svg('svg.icon', { viewBox: '0 0 24 24', 'aria-hidden': 'true' }, svg('path', { d: ICONS[kind] }));

/**
 * A state. Its text and its icon say what its colour says.
 * @param {Tone} tone
 * @param {Child} text
 */
export const badge = (tone, text) =>
  h(`span.badge.${tone}`, null, tone in ICONS && tone !== 'info' && icon(tone), text);

/** @param {Tone} tone @param {Child} title @param {Child} text @param {Child} [action] */
export const notice = (tone, title, text, action) =>
  h(
    `div.notice.${tone}`,
    null,
    icon(tone),
    h('div', null, h('strong', null, title), h('p', null, text)),
    action,
  );

/** @param {string} title @param {Child} hint */
export const empty = (title, hint) =>
  h('div.empty', null, h('strong', null, title), h('p', null, hint));

/** @param {Child} title @param {Child} aside @param {...Child} body */
export const card = (title, aside, ...body) =>
  h(
    'section.card',
    null,
    h('header', null, h('h2', null, title), h('div.aside', null, aside)),
    body,
  );

/** @param {Array<[string, Child, Child?]>} figures Each has a label, a value and a remark. */
export const tiles = (figures) =>
  h(
    'dl.tiles',
    null,
    figures.map(([label, value, remark]) =>
      h('div', null, h('dt', null, label), h('dd', null, value, h('small', null, remark))),
    ),
  );

/** @param {Array<[string, Child] | false>} rows */
export const facts = (rows) =>
  h(
    'dl.facts',
    null,
    rows.map((row) => row && [h('dt', null, row[0]), h('dd', null, row[1])]),
  );

/** @param {Child} text */
export const muted = (text) => h('span.muted', null, text);

/** A value with a remark below it. @param {Child} value @param {Child} remark */
export const twoLines = (value, remark) => h('div', null, value, h('small', null, remark));

/** @param {string} href @param {Child} text */
export const link = (href, text) => h('a', { href }, text);

/**
 * @param {string} text
 * @param {() => unknown} onclick
 * @param {{label?: string, kind?: string, key?: string}} [options] A label that names what it acts
 *   on. With a label or a key, the element keeps its action when other buttons appear beside it.
 */
export const button = (text, onclick, { label, kind = '', key = label } = {}) =>
  h(`button.${kind}`, { type: 'button', onclick, 'aria-label': label, 'data-key': key }, text);

/**
 * A table, which becomes a list of cards on a narrow screen.
 * @param {string[]} titles `>` marks a column of numbers, and the title `Actions` is not shown.
 * @param {Array<{key: string | number, cells: Child[], kind?: string}>} rows
 */
export function table(titles, rows) {
  const columns = titles.map((it) => ({
    title: it.replace(/^>/, ''),
    kind: it.startsWith('>') ? 'number' : it === 'Actions' ? 'actions' : '',
  }));
  const head = columns.map(({ title, kind }) =>
    h(`th.${kind}`, { scope: 'col' }, kind === 'actions' ? h('span.unseen', null, title) : title),
  );
  const body = rows.map(({ key, cells, kind = '' }) =>
    h(
      `tr.${kind}`,
      { 'data-key': key },
      cells.map((cell, place) =>
        h(`td.${columns[place].kind}`, { 'data-title': columns[place].title }, cell),
      ),
    ),
  );
  return h(
    'div.table',
    null,
    h('table', null, h('thead', null, h('tr', null, head)), h('tbody', null, body)),
  );
}

/** The address of the page before each one that a link has led to. @type {Map<string, string>} */
const earlierPages = new Map();

/**
 * The links of a list that is read with cursors, which lead only forward.
 * @param {string} from The cursor of this page, which is empty for the first.
 * @param {string | null} next
 * @param {(cursor: string) => string} at
 * @returns {Array<[string, string | false]>}
 */
export function pageLinks(from, next, at) {
  if (next !== null) earlierPages.set(at(next), at(from));
  return [
    ['First', Boolean(from) && at('')],
    ['Previous', (from && earlierPages.get(at(from))) || false],
    ['Next', next !== null && at(next)],
  ];
}

/**
 * The foot of a card with pages.
 * @param {Child} text
 * @param {Array<[string, string | false]>} links Each has a text, and an address unless it is off.
 */
export const pager = (text, links) =>
  h(
    'footer',
    null,
    muted(text),
    h(
      'div.aside',
      null,
      links.map(([text, href]) => href && h('a.button', { href, 'data-key': text }, text)),
    ),
  );

/**
 * Links of which one is chosen.
 * @param {Array<[string, string, boolean]>} choices Each has a text, an address and its state.
 */
export const choices = (choices) =>
  h(
    'div.choices',
    null,
    choices.map(([text, href, isChosen]) =>
      h('a', { href, 'aria-current': isChosen && 'true' }, text),
    ),
  );

/**
 * A search field. The key `/` leads to it.
 * @param {string} label
 * @param {string} value
 * @param {(text: string) => string} addressOf The view that shows the result.
 */
export function search(label, value, addressOf) {
  const input = /** @type {HTMLInputElement} */ (
    h('input', {
      type: 'search',
      value,
      placeholder: label,
      'aria-label': label,
      autocomplete: 'off',
      autocapitalize: 'off',
      spellcheck: 'false',
      maxlength: 1024,
    })
  );
  const go = () => {
    if (input.isConnected) location.hash = addressOf(input.value);
  };
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    go();
  };
  const oninput = () => input.value === '' && go();
  return h(
    'form.search',
    { role: 'search', onsubmit, oninput },
    icon('search'),
    input,
    h('button', null, 'Go'),
  );
}

/** @param {Child} title @param {Child} text @param {...Child} tools */
export const heading = (title, text, ...tools) =>
  h(
    'div.heading',
    null,
    h('div', null, h('h1', { tabindex: -1 }, title), h('p', null, text)),
    h('div.tools', null, tools),
  );
