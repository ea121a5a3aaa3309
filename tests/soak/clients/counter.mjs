// Counts under a lock, and notes each step as ledgers.py describes. Usage: counter.mjs GATEWAYS
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../crates/warlock-web/dist/index.js';

const note = (record) => appendFileSync('counter.jsonl', `${JSON.stringify(record)}\n`);
// The same clock as Python's time.monotonic.
const now = () => Number(process.hrtime.bigint()) / 1e9;

async function increment(lock) {
  const since = now();
  const read = Number(await lock.guard('GET', 'count:value'));
  await sleep(50);
  const until = now();
  if (!lock.isHeld) return;
  note({ token: Number(lock.token), since, until, read });
  await lock.guard('SET', 'count:value', read + 1);
  note({ wrote: Number(lock.token), by: 'node' });
}

let isStopping = false;
process.on('SIGTERM', () => (isStopping = true));
const warlock = await connect(process.argv[2].split(','), { credentials: 'node.credentials' });
while (!isStopping) {
  await sleep(300);
  try {
    await warlock.withLock('count:lock', increment, { ttl: 10_000 });
  } catch (error) {
    if (error.outcome !== 'unknown' && !['lost', 'unreachable'].includes(error.code)) throw error;
    console.log(new Date(), error.message);
  }
}
await warlock.close();
