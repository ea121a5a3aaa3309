// The actor of this client: see crates/warlock-python/tests/actors.py.

import { execSync } from 'node:child_process';
import { createInterface } from 'node:readline';
import { connect, WarlockError } from '../dist/index.js';

const { addresses, name, credentials, discover, ...seconds } = JSON.parse(process.argv[2]);
const options = { ttl: 1000 * seconds.ttl, maxHold: 1000 * (seconds.max_hold ?? Infinity) };
const open = () => connect(addresses, { credentials, discover, timeout: 1000 * seconds.timeout });
let warlock = await open();

/** @type {import('../dist/index.js').Lock} */
let lock;
/** @type {Promise<typeof lock>} */
let waiter;

/** @type {Record<string, () => Promise<unknown>>} */
const actions = {
  request: async () => void (waiter = warlock.lock(name, options)).catch(() => undefined),
  token: async () => (lock = await waiter).token,
  count: () => lock.guard('INCR', name),
  read: () => lock.guard('GET', name),
  add() {
    const work = async (/** @type {import('../dist/index.js').Section} */ section) => {
      const count = Number(await section.read('GET', name)) + 1;
      section.write('INCR', name);
      return count;
    };
    return warlock.section(name, work, options);
  },
  misuse: () => lock.guard('LOCK.CHECK', name, 1),
  held: async () => !lock.signal.aborted,
  release: () => lock.release(),
  close: () => warlock.close(),
  idle: async () => undefined,
  drop: async () => void (warlock = await warlock.close().then(open)),
  block: async () => void execSync('echo ok; read line', { stdio: 'inherit' }),
  async fail() {
    const work = (/** @type {typeof lock} */ it) => Promise.reject((lock = it));
    await warlock.withLock(name, work, options).catch(() => undefined);
  },
};

/** @param {unknown} error */
function describe(error) {
  if (!(error instanceof WarlockError)) throw error;
  if (error.code === 'NOPERM') return 'denied';
  if (error.outcome === 'unknown') return 'unknown';
  const isFenced = error.code === 'FENCED' && !lock.isHeld;
  const isLost = isFenced || ['lost', 'closed', 'NOSESSION'].includes(error.code);
  return isLost ? 'lost' : `${error.code} ${error.detail}`;
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(String((await actions[line]().catch(describe)) ?? 'ok'));
}
await warlock.close();
