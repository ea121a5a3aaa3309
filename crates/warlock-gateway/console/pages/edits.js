// The actions on a key. Each compares what was on the screen, in the step that changes it (U2).

import { command, connection } from '../lib/api.js';
import { isEditable, name, plain, shown } from '../lib/bytes.js';
import { Invalid, Outdated, act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { count, duration, parseDuration } from '../lib/format.js';
import { facts, notice } from '../lib/parts.js';
import { ttlOf } from './keys.js';
import { TYPES, unitOf } from './values.js';

/**
 * @typedef {import('../lib/bytes.js').Text} Text
 * @typedef {import('../lib/api.js').Command} Command
 * @typedef {import('./key.js').Seen} Seen
 * @typedef {import('./values.js').Row} Row
 */

// ARGV has the reply that was seen, and then commands: a read, and the writes that depend on it.
// Each is its number of words and these words, without the key.
const IF_SAME = `
local at = 2
local function call()
  local first = at + 1
  at = first + ARGV[at]
  return redis.call(ARGV[first], KEYS[1], unpack(ARGV, first + 1, at - 1))
end
local now = call()
local isScore = ARGV[3] == 'ZSCORE' and now and tonumber(now) == tonumber(ARGV[1])
if not (isScore or now and tostring(now) == ARGV[1]) then return 0 end
while ARGV[at] do call() end
return 1`;

const SCORE = /^\s*[+-]?(inf(inity)?|(\d+\.?\d*|\.\d+)(e[+-]?\d+)?)\s*$/i;

/**
 * Runs `writes` on a key if `read` still gives `old`.
 * @param {Text} key
 * @param {Command} read
 * @param {Text | number} old
 * @param {Command[]} writes
 */
async function ifSame(key, read, old, ...writes) {
  const words = [read, ...writes].flatMap((it) => [it.length, ...it]);
  if ((await command('EVAL', IF_SAME, 1, key, old, ...words)) === 0) {
    throw new Outdated('The value is no longer the one that was shown, and was left as it is.');
  }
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
  const hint = 'It is saved only if the old value is still there. The TTL of the key stays.';
  return {
    effect: facts([['Now', excerpt(old)]]),
    fields: [{ name: 'value', label: 'Afterwards', value: old, hint, isLong, isOptional: isLong }],
    run: ({ value }) => save(value).then(() => 'The value is saved.'),
  };
}

/** @param {Seen} seen */
export function editString({ key, page }) {
  const old = page?.text ?? '';
  const save = (/** @type {string} */ value) =>
    ifSame(key, ['GET'], old, ['SET', value, 'KEEPTTL']);
  act({
    title: ['Edit ', name(key)],
    verb: 'Save',
    isHarmless: true,
    plan: () => planEdit(old, true, save),
  });
}

/** @param {Seen} seen @param {Row} row */
export function editElement({ key, type }, { id, value: old = '' }) {
  const { get = '', replace = () => [] } = TYPES.get(type) ?? {};
  const save = async (/** @type {string} */ value) => {
    if (type === 'zset' && !SCORE.test(value)) throw new Invalid('Write a number such as 1.5.');
    await ifSame(key, [get, id], old, replace(id, type === 'zset' ? value.trim() : value));
  };
  act({
    title: ['Edit ', name(id), ' in ', name(key)],
    verb: 'Save',
    isHarmless: true,
    plan: () => planEdit(old, type !== 'zset', save),
  });
}

/** @param {Seen} seen @param {Row} row */
export function removeElement({ key, type }, { id, value }) {
  const { get, remove } = TYPES.get(type) ?? {};
  // A list has no command that removes by index, so the element is first made unique.
  const mark = crypto.getRandomValues(new Uint32Array(4)).join('-');
  const writes = remove
    ? [remove(id)]
    : [
        ['LSET', id, mark],
        ['LREM', 1, mark],
      ];
  const run = async () => {
    const [[verb, ...rest]] = writes;
    if (get) await ifSame(key, [get, id], value ?? '', ...writes);
    else if ((await command(verb, key, ...rest)) === 0)
      throw new Outdated('It is no longer there.');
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

/** @param {Seen} seen */
export function expire({ key, ttl }) {
  const run = async (/** @type {Record<string, string>} */ { time }) => {
    const millis = time.trim() === '' ? 0 : parseDuration(time);
    if (millis === null) throw new Invalid('Write a time such as 90s, 15m or 2h, or nothing.');
    if (millis === 0) await command('PERSIST', key);
    else if ((await command('PEXPIRE', key, millis)) === 0) throw new Outdated('The key is gone.');
    return `${plain(key)} ${millis === 0 ? 'has no TTL' : `expires in ${duration(millis)}`}.`;
  };
  const hint = 'A time such as 90s, 15m or 2h. Leave it empty to remove the TTL.';
  act({
    title: ['Set the TTL of ', name(key)],
    verb: 'Set the TTL',
    isHarmless: true,
    plan: () => ({
      effect: facts([['TTL now', ttlOf(ttl)]]),
      fields: [{ name: 'time', label: 'Delete the key after', hint, isOptional: true }],
      run,
    }),
  });
}

/**
 * A short string is compared with what was shown. Of any other value, the length is.
 * @param {Seen} seen
 */
export function deleteKey({ key, type, length, page }) {
  const kind = TYPES.get(type);
  const whole = page?.offset === 0 && page.next === null ? page.text : undefined;
  const run = async () => {
    if (whole !== undefined) await ifSame(key, ['GET'], whole, ['DEL']);
    else if (kind) await ifSame(key, [kind.length], length, ['DEL']);
    else await command('DEL', key);
    return `${plain(key)} is deleted.`;
  };
  const content =
    whole === undefined
      ? kind && `${count(length)} ${unitOf(kind, length).split(',')[0]}`
      : excerpt(whole);
  act({
    title: ['Delete ', name(key)],
    verb: 'Delete',
    plan: () => ({
      effect: [
        facts([
          ['Database', name(connection.database || '0')],
          ['Type', name(type)],
          content !== undefined && ['Content', content],
        ]),
        notice('warn', 'This cannot be undone', 'If the key is a lock, its holder is not told.'),
      ],
      run,
    }),
  });
}
