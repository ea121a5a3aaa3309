// One key: its type, size and TTL, and a page of its value.

import { command, readUnlessDenied } from '../lib/api.js';
import { bytesOf, hexDump, name, plain, shown, toUrl } from '../lib/bytes.js';
import { h } from '../lib/dom.js';
import { count, counted, size } from '../lib/format.js';
import {
  button,
  card,
  choices,
  empty,
  heading,
  link,
  muted,
  pageLinks,
  pager,
  table,
  tiles,
} from '../lib/parts.js';
import { may } from '../lib/rights.js';
import { live, word } from '../lib/view.js';
import { deleteKey, editElement, editString, expire, removeElement } from './edits.js';
import { crumbs, describe, keysAddress, ttlOf } from './keys.js';
import { PAGE_BYTES, TYPES, unitOf } from './values.js';

/**
 * @typedef {import('../lib/bytes.js').Text} Text
 * @typedef {{key: Text, type: string, bytes?: number, ttl?: number, length: number,
 *   deadline?: number, page?: import('./values.js').ValuePage, reload: () => Promise<Seen>}} Seen
 *   What the page shows of a key.
 */

/** Elements that are larger on average are loaded only on request. */
const ELEMENT_BYTES_MAX = 1024 * 1024;

/** Characters of an element that a row shows. */
const CELL_LENGTH = 2000;

/**
 * Whether the user may run a write on the key. Every action runs inside a script.
 * @param {Seen} seen
 * @param {import('../lib/api.js').Command} write The command without its key.
 */
const mayWrite = ({ key }, [verb, ...rest]) => may('EVAL', '', 1, key) && may(verb, key, ...rest);

/** @param {import('../lib/view.js').Page} page */
export function keyPage(page) {
  const key = page.subject ?? '';
  const [from, as, large] = [page.query.from, page.query.as, page.query.large].map(word);
  const at = (/** @type {Record<string, string>} */ changed) =>
    keysAddress(key, { from, as, large, ...changed });
  /** @returns {Promise<Seen>} */
  const load = async () => {
    const deadline = await readUnlessDenied(['PEXPIRETIME', key]);
    const [{ type = await command('TYPE', key), bytes, ttl }] = await describe([key]);
    const known = { key, type, bytes, ttl, deadline, reload: load };
    const kind = TYPES.get(type);
    if (!kind) return { ...known, length: 0 };
    const length = await command(kind.length, key);
    const each = type === 'string' ? 1 : (bytes ?? 0) / Math.max(length, 1);
    const rows = Math.max(1, Math.min(100, Math.floor(PAGE_BYTES / each)));
    const isWanted = each <= ELEMENT_BYTES_MAX || large !== '';
    return { ...known, length, page: isWanted ? await kind.read(key, from, rows) : undefined };
  };
  return [
    heading(name(key), crumbs(key)),
    live(page, {
      load,
      every: large ? Infinity : 2000,
      render: (seen) => render(seen, as, from, at),
    }),
  ];
}

/**
 * @param {Seen} seen
 * @param {string} as The format that the user has chosen.
 * @param {string} from
 * @param {(changed: Record<string, string>) => string} at
 */
function render(seen, as, from, at) {
  const { type, page, length } = seen;
  if (type === 'none') {
    return h(
      'div.card',
      null,
      empty('No such key', 'It was deleted, has expired, or never existed.'),
    );
  }
  const kind = TYPES.get(type);
  const format = as || (page?.text !== undefined && typeof page.text !== 'string' ? 'hex' : 'text');
  const isWhole = page?.text !== undefined && !from && page.next === null;
  const tools = [
    choices(
      ['text', 'json', 'hex'].map((it) => [
        it === 'json' ? 'JSON' : it[0].toUpperCase() + it.slice(1),
        at({ as: it }),
        it === format,
      ]),
    ),
    isWhole &&
      mayWrite(seen, ['SET', '']) &&
      button('Edit', () => editString(seen), { key: 'edit' }),
    isWhole && button('Download', () => download(page.text ?? ''), { key: 'download' }),
    mayWrite(seen, ['PEXPIRE', 1]) && button('Expire', () => expire(seen), { key: 'expire' }),
    mayWrite(seen, ['DEL']) &&
      button('Delete', () => deleteKey(seen), { kind: 'danger', key: 'delete' }),
  ];
  return [
    tiles([
      ['Type', name(type)],
      ['Length', kind ? count(length) : muted('\u2013'), kind && unitOf(kind, length)],
      ['Memory', typeof seen.bytes === 'number' ? size(seen.bytes) : muted('\u2013')],
      ['TTL', ttlOf(seen.ttl)],
    ]),
    card(
      'Value',
      tools,
      body(seen, format, at),
      page &&
        Boolean(from || page.next) &&
        pager(
          page.text === undefined
            ? `${counted(page.rows?.length ?? 0, 'row')} of ${count(length)}`
            : `From byte ${count(Number(from))} of ${count(length)}`,
          pageLinks(from, page.next, (cursor) => at({ from: cursor })),
        ),
    ),
  ];
}

/**
 * @param {Seen} seen
 * @param {string} format
 * @param {(changed: Record<string, string>) => string} at
 */
function body(seen, format, at) {
  const [kind, page] = [TYPES.get(seen.type), seen.page];
  if (!kind) return empty('This type is not shown', 'Read it with the commands of its module.');
  if (!page) {
    return empty('The elements are very large', [
      `They take ${size((seen.bytes ?? 0) / seen.length)} each. `,
      link(at({ large: '1' }), 'Load one anyway'),
    ]);
  }
  if (page.text !== undefined) {
    const options = { offset: page.offset, most: Infinity };
    return h('pre.value', { tabindex: 0 }, formatted(page.text, format, options));
  }
  const mayEdit = kind.replace && mayWrite(seen, kind.replace({ id: '0' }, '0'));
  const mayRemove = mayWrite(seen, kind.remove?.('0') ?? ['LREM', 1, '']);
  const hasTtls = page.rows?.some(({ ttl = -1 }) => ttl >= 0);
  return table(
    [...kind.titles, ...(hasTtls ? ['>TTL'] : []), 'Actions'],
    (page.rows ?? []).map((row) => {
      const label = plain(row.id);
      return {
        key: toUrl(row.id),
        cells: [
          ...(kind.titles.length > 1 ? [name(row.id)] : []),
          row.fields?.map(([field, value]) =>
            h('div.pair', null, muted(name(field)), cell(value, format)),
          ) ?? cell(row.value ?? row.id, seen.type === 'zset' ? 'text' : format),
          ...(hasTtls ? [ttlOf(row.ttl)] : []),
          [
            mayEdit && button('Edit', () => editElement(seen, row), { label: `Edit ${label}` }),
            mayRemove &&
              button('Remove', () => removeElement(seen, row), { label: `Remove ${label}` }),
          ],
        ],
      };
    }),
  );
}

/** @param {Text} text @param {string} format */
const cell = (text, format) => h('pre', null, formatted(text, format, { most: CELL_LENGTH }));

/**
 * @param {Text} text
 * @param {string} format
 * @param {{offset?: number, most: number}} options
 */
function formatted(text, format, { offset = 0, most }) {
  if (format === 'hex') {
    const bytes = bytesOf(text);
    const dump = hexDump(bytes.subarray(0, most), offset);
    return h('span.hex', null, dump, bytes.length > most && '\n\u2026');
  }
  const pretty = format === 'json' && typeof text === 'string' ? indented(text) : null;
  return [
    format === 'json' && pretty === null && h('small', null, 'This is not a whole JSON value.'),
    shown(pretty ?? text, { lines: true, most }),
  ];
}

/**
 * JSON with one member to a line, or null. It is not parsed into values, which would round numbers.
 * @param {string} text
 */
function indented(text) {
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let depth = 0;
  const line = (/** @type {number} */ step) => `\n${'  '.repeat(Math.min((depth += step), 32))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    return token === ',' ? token + line(0) : token === ':' ? ': ' : token.trim();
  });
}

/** Saves bytes as a file that no browser takes for a page. @param {Text} text */
function download(text) {
  const bytes = /** @type {Uint8Array<ArrayBuffer>} */ (bytesOf(text));
  const href = URL.createObjectURL(new Blob([bytes], { type: 'application/octet-stream' }));
  h('a', { href, download: 'value.bin' }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}
