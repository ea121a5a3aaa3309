// The driver of the case `section` for Node. docs/internals/benchmarks.md has the protocol.
//
//   section.cjs warlock|warlock-reads|socket|valkey HOST:PORT TASKS LOCKS
//
// Each way loads its own modules, because the first lock of a process is timed too.
const { createInterface } = require('node:readline');

/** The default of Warlock's package. */
const TTL_MS = 30_000;
/** The plain socket never renews its session. */
const SESSION_TTL_MS = 3_600_000;
const WRITE_AND_RELEASE = `
if redis.call('get', KEYS[1]) ~= ARGV[1] then return redis.error_reply('the lock was lost') end
redis.call('set', KEYS[2], ARGV[2])
return redis.call('del', KEYS[1])`;

/**
 * @typedef {() => Promise<unknown>} Section
 * @typedef {(name: string, key: string) => Promise<Section>} Task Prepares the section of one task.
 * @typedef {(...commands: (string | number)[][]) => Promise<unknown>} Send
 */

/**
 * @param {string} address
 * @param {boolean} reads Whether the counter comes with the grant.
 * @returns {Promise<Task>}
 */
async function onWarlock(address, reads) {
  const { connect } = await import('../../crates/warlock-web/dist/node/index.js');
  const warlock = await connect(`redis://${address}`);
  return async (name, key) => {
    const options = reads ? { reads: [key] } : undefined;
    const work = async (section) => {
      section.write('SET', key, Number(await section.read('GET', key)) + 1);
    };
    return () => warlock.section(name, work, options);
  };
}

/**
 * Returns a function that sends commands and resolves with the last reply. The commands of one turn
 * of the event loop share a write.
 * @param {string} address
 * @returns {Send}
 */
function openSocket(address) {
  const Parser = require('redis-parser');
  const [host, port] = address.split(':');
  const socket = require('node:net').connect({ host, port: Number(port), noDelay: true });
  /** @type {(((reply: unknown) => void) | undefined)[]} */
  const waiting = [];
  const parser = new Parser({
    returnReply: (reply) => waiting.shift()?.(reply),
    returnError: fail,
  });
  socket.on('data', (chunk) => parser.execute(chunk));
  socket.on('close', () => fail(new Error('the node has closed the connection')));
  let text = '';
  const flush = () => {
    socket.write(text);
    text = '';
  };
  return (...commands) =>
    new Promise((resolve) => {
      if (text === '') process.nextTick(flush);
      for (const command of commands) {
        text += `*${command.length}\r\n`;
        for (const word of command) text += `$${`${word}`.length}\r\n${word}\r\n`;
        waiting.push(command === commands.at(-1) ? resolve : undefined);
      }
    });
}

/**
 * @param {string} address
 * @param {boolean} waits Whether tasks share locks. A waiter blocks its socket.
 * @returns {Promise<Task>}
 */
async function onSocket(address, waits) {
  const shared = openSocket(address);
  const session = await shared(['SESSION.OPEN', SESSION_TTL_MS]);
  const block = waits ? ['BLOCK', SESSION_TTL_MS] : [];
  let owners = 0;
  return async (name, key) => {
    const send = waits ? openSocket(address) : shared;
    return async () => {
      const owner = `${session}.${(owners += 1)}`;
      const token = await send(['LOCK.ACQUIRE', name, owner, 'SESSION', session, ...block]);
      if (token === null) throw new Error(`${name} is held`);
      const value = Number(await send(['LOCK.GUARD', name, token, 'GET', key])) + 1;
      const write = ['LOCK.GUARD', name, token, 'SET', key, value];
      const replies = await send(['MULTI'], write, ['LOCK.RELEASE', name, token], ['EXEC']);
      if (replies[0] !== 'OK' || replies[1] !== 'OK') throw new Error(String(replies));
    };
  };
}

/**
 * @param {string} address
 * @returns {Promise<Task>}
 */
async function onValkey(address) {
  const [Redis, Redlock] = [require('ioredis'), require('redlock')];
  return async (name, key) => {
    const client = new Redis(`redis://${address}`);
    // By default, a waiter gives up after ten retries.
    const redlock = new Redlock([client], { retryCount: -1 });
    const script = await client.script('LOAD', WRITE_AND_RELEASE);
    return async () => {
      const lock = await redlock.lock(name, TTL_MS);
      const [, counter] = await Promise.all([client.wait(1, 0), client.get(key)]);
      const write = client.evalsha(script, 2, name, key, lock.value, Number(counter) + 1);
      await Promise.all([write, client.wait(1, 0)]);
    };
  };
}

/** @type {Record<string, (address: string, waits: boolean) => Promise<Task>>} */
const WAYS = {
  warlock: (address) => onWarlock(address, false),
  'warlock-reads': (address) => onWarlock(address, true),
  socket: onSocket,
  valkey: onValkey,
};

/** @param {unknown} error */
function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main() {
  const [way, address] = process.argv.slice(2);
  const [tasks, locks] = process.argv.slice(4).map(Number);
  const task = await WAYS[way](address, tasks > locks);
  const prepare = (_, index) => task(`lock:${index % locks}`, `counter:${index % locks}`);
  const sections = await Promise.all(Array.from({ length: tasks }, prepare));
  for await (const line of createInterface({ input: process.stdin })) {
    const end = performance.now() + Number(line);
    let count = 0;
    await Promise.all(
      sections.map(async (section) => {
        do {
          await section();
          count += 1;
        } while (performance.now() < end);
      }),
    );
    console.log(count);
  }
  process.exit(0);
}

main().catch(fail);
