// The page Keys: the keys under a prefix, grouped by the next part of their names, or those that
// match a pattern.

import { connection, inDatabase, json, readAll } from '../lib/api.js';
import { bytesOf, isEditable, name, textOf, toUrl } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, counted, duration, size } from '../lib/format.js';
import {
  badge,
  button,
  card,
  empty,
  heading,
  icon,
  link,
  muted,
  search,
  table,
} from '../lib/parts.js';
import { address, live, refresh, word } from '../lib/view.js';

/** @typedef {import('../lib/bytes.js').Text} Text */

const SEPARATORS = [':', '/'].map((it) => it.charCodeAt(0));

/** Keys of one request, and rows that are added at a time. */
const [PAGE_KEYS, ROWS] = [200, 50];

/** A scan pauses after so many requests, or after this time, until the user asks for more. */
const [REQUESTS_AT_ONCE, SCAN_MS] = [5, 300];

/** Beyond so many keys the browser keeps no more, and the prefix has to be longer. */
const KEPT_MAX = 100_000;

const DATABASES = 16;

/**
 * The address of a key or a list, in the database that is open.
 * @param {Text | undefined} key
 * @param {Record<string, Text | undefined>} [query]
 */
export const keysAddress = (key, query) =>
  address('keys', key, { db: connection.database, ...query });

/** The keys of a prefix or a pattern that a scan has found so far. */
class Scan {
  /** @type {string | null} */
  cursor = '';
  /** By the part of an address that stands for each. @type {Map<string, Text>} */
  keys = new Map();
  /** @type {Map<string, {prefix: Text, keys: Set<string>}>} */
  folders = new Map();
  found = 0;
  requests = 0;
  began = performance.now();

  /** @param {Text} prefix @param {string} pattern If it is not empty, there are no folders. */
  constructor(prefix, pattern) {
    this.filter = pattern ? `match=${toUrl(pattern)}` : `prefix=${toUrl(prefix)}`;
    this.length = pattern ? Infinity : bytesOf(prefix).length;
  }

  async advance() {
    const end = performance.now() + SCAN_MS;
    for (let sent = 0; sent < REQUESTS_AT_ONCE && this.cursor !== null; sent += 1) {
      const cursor = this.cursor && `&cursor=${encodeURIComponent(this.cursor)}`;
      const page = await json(inDatabase(`v1/keys?limit=${PAGE_KEYS}&${this.filter}${cursor}`));
      this.requests += 1;
      page.keys.forEach((/** @type {Text} */ key) => this.add(key));
      this.cursor = page.cursor ?? null;
      if (performance.now() > end) return;
    }
  }

  /** @param {Text} key */
  add(key) {
    const [bytes, id] = [bytesOf(key), toUrl(key)];
    const end = bytes.findIndex((byte, at) => at >= this.length && SEPARATORS.includes(byte));
    if (end < 0) {
      this.found += Number(!this.keys.has(id));
      this.keys.set(id, key);
      return;
    }
    const prefix = textOf(bytes.subarray(0, end + 1));
    const folder = this.folders.get(toUrl(prefix)) ?? { prefix, keys: new Set() };
    this.found += Number(!folder.keys.has(id));
    this.folders.set(toUrl(prefix), { prefix, keys: folder.keys.add(id) });
  }

  /** The part of the keys that it has looked at, if the cursor tells. It is a hash of 53 bits. */
  get progress() {
    const cursor = Number(this.cursor);
    return cursor > 2 ** 32 ? cursor / 2 ** 53 : undefined;
  }

  /** The folders and then the keys, each in the order of their names. */
  rows() {
    const order = new Intl.Collator('en', { numeric: true });
    const sorted = (/** @type {Iterable<string>} */ ids) => [...ids].sort(order.compare);
    return [
      ...sorted(this.folders.keys()).map((id) => ({ id: `${id}*`, folder: this.folders.get(id) })),
      ...sorted(this.keys.keys()).map((id) => ({ id, key: this.keys.get(id) })),
    ];
  }
}

/**
 * The type, the bytes and the milliseconds left of each key; undefined where the user may not ask.
 * @param {Text[]} keys
 */
export async function describe(keys) {
  const replies = await readAll(
    keys.flatMap((key) => [
      ['TYPE', key],
      ['MEMORY', 'USAGE', key],
      ['PTTL', key],
    ]),
  );
  return keys.map((_, place) => {
    const [type, bytes, ttl] = replies.slice(3 * place);
    return { type, bytes, ttl };
  });
}

/** @param {number | undefined} ttl */
export const ttlOf = (ttl) => (ttl === undefined || ttl < 0 ? muted('none') : duration(ttl));

/** Links to each prefix of a name that ends with a separator. @param {Text} text */
export function crumbs(text) {
  const bytes = bytesOf(text);
  const ends = [...bytes.keys()].filter((at) => SEPARATORS.includes(bytes[at])).slice(0, 12);
  return h(
    'span.crumbs',
    null,
    link(
      keysAddress(undefined),
      connection.database ? ['Database ', name(connection.database)] : 'All keys',
    ),
    ends.map((end, place) =>
      link(
        keysAddress(undefined, { prefix: textOf(bytes.subarray(0, end + 1)) }),
        name(textOf(bytes.subarray(place > 0 ? ends[place - 1] + 1 : 0, end + 1))),
      ),
    ),
  );
}

/** @param {import('../lib/view.js').Page} page */
export function keysPage(page) {
  const [prefix, match] = [page.query.prefix ?? '', word(page.query.match)];
  let [scan, wantsMore, shownRows] = [new Scan(prefix, match), true, ROWS];
  /** @type {Array<{id: string, key?: Text, folder?: {prefix: Text, keys: Set<string>}}>} */
  let rows = [];
  /** @type {Map<string, Awaited<ReturnType<typeof describe>>[0]>} */
  const details = new Map();
  const load = async () => {
    const isShort = scan.cursor === null && scan.requests <= REQUESTS_AT_ONCE;
    if (wantsMore) await scan.advance();
    else if (isShort) {
      // A short list is read again. A long one stays, and the page shows its age.
      const again = new Scan(prefix, match);
      await again.advance();
      if (again.cursor === null || again.requests === REQUESTS_AT_ONCE) scan = again;
    }
    if (wantsMore || isShort) [rows, wantsMore] = [scan.rows(), false];
    // Earlier rows keep their last details, so that one request describes at most 200 keys.
    const keys = rows
      .slice(0, shownRows)
      .slice(-PAGE_KEYS)
      .flatMap((it) => it.key ?? []);
    (await describe(keys)).forEach((it, place) => details.set(toUrl(keys[place]), it));
  };
  /** @param {() => void} change */
  const then = (change) => () => {
    change();
    refresh();
  };
  const render = () =>
    card(
      match || prefix !== '' ? name(match || prefix) : 'All keys',
      button(
        'Scan again',
        then(() => ([scan, wantsMore] = [new Scan(prefix, match), true])),
      ),
      rows.length > 0 ? list(rows.slice(0, shownRows), details, scan) : none(scan),
      h(
        'footer',
        null,
        progress(scan),
        h(
          'div.aside',
          null,
          rows.length > shownRows &&
            button(
              'Show more',
              then(() => (shownRows += ROWS)),
            ),
          scan.cursor !== null &&
            scan.found < KEPT_MAX &&
            button(
              'Scan more',
              then(() => (wantsMore = true)),
              { kind: 'primary' },
            ),
        ),
      ),
    );
  const go = (/** @type {string} */ text) =>
    /[*?]/.test(text.replace(/\*$/, ''))
      ? keysAddress(undefined, { match: text })
      : keysAddress(undefined, { prefix: text.replace(/\*$/, '') });
  return [
    heading(
      'Keys',
      prefix === ''
        ? ['The keys of database ', name(connection.database || '0'), '.']
        : crumbs(prefix),
      databases((db) => keysAddress(undefined, { db, prefix, match })),
      search('Prefix or pattern', match || (isEditable(prefix) ? prefix : ''), go),
    ),
    live({ ...page, noteFresh: () => page.noteFresh(scan.began) }, { load, render, every: 3000 }),
  ];
}

/** Chooses a database. @param {(database: string) => string} addressOf */
function databases(addressOf) {
  const options = Array.from({ length: DATABASES }, (_, number) => {
    const value = number > 0 ? `${number}` : '';
    return h('option', { value, selected: value === connection.database }, `Database ${number}`);
  });
  const onchange = (/** @type {Event} */ { target }) => {
    location.hash = addressOf(/** @type {HTMLSelectElement} */ (target).value);
  };
  return h('select', { 'aria-label': 'Database', onchange }, options);
}

/** @param {Scan} scan */
function none(scan) {
  if (scan.cursor !== null) return empty('None found so far', 'Scan more to look at further keys.');
  return scan.length > 0
    ? empty('No key matches', 'Type the start of a name, or a pattern such as *:cache:*.')
    : empty('No keys', ['Write one with ', h('code', null, 'SET greeting hello'), '.']);
}

/** @param {Scan} scan */
function progress(scan) {
  if (scan.cursor === null) return muted(`The scan is complete: ${counted(scan.found, 'key')}.`);
  const part = scan.progress;
  const share =
    part === undefined ? '' : ` in ${part < 0.01 ? 'under 1' : Math.floor(100 * part)}%`;
  return h(
    'span.scan',
    null,
    badge('warn', 'The scan has not finished'),
    muted(`${counted(scan.found, 'key')} found${share && `${share} of the database`}`),
    part !== undefined && h('progress', { value: part, 'aria-hidden': 'true' }),
  );
}

/**
 * @param {Array<{id: string, key?: Text, folder?: {prefix: Text, keys: Set<string>}}>} rows
 * @param {Map<string, Awaited<ReturnType<typeof describe>>[0]>} details
 * @param {Scan} scan
 */
function list(rows, details, scan) {
  const least = scan.cursor === null ? '' : 'at least ';
  return table(
    ['Name', 'Type', '>Memory', '>TTL'],
    rows.map(({ id, key = '', folder }) => {
      if (folder) {
        const href = keysAddress(undefined, { prefix: folder.prefix });
        const keys = `${least}${count(folder.keys.size)} key${folder.keys.size === 1 ? '' : 's'}`;
        const cells = [
          h('a.entry', { href }, icon('folder'), name(folder.prefix)),
          null,
          keys,
          null,
        ];
        return { key: id, cells };
      }
      const { type, bytes, ttl } = details.get(id) ?? {};
      return {
        key: id,
        cells: [
          h('a.entry', { href: keysAddress(key) }, icon('keys'), name(key)),
          type && badge('plain', type === 'none' ? 'deleted' : name(type)),
          typeof bytes === 'number' && size(bytes),
          ttl !== undefined && ttlOf(ttl),
        ],
      };
    }),
  );
}
