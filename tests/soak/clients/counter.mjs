// The same as counter.py, through the gateway. Usage: counter.mjs MODULE NAME GATEWAYS
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const [module, name, gateways] = process.argv.slice(2);
const { connect } = await import(module);
const options = { ttl: 10_000 };
const note = (record) => appendFileSync('counter.jsonl', `${JSON.stringify(record)}\n`);
// The same clock as Python's time.monotonic.
const now = () => Number(process.hrtime.bigint()) / 1e9;

async function increment(lock) {
  const since = now();
  const read = Number(await lock.guard('GET', 'count:value'));
  await sleep(50);
  note({ token: Number(lock.token), since, until: now(), read });
  await lock.guard('SET', 'count:value', read + 1);
  note({ wrote: Number(lock.token), by: name });
}

let isStopping = false;
process.on('SIGTERM', () => (isStopping = true));
const warlock = await connect(gateways.split(','), { credentials: 'node.credentials' });
const own = await warlock.lock(`count:${name}`, options);
const earlier = Number(await own.guard('GET', `count:${name}:rounds`));
for (let rounds = earlier + 1; !isStopping; rounds++) {
  await warlock.withLock('count:lock', increment, options);
  assert.equal(await own.guard('INCR', `count:${name}:rounds`), rounds);
  await sleep(300);
}
await own.release();
await warlock.close();
