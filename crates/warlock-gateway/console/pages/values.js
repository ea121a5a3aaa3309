// How a value of each type is read in pages, and how one of its elements is changed.

import { command } from '../lib/api.js';
import { fromUrl, toUrl } from '../lib/bytes.js';

/**
 * @typedef {import('../lib/bytes.js').Text} Text
 * @typedef {import('../lib/api.js').Command} Command
 * @typedef {{id: Text, value?: Text, fields?: Text[][]}} Row One element.
 * @typedef {{next: string | null, rows?: Row[], text?: Text, offset?: number}} ValuePage
 * @typedef {object} Type
 * @property {string} length The command that tells it.
 * @property {string} unit What it counts.
 * @property {string[]} titles The columns.
 * @property {(key: Text, from: string, rows: number) => Promise<ValuePage>} read
 * @property {string} [get] The command that reads the element which `replace` and `remove` compare.
 * @property {(id: Text, value: Text) => Command} [replace] Without the key, as are the next.
 * @property {(id: Text) => Command} [remove]
 */

/** About the most bytes of a page. */
export const PAGE_BYTES = 32 * 1024;

/** @param {Text[]} words @returns {Text[][]} */
const pairs = (words) =>
  words.flatMap((word, place) => (place % 2 ? [] : [[word, words[place + 1]]]));

/** @param {string} from */
const position = (from) => Math.max(0, parseInt(from, 10) || 0);

/**
 * A page of HSCAN or SSCAN.
 * @param {string} scan
 * @param {(words: Text[]) => Row[]} rowsOf
 * @returns {Type['read']}
 */
const scanned = (scan, rowsOf) => async (key, from, rows) => {
  const [cursor, words] = await command(scan, key, from || '0', 'COUNT', rows);
  return { next: cursor === '0' ? null : cursor, rows: rowsOf(words) };
};

/** @type {Map<string, Type>} */
export const TYPES = new Map(
  Object.entries(
    /** @type {Record<string, Type>} */ ({
      string: {
        length: 'STRLEN',
        unit: 'bytes',
        titles: [],
        async read(key, from) {
          const offset = position(from);
          const end = offset + PAGE_BYTES;
          const [text, beyond] = await Promise.all([
            command('GETRANGE', key, offset, end - 1),
            command('GETRANGE', key, end, end),
          ]);
          return { next: beyond === '' ? null : `${end}`, text, offset };
        },
      },
      hash: {
        length: 'HLEN',
        unit: 'fields',
        titles: ['Field', 'Value'],
        read: scanned('HSCAN', (words) => pairs(words).map(([id, value]) => ({ id, value }))),
        get: 'HGET',
        replace: (id, value) => ['HSET', id, value],
        remove: (id) => ['HDEL', id],
      },
      list: {
        length: 'LLEN',
        unit: 'elements',
        titles: ['Index', 'Element'],
        async read(key, from, rows) {
          const first = position(from);
          /** @type {Text[]} */
          const values = await command('LRANGE', key, first, first + rows - 1);
          const hasMore = first + rows < (await command('LLEN', key));
          return {
            next: hasMore ? `${first + rows}` : null,
            rows: values.map((value, place) => ({ id: `${first + place}`, value })),
          };
        },
        get: 'LINDEX',
        replace: (id, value) => ['LSET', id, value],
      },
      set: {
        length: 'SCARD',
        unit: 'members',
        titles: ['Member'],
        read: scanned('SSCAN', (words) => words.map((id) => ({ id }))),
        remove: (id) => ['SREM', id],
      },
      zset: {
        length: 'ZCARD',
        unit: 'members',
        titles: ['Member', 'Score'],
        async read(key, from, rows) {
          const first = position(from);
          /** @type {Array<[Text, number | string]>} */
          const members = await command('ZRANGE', key, first, first + rows - 1, 'WITHSCORES');
          const hasMore = first + rows < (await command('ZCARD', key));
          return {
            next: hasMore ? `${first + rows}` : null,
            rows: members.map(([id, score]) => ({ id, value: `${score}` })),
          };
        },
        get: 'ZSCORE',
        replace: (id, score) => ['ZADD', score, id],
        remove: (id) => ['ZREM', id],
      },
      stream: {
        length: 'XLEN',
        unit: 'entries, the newest first',
        titles: ['Id', 'Fields'],
        async read(key, from, rows) {
          /** @type {Array<[string, Text[]]>} */
          const entries = await command(
            'XREVRANGE',
            key,
            from ? `(${fromUrl(from)}` : '+',
            '-',
            'COUNT',
            rows,
          );
          return {
            next: entries.length < rows ? null : toUrl(entries[entries.length - 1][0]),
            rows: entries.map(([id, words]) => ({ id, fields: pairs(words) })),
          };
        },
        remove: (id) => ['XDEL', id],
      },
    }),
  ),
);

/** @param {{unit: string}} kind @param {number} length */
export const unitOf = ({ unit }, length) =>
  length === 1 ? unit.replace(/ies,.*/, 'y').replace(/s$/, '') : unit;
