// Keeps a part of a page up to date, and shows why when it cannot.

import { Problem } from './api.js';
import { fromUrl, plain, toUrl } from './bytes.js';
import { h, update } from './dom.js';
import { notice } from './parts.js';
import { rights } from './rights.js';

/**
 * @typedef {import('./bytes.js').Text} Text
 * @typedef {import('./dom.js').Child} Child
 * @typedef {object} Page What a page gets from the router.
 * @property {Text | undefined} subject The key, lock or session that the address names.
 * @property {Record<string, Text | undefined>} query
 * @property {AbortSignal} signal Aborted when the user leaves.
 * @property {(at: number) => void} noteFresh Takes the time at which the shown data was read.
 */

/** Tells all views that an action has changed something. */
export const changes = new EventTarget();

/**
 * The address of a view.
 * @param {string} page
 * @param {Text | number} [subject]
 * @param {Record<string, Text | number | undefined>} [query] Empty values are left out.
 */
export function address(page, subject, query = {}) {
  const part = (/** @type {Text | number} */ it) => toUrl(typeof it === 'number' ? `${it}` : it);
  const pairs = Object.entries(query).flatMap(([name, it]) => (it ? [`${name}=${part(it)}`] : []));
  const path = subject === undefined ? page : `${page}/${part(subject) || '%'}`;
  return `#/${path}${pairs.length > 0 ? '?' : ''}${pairs.join('&')}`;
}

/** @param {string} hash */
export function parseAddress(hash) {
  const [, page, subject, rest] = /^#?\/?([^/?]*)\/?([^?]*)\??(.*)$/s.exec(hash) ?? [];
  const pairs = rest
    .split('&')
    .filter(Boolean)
    .map((pair) => pair.split(/=(.*)/s));
  return {
    page,
    // A percent sign alone stands for the empty name.
    subject: subject === '' ? undefined : subject === '%' ? '' : fromUrl(subject),
    query: Object.fromEntries(pairs.map(([name, value]) => [name, fromUrl(value ?? '')])),
  };
}

/** @param {Text | undefined} value A value of the query that has to be a string. */
export const word = (value) => (typeof value === 'string' ? value : '');

/**
 * Waits for some time, for a change, or for the page to be visible again.
 * @param {number} millis
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function pause(millis, signal) {
  return new Promise((resolve) => {
    const waiting = new AbortController();
    const end = () => {
      clearTimeout(timer);
      waiting.abort();
      resolve();
    };
    const timer = millis === Infinity ? 0 : setTimeout(() => document.hidden || end(), millis);
    const options = { signal: waiting.signal };
    signal.addEventListener('abort', end, options);
    changes.addEventListener('change', end, options);
    if (millis < Infinity) document.addEventListener('visibilitychange', end, options);
  });
}

/**
 * An element that shows what `load` returns, again and again while the page is open.
 * @template T
 * @param {Page} page
 * @param {object} options
 * @param {() => Promise<T>} options.load
 * @param {(data: T) => Child} options.render
 * @param {number} [options.every] Milliseconds between two loads.
 */
export function live({ signal, noteFresh }, { load, render, every = 1000 }) {
  const [trouble, content] = [h('div.trouble', { role: 'status' }), h('div.stack')];
  update(content, h('div.loading', { role: 'status' }, 'Loading\u2026'));
  let [hasData, draw] = [false, () => {}];
  rights.addEventListener('change', () => hasData && draw(), { signal });
  const run = async () => {
    while (!signal.aborted) {
      const began = performance.now();
      let wait = every;
      try {
        const data = await load();
        if (signal.aborted) return;
        draw = () => update(content, render(data));
        draw();
        update(trouble, null);
        content.classList.remove('stale');
        noteFresh(began);
        hasData = true;
      } catch (error) {
        if (signal.aborted) return;
        // Each further try would be one more entry in the log of denials.
        const isDenied = error instanceof Problem && error.status === 403;
        wait = isDenied ? Infinity : 1000;
        hasData &&= !isDenied;
        update(trouble, explain(error, hasData));
        content.classList.toggle('stale', hasData);
        if (!hasData) update(content, null);
      }
      await pause(Math.max(wait - (performance.now() - began), 100), signal);
    }
  };
  run();
  return h('div.stack', null, trouble, content);
}

/**
 * Why data could not be read, and what to do.
 * @param {unknown} error
 * @param {boolean} [hasData] Older data stays on the screen.
 */
export function explain(error, hasData = false) {
  const old = hasData ? ' The data below is old.' : '';
  const detail = plain(error instanceof Error ? error.message : String(error));
  if (!(error instanceof Problem)) return notice('bad', 'The console has failed', detail);
  if (error.status === 0) return notice('warn', 'No answer', `Trying again.${old}`);
  if (error.status === 403) {
    const retry = h('button', { onclick: refresh }, 'Try again');
    const advice = 'Ask an administrator for this right, or log in as another user.';
    return notice('denied', 'Permission denied', `${sentence(detail)} ${advice}`, retry);
  }
  if (error.code === 'CLUSTERDOWN' || error.code === 'UNKNOWN') {
    const why = `Keys and locks can be read only while there is a master.${old}`;
    return notice('warn', 'Waiting for a master', why);
  }
  return notice('warn', 'Not available', `${sentence(detail)}${old}`);
}

/** @param {string} text */
export const sentence = (text) =>
  text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? '' : '.');

export const refresh = () => changes.dispatchEvent(new Event('change'));
