// The driver of the case `section` for Node. docs/internals/benchmarks.md has the protocol.
//
//   section.cjs warlock|valkey|valkey-script HOST:PORT CLIENTS
const { createInterface } = require('node:readline');
const Redis = require('ioredis');
const Redlock = require('redlock');

/** The default of Warlock's package. */
const TTL_MS = 30_000;
const WRITE_AND_RELEASE = `
if redis.call('get', KEYS[1]) ~= ARGV[1] then return redis.error_reply('the lock was lost') end
redis.call('set', KEYS[2], ARGV[2])
return redis.call('del', KEYS[1])`;

/** @typedef {() => Promise<unknown>} Section */

/**
 * @param {string} address
 * @returns {Promise<Section>}
 */
async function onWarlock(address) {
  const { connect } = await import('../../crates/warlock-web/dist/index.js');
  const warlock = await connect(`redis://${address}`);
  return () =>
    warlock.section('lock', async (section) => {
      section.write('SET', 'counter', Number(await section.read('GET', 'counter')) + 1);
    });
}

/**
 * @param {string} address
 * @param {boolean} joins Whether a script joins the write and the release.
 * @returns {Promise<Section>}
 */
async function onValkey(address, joins) {
  const client = new Redis(`redis://${address}`);
  // By default, a waiter gives up after ten retries.
  const redlock = new Redlock([client], { retryCount: -1 });
  const script = await client.script('LOAD', WRITE_AND_RELEASE);
  return async () => {
    const lock = await redlock.lock('lock', TTL_MS);
    const [, counter] = await Promise.all([client.wait(1, 0), client.get('counter')]);
    const value = Number(counter) + 1;
    const write = joins
      ? client.evalsha(script, 2, 'lock', 'counter', lock.value, value)
      : client.set('counter', value);
    await Promise.all([write, client.wait(1, 0)]);
    if (!joins) await Promise.all([lock.unlock(), client.wait(1, 0)]);
  };
}

/** @type {Record<string, (address: string) => Promise<Section>>} */
const WAYS = {
  warlock: onWarlock,
  valkey: (address) => onValkey(address, false),
  'valkey-script': (address) => onValkey(address, true),
};

async function main() {
  const [way, address, clients] = process.argv.slice(2);
  const connecting = Array.from({ length: Number(clients) }, () => WAYS[way](address));
  const sections = await Promise.all(connecting);
  for await (const line of createInterface({ input: process.stdin })) {
    const end = performance.now() + Number(line);
    let count = 0;
    await Promise.all(
      sections.map(async (section) => {
        for (; performance.now() < end; count++) await section();
      }),
    );
    console.log(count);
  }
  process.exit(0);
}

main();
