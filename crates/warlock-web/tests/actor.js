// The actor of this client in crates/warlock-python/tests/test_scenarios.py.

import { createInterface } from 'node:readline';
import { connect, WarlockError } from '../dist/index.js';

const [address, name, ttl] = process.argv.slice(2);
const login = { user: name, password: name };
const discover = !('RELAYED' in process.env);
const warlock = await connect(address, { ...login, discover, timeout: 60_000 });

/** @type {import('../dist/index.js').Lock} */
let lock;

/** @type {Record<string, () => Promise<unknown>>} */
const actions = {
  acquire: async () => (lock = await warlock.lock(name, { ttl: 1000 * Number(ttl) })).token,
  count: () => lock.guard('INCR', name),
  misuse: () => lock.guard('LOCK.CHECK', name, 1),
  held: async () => lock.isHeld,
  release: () => lock.release().then(() => 'released'),
};

/** @param {unknown} error */
function describe(error) {
  if (!(error instanceof WarlockError)) throw error;
  if (error.code === 'NOPERM') return 'denied';
  const isFenced = error.code === 'FENCED' && !lock.isHeld;
  const isLost = isFenced || ['lost', 'NOSESSION'].includes(error.code);
  return isLost ? 'lost' : `${error.code} ${error.detail}`;
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(String(await actions[line]().catch(describe)));
}
await warlock.close();
