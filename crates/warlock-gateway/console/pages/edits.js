// The actions on a key. Each changes only what its dialog names.

import { command, connection, readUnlessDenied } from '../lib/api.js';
import { isEditable, name, plain, shown } from '../lib/bytes.js';
import { Invalid, Outdated, act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count, duration, parseDuration } from '../lib/format.js';
import { facts, notice } from '../lib/parts.js';
import { ttlOf } from './keys.js';
import { DEADLINE_JITTER_MS, ifUnchanged } from './unchanged.js';
import { PAGE_BYTES, TYPES, unitOf } from './values.js';

/**
 * @typedef {import('../lib/bytes.js').Text} Text
 * @typedef {import('../lib/api.js').Command} Command
 * @typedef {import('./key.js').Seen} Seen
 * @typedef {import('./values.js').Row} Row
 */

const SCORE = /^\s*[+-]?(inf(inity)?|(\d+\.?\d*|\.\d+)(e[+-]?\d+)?)\s*$/i;

/** What a page shows, without the times that count down. @param {unknown} shown */
const steady = (shown) => JSON.stringify(shown, (part, it) => (part === 'ttl' ? it >= 0 : it));

/** Reading a larger key in one step would hold up all other clients. */
const COMPARED_ELEMENTS_MAX = 100_000;
const COMPARED_BYTES_MAX = 32 * 1024 * 1024;

/** @param {Seen} seen */
const isLarge = ({ type, length, bytes }) =>
  (type === 'string' ? length : (bytes ?? 0)) > COMPARED_BYTES_MAX ||
  (type !== 'string' && length > COMPARED_ELEMENTS_MAX);

/**
 * The reads of all that a key has, or of what the page shows of a large one.
 * @param {Seen} seen
 * @returns {Command[]}
 */
function contentOf(seen) {
  const [kind, { rows = [], offset = 0 }] = [TYPES.get(seen.type), seen.page ?? { next: null }];
  if (!kind || !isLarge(seen)) return kind?.whole(seen.length) ?? [];
  const shownPart = kind.element
    ? rows.flatMap((row) => kind.element?.(row.id).slice(0, 1) ?? [])
    : [['GETRANGE', offset, offset + PAGE_BYTES - 1]];
  return [[kind.length], ...shownPart];
}

/** @param {Seen} seen */
const largeNotice = (seen) =>
  isLarge(seen) &&
  notice('info', 'This key is large', 'Only its length, its TTL and this page are compared.');

/**
 * Guards writes that affect the whole key.
 * @param {Seen} seen
 * @param {boolean} keepsTtl The writes leave the deadline as it is, so it may change.
 */
function ifKeyUnchanged(seen, keepsTtl) {
  const reads = [['TYPE'], ...contentOf(seen)];
  const view = (/** @type {Seen} */ { type, length, page }) => steady([type, length, page]);
  const isAsShown = async () => {
    const now = await seen.reload();
    const apart = keepsTtl ? 0 : Math.abs((now.deadline ?? 0) - (seen.deadline ?? 0));
    return view(now) === view(seen) && apart <= DEADLINE_JITTER_MS;
  };
  return ifUnchanged(seen.key, keepsTtl ? reads : [...reads, ['PEXPIRETIME']], isAsShown);
}

/**
 * Guards writes that affect one element.
 * @param {Seen} seen
 * @param {Row} row
 * @param {Command[]} more Further reads.
 */
function ifElementUnchanged({ key, type }, row, ...more) {
  const { element = () => [], isShown = async () => false } = TYPES.get(type) ?? {};
  return ifUnchanged(key, [...element(row.id), ...more], () => isShown(key, row));
}

/** @param {Text} text */
const excerpt = (text) => h('pre', null, shown(text, { lines: true, most: 200 }));

/**
 * The plan of an edit.
 * @param {Text} old
 * @param {boolean} isLong
 * @param {(value: string) => Promise<void>} save
 * @returns {import('../lib/dialog.js').Plan}
 */
function planEdit(old, isLong, save) {
  if (!isEditable(old)) {
    const why = 'It has bytes that a text field would change. Write it with a Redis client.';
    return { effect: notice('info', 'This value is not plain text', why) };
  }
  const hint = 'It is saved only if the old value is still there. Every TTL stays.';
  return {
    effect: facts([['Now', excerpt(old)]]),
    fields: [{ name: 'value', label: 'Afterwards', value: old, hint, isLong, isOptional: isLong }],
    run: ({ value }) => save(value).then(() => 'The value is saved.'),
  };
}

/** @param {Seen} seen */
export function editString(seen) {
  const [key, old, write] = [seen.key, seen.page?.text ?? '', ifKeyUnchanged(seen, true)];
  const save = (/** @type {string} */ value) => write(['SET', value, 'KEEPTTL']);
  act({
    title: ['Edit ', name(key)],
    verb: 'Save',
    isHarmless: true,
    plan: () => planEdit(old, true, save),
  });
}

/** @param {Seen} seen @param {Row} row */
export function editElement(seen, row) {
  const [{ key, type }, { id, value: old = '' }] = [seen, row];
  const [{ replace = () => [] } = {}, write] = [TYPES.get(type), ifElementUnchanged(seen, row)];
  const save = async (/** @type {string} */ value) => {
    if (type === 'zset' && !SCORE.test(value)) throw new Invalid('Write a number such as 1.5.');
    await write(replace(row, type === 'zset' ? value.trim() : value));
  };
  act({
    title: ['Edit ', name(id), ' in ', name(key)],
    verb: 'Save',
    isHarmless: true,
    plan: () => planEdit(old, type !== 'zset', save),
  });
}

/** @param {Seen} seen @param {Row} row */
export function removeElement(seen, row) {
  const [{ key, type }, { id, value }] = [seen, row];
  const remove = TYPES.get(type)?.remove;
  /** @type {Command[]} */
  const positions = remove ? [] : [['LPOS', value ?? ''], ['LLEN']];
  const write = ifElementUnchanged(seen, row, ...positions);
  const run = async () => {
    await (remove ? write(remove(id)) : write(...(await removalFromList(key, row))));
    return `${plain(id)} is removed.`;
  };
  act({
    title: ['Remove from ', name(key)],
    verb: 'Remove',
    plan: () => ({
      effect: facts([['Element', name(id)], value !== undefined && ['Value', excerpt(value)]]),
      run,
    }),
  });
}

/**
 * A list has no command that removes by index. An element that has an equal one before it is first
 * made unique. A full quota would refuse that as a script's first write, so a removal that finds
 * nothing precedes it.
 * @param {Text} key
 * @param {Row} row
 * @returns {Promise<Command[]>}
 */
async function removalFromList(key, { id, value = '' }) {
  if (`${await command('LPOS', key, value)}` === id) return [['LREM', 1, value]];
  const mark = crypto.getRandomValues(new Uint32Array(4)).join('-');
  return [
    ['LREM', 1, mark],
    ['LSET', id, mark],
    ['LREM', 1, mark],
  ];
}

/** @param {Seen} seen */
export function expire(seen) {
  const [{ key, ttl = -1 }, write] = [seen, ifKeyUnchanged(seen, false)];
  const run = async (/** @type {Record<string, string>} */ { time }) => {
    const millis = time.trim().toLowerCase() === 'never' ? 0 : parseDuration(time);
    if (millis === null) throw new Invalid('Write a time such as 90s, 15m or 1h 30m, or never.');
    await write(millis === 0 ? ['PERSIST'] : ['PEXPIRE', millis]);
    return `${plain(key)} ${millis === 0 ? 'has no TTL' : `expires in ${duration(millis)}`}.`;
  };
  const hint = 'A time such as 90s, 15m or 1h 30m. Write never to remove the TTL.';
  const detaches =
    'If it is the key of a session, it leaves that session and no longer ends with it.';
  act({
    title: ['Set the TTL of ', name(key)],
    verb: 'Set the TTL',
    isHarmless: true,
    plan: () => ({
      effect: [
        facts([['TTL now', ttlOf(ttl)]]),
        largeNotice(seen),
        ttl >= 0 && notice('info', 'The new time replaces this one', detaches),
      ],
      fields: [{ name: 'time', label: 'Delete the key after', hint, isOptional: true }],
      run,
    }),
  });
}

/**
 * The names of the consumer groups that a key has now, or undefined if the user may not read them.
 * @param {Seen} seen
 * @returns {Promise<Text[] | undefined>}
 */
async function groupsOf({ key, type }) {
  const groups = type === 'stream' ? await readUnlessDenied(['XINFO', 'GROUPS', key]) : [];
  return groups?.map((/** @type {any} */ it) => it.name);
}

/** @param {Seen} seen */
export function deleteKey(seen) {
  const [{ key, type, length, page }, write] = [seen, ifKeyUnchanged(seen, false)];
  const kind = TYPES.get(type);
  const whole = page?.offset === 0 && page.next === null ? page.text : undefined;
  const content =
    whole === undefined
      ? kind && `${count(length)} ${unitOf(kind, length).split(',')[0]}`
      : excerpt(whole);
  act({
    title: ['Delete ', name(key)],
    verb: 'Delete',
    async plan() {
      const groups = await groupsOf(seen);
      const names = groups?.map((it) => h('div', null, name(it))) ?? 'not known';
      return {
        effect: [
          facts([
            ['Database', name(connection.database || '0')],
            ['Type', name(type)],
            content !== undefined && ['Content', content],
            groups?.length !== 0 && ['Consumer groups', names],
          ]),
          largeNotice(seen),
          notice('warn', 'This cannot be undone', 'If the key is a lock, its holder is not told.'),
        ],
        async run() {
          // The script cannot compare the groups of a large stream, or on the backend `redis`.
          if (steady(await groupsOf(seen)) !== steady(groups)) {
            throw new Outdated('Its consumer groups have changed, so it was left as it is.');
          }
          await write(['DEL']);
          return `${plain(key)} is deleted.`;
        },
      };
    },
  });
}
