// The one check of every action on a key: the key is still what the page has shown (U2).
//
// When a dialog opens, a script hashes the replies to some reads, and the page is compared with the
// key. The same script later makes the writes, if those reads still have that hash.

import { command } from '../lib/api.js';
import { Outdated } from '../lib/dialog.js';

/** @typedef {import('../lib/api.js').Command} Command */

// ARGV has the expected hash, the number of reads, and then the reads and the writes. Each is its
// number of words and these words, without the key. Not every backend knows deadlines of fields.
const IF_UNCHANGED = `
local at, hash = 3, ''
local function call()
  local first = at + 1
  at = first + ARGV[at]
  local reply = redis.pcall(ARGV[first], KEYS[1], unpack(ARGV, first + 1, at - 1))
  return reply, type(reply) == 'table' and reply.err and ARGV[first] ~= 'HPEXPIRETIME'
end
for _ = 1, tonumber(ARGV[2]) do
  local reply, failed = call()
  if failed and not reply.err:find('^WRONGTYPE') then return reply end
  local bytes = type(reply) == 'string' and reply or cmsgpack.pack(reply)
  hash = redis.sha1hex(hash .. redis.sha1hex(bytes))
end
while hash == ARGV[1] and ARGV[at] do
  local reply, failed = call()
  if failed then return reply end
end
return hash`;

/**
 * Returns a function that runs writes on the key, unless it has changed since it was shown.
 * @param {import('../lib/bytes.js').Text} key
 * @param {Command[]} reads They cover what the writes would change.
 * @param {() => Promise<boolean>} isAsShown
 */
export function ifUnchanged(key, reads, isAsShown) {
  const run = (/** @type {string} */ hash, /** @type {Command[]} */ writes) => {
    const words = [...reads, ...writes].flatMap((it) => [it.length, ...it]);
    return command('EVAL', IF_UNCHANGED, 1, key, hash, reads.length, ...words);
  };
  const pin = async () => {
    const hash = await run('', []);
    return (await isAsShown()) ? hash : null;
  };
  const first = pin().catch(() => undefined);
  return async (/** @type {Command[]} */ ...writes) => {
    const pinned = await first;
    const hash = pinned === undefined ? await pin() : pinned;
    if (hash === null || (await run(hash, writes)) !== hash) {
      throw new Outdated('The key is no longer what the page has shown, and was left as it is.');
    }
  };
}
