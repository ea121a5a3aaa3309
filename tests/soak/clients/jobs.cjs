// A producer or a worker of BullMQ, which notes each job. Usage: jobs.cjs producer|NAME ADDRESSES
const { randomUUID } = require('node:crypto');
const { appendFileSync, readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');
const Redis = require('ioredis');

const [role, addresses] = process.argv.slice(2);
const note = (record) => appendFileSync('jobs.jsonl', `${JSON.stringify(record)}\n`);

function log(error) {
  console.log(new Date(), error.message);
  if (/OOM|NOPERM|WRONGPASS/.test(error.message)) process.exit(1);
}

/** In Sentinel mode, as docs/using/secure-clients.md shows it. */
function connect() {
  const credentials = readFileSync('bullmq.credentials', 'utf8');
  const [username, password] = ['bullmq', credentials.match(/^password = (.*)/m)[1]];
  const tls = { ca: readFileSync('ca.pem') };
  const nodes = addresses.split(',').map((address) => address.split(':'));
  return new Redis({
    username,
    password,
    tls,
    name: 'mymaster',
    sentinels: nodes.map(([host, port]) => ({ host, port: Number(port) })),
    enableTLSForSentinelMode: true,
    sentinelUsername: username,
    sentinelPassword: password,
    sentinelTLS: tls,
    maxRetriesPerRequest: null,
  });
}

async function produce() {
  let isStopping = false;
  process.on('SIGTERM', () => (isStopping = true));
  const queue = new Queue('mail', { connection: connect() }).on('error', log);
  while (!isStopping) {
    const jobId = randomUUID();
    // Each event finds over a hundred delayed jobs.
    const delay = Math.random() < 0.3 ? Math.ceil(90_000 * Math.random()) : 0;
    const options = { jobId, delay, removeOnComplete: 100, removeOnFail: 100 };
    await queue
      .add('mail', { text: 'x'.repeat(200) }, options)
      .then(() => note({ added: jobId }), log);
    await sleep(100);
  }
  process.exit(0);
}

function work() {
  const run = async (job) => {
    await sleep(20);
    note({ done: job.id, by: role });
  };
  const worker = new Worker('mail', run, { connection: connect(), concurrency: 4 });
  worker.on('error', log);
  process.on('SIGTERM', () => worker.close().then(() => process.exit(0)));
}

if (role === 'producer') produce();
else work();
