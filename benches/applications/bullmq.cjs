// Jobs through BullMQ: a producer keeps 200 waiting, and two workers do 16 at a time each.
//
//   bullmq.cjs NAME HOST:PORT prepare    does nothing
//   bullmq.cjs NAME HOST:PORT SECONDS    prints the jobs completed per second
const { Queue, Worker } = require('bullmq');
const Redis = require('ioredis');

const WAITING = 200;
const BULK = 50;

/**
 * @param {string} address
 * @param {number} seconds
 * @returns {Promise<number>}
 */
async function measure(address, seconds) {
  const connect = () => new Redis(`redis://${address}`, { maxRetriesPerRequest: null });
  const name = `jobs-${process.pid}`;
  const queue = new Queue(name, { connection: connect() });
  const job = { name: 'mail', data: { text: 'x'.repeat(200) }, opts: { removeOnComplete: true } };
  let added = 0;
  let completed = 0;
  /** @type {(value?: unknown) => void} */
  let wake = () => {};
  for (let worker = 0; worker < 2; worker++) {
    const options = { connection: connect(), concurrency: 16 };
    new Worker(name, async () => true, options).on('completed', () => {
      if (added - ++completed <= WAITING - BULK) wake();
    });
  }
  await queue.waitUntilReady();
  const began = performance.now();
  while (performance.now() - began < 1000 * seconds) {
    if (added - completed > WAITING - BULK) await new Promise((resolve) => (wake = resolve));
    added += (await queue.addBulk(Array(BULK).fill(job))).length;
  }
  return (1000 * completed) / (performance.now() - began);
}

const [address, action] = process.argv.slice(3);
if (action !== 'prepare') {
  measure(address, Number(action)).then((rate) => {
    console.log(rate);
    process.exit(0);
  });
}
