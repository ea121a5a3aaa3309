// The one check of every action on a key: the key is still what the page has shown (U2).
//
// When a dialog opens, a script hashes the replies to some reads, and the page is compared with the
// key. The same script later makes the writes, if those reads still have that hash.

import { command } from '../lib/api.js';
import { Outdated } from '../lib/dialog.js';

/** @typedef {import('../lib/api.js').Command} Command */

/** The date of a deadline follows the cluster's clock, so it varies a little. */
export const DEADLINE_JITTER_MS = 50;

// ARGV has the expected hash and deadline, the number of reads, and then the reads and the writes.
// Each is its number of words and these words, without the key. At most one read is of a deadline.
// The backend `redis` shows a script neither the deadlines of fields nor the groups of a stream.
const IF_UNCHANGED = `
local at, hash, deadline = 4, '', 0
local function call()
  local first = at + 1
  at = first + ARGV[at]
  local words = {unpack(ARGV, first, at - 1)}
  table.insert(words, words[1] == 'XINFO' and 3 or 2, KEYS[1])
  local reply = redis.pcall(unpack(words))
  local is_optional = words[1] == 'HPEXPIRETIME' or words[1] == 'XINFO'
  return reply, type(reply) == 'table' and reply.err and not is_optional
end
for _ = 1, tonumber(ARGV[3]) do
  local is_date = ARGV[at + 1]:find('EXPIRETIME$')
  local reply, failed = call()
  if failed and not reply.err:find('^WRONGTYPE') then return reply end
  if is_date then
    deadline = type(reply) == 'table' and (reply[1] or -1) or reply
    reply = math.min(deadline, 0)
  end
  local bytes = type(reply) == 'string' and reply or cmsgpack.pack(reply)
  hash = redis.sha1hex(hash .. redis.sha1hex(bytes))
end
local is_same = hash == ARGV[1] and math.abs(deadline - ARGV[2]) <= ${DEADLINE_JITTER_MS}
while is_same and ARGV[at] do
  local reply, failed = call()
  if failed then return reply end
end
return {is_same and 1 or 0, hash, deadline}`;

/**
 * Returns a function that runs writes on the key, unless it has changed since it was shown.
 * @param {import('../lib/bytes.js').Text} key
 * @param {Command[]} reads They cover what the writes would change.
 * @param {() => Promise<boolean>} isAsShown
 */
export function ifUnchanged(key, reads, isAsShown) {
  const run = (/** @type {Command} */ expected, /** @type {Command[]} */ writes) => {
    const words = [...reads, ...writes].flatMap((it) => [it.length, ...it]);
    return command('EVAL', IF_UNCHANGED, 1, key, ...expected, reads.length, ...words);
  };
  const pin = async () => {
    const [, ...found] = await run(['', 0], []);
    return (await isAsShown()) ? found : null;
  };
  const first = pin().catch(() => undefined);
  return async (/** @type {Command[]} */ ...writes) => {
    const pinned = await first;
    const expected = pinned === undefined ? await pin() : pinned;
    if (expected === null || (await run(expected, writes))[0] !== 1) {
      throw new Outdated('The key is no longer what the page has shown, and was left as it is.');
    }
  };
}
