// How a value of each type is read in pages, and how one of its elements is changed.

import { command, readUnlessDenied } from '../lib/api.js';
import { bytesOf, fromUrl, textOf, toUrl } from '../lib/bytes.js';

/**
 * @typedef {import('../lib/bytes.js').Text} Text
 * @typedef {import('../lib/api.js').Command} Command
 * @typedef {{id: Text, value?: Text, fields?: Text[][], ttl?: number}} Row One element.
 * @typedef {{next: string | null, rows?: Row[], text?: Text, offset?: number}} ValuePage
 * @typedef {object} Type
 * @property {string} length The command that tells it.
 * @property {string} unit What it counts.
 * @property {string[]} titles The columns.
 * @property {(key: Text, from: string, rows: number) => Promise<ValuePage>} read
 * @property {(key: Text, row: Row) => Promise<boolean>} [isShown] Whether the row is up to date.
 * @property {(length: number) => Command[]} whole Reads all. Without the key, as are the next.
 * @property {(id: Text) => Command[]} [element] Reads one element.
 * @property {(row: Row, value: Text) => Command} [replace]
 * @property {(id: Text) => Command} [remove]
 */

/** About the most bytes of a page. */
export const PAGE_BYTES = 32 * 1024;

/** The bytes of a string that a script reads at a time. */
const PIECE_BYTES = 1024 * 1024;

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

/**
 * Compares a row with the reply to a command.
 * @param {string} get
 * @returns {NonNullable<Type['isShown']>}
 */
const hasValue = (get) => async (key, row) => {
  const reply = await command(get, key, row.id);
  return (
    JSON.stringify(typeof reply === 'number' ? `${reply}` : reply) === JSON.stringify(row.value)
  );
};

/**
 * The milliseconds that are left to each field; none if the backend or the user cannot tell.
 * @param {Text} key
 * @param {Row[]} rows
 * @returns {Promise<number[]>}
 */
const fieldTtls = async (key, rows) =>
  (rows.length > 0 &&
    (await readUnlessDenied(['HPTTL', key, 'FIELDS', rows.length, ...rows.map((it) => it.id)]))) ||
  [];

/** Leaves out the start of a character that the next page continues. @param {Text} text */
function wholeCharacters(text) {
  const bytes = bytesOf(text);
  const shorter = [0, 1, 2, 3].map((cut) => textOf(bytes.subarray(0, bytes.length - cut)));
  return shorter.find((it) => typeof it === 'string') ?? text;
}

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
          if (beyond === '') return { next: null, text, offset };
          const part = wholeCharacters(text);
          return { next: `${offset + bytesOf(part).length}`, text: part, offset };
        },
        whole: (length) => [
          ['STRLEN'],
          ...Array.from({ length: Math.ceil(length / PIECE_BYTES) }, (_, piece) => [
            'GETRANGE',
            piece * PIECE_BYTES,
            (piece + 1) * PIECE_BYTES - 1,
          ]),
        ],
      },
      hash: {
        length: 'HLEN',
        unit: 'fields',
        titles: ['Field', 'Value'],
        async read(key, from, most) {
          const scan = scanned('HSCAN', (all) => pairs(all).map(([id, value]) => ({ id, value })));
          const { next, rows = [] } = await scan(key, from, most);
          const ttls = await fieldTtls(key, rows);
          return { next, rows: rows.map((row, place) => ({ ...row, ttl: ttls[place] ?? -1 })) };
        },
        async isShown(key, row) {
          const [ttl = -1] = await fieldTtls(key, [row]);
          return ttl >= 0 === (row.ttl ?? -1) >= 0 && hasValue('HGET')(key, row);
        },
        whole: () => [['HGETALL']],
        element: (id) => [
          ['HGET', id],
          ['HPEXPIRETIME', 'FIELDS', 1, id],
        ],
        replace: ({ id, ttl = -1 }, value) =>
          ttl >= 0 ? ['HSETEX', 'KEEPTTL', 'FIELDS', 1, id, value] : ['HSET', id, value],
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
        isShown: hasValue('LINDEX'),
        whole: () => [['LRANGE', 0, -1]],
        element: (id) => [['LINDEX', id]],
        replace: ({ id }, value) => ['LSET', id, value],
      },
      set: {
        length: 'SCARD',
        unit: 'members',
        titles: ['Member'],
        read: scanned('SSCAN', (words) => words.map((id) => ({ id }))),
        isShown: async (key, { id }) => Boolean(await command('SISMEMBER', key, id)),
        whole: () => [['SMEMBERS']],
        element: (id) => [['SISMEMBER', id]],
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
        isShown: hasValue('ZSCORE'),
        whole: () => [['ZRANGE', 0, -1, 'WITHSCORES']],
        element: (id) => [['ZSCORE', id]],
        replace: ({ id }, score) => ['ZADD', score, id],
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
        async isShown(key, { id, fields }) {
          const [[, words = []] = []] = await command('XRANGE', key, id, id);
          return JSON.stringify(pairs(words)) === JSON.stringify(fields);
        },
        whole: () => [
          ['XRANGE', '-', '+'],
          ['XINFO', 'GROUPS'],
        ],
        element: (id) => [['XRANGE', id, id]],
        remove: (id) => ['XDEL', id],
      },
    }),
  ),
);

/** @param {{unit: string}} kind @param {number} length */
export const unitOf = ({ unit }, length) =>
  length === 1 ? unit.replace(/ies,.*/, 'y').replace(/s$/, '') : unit;
