// Measures how long pages take with much data, and what open consoles cost writers.
//
// The consoles of the second part are replayed: the requests that a browser has sent for each page
// are sent again at the same pace. Twenty browsers would compete with the nodes for the processor.

import { execFile } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Cluster, fill, launch, open, visit } from './harness.js';

const VIEWS = [
  'cluster',
  'locks',
  'locks/job:7',
  'sessions',
  'keys',
  'keys/large',
  'live?q=job:*',
  'speed',
  'access',
];
const SEARCHES = ['locks?q=job:77777', 'keys?prefix=user:7:', 'keys?prefix=none'];
const [CONSOLES, PAIRS, RECORDED_MS, WRITES] = [20, 7, 6000, 60_000];

const median = (values) => values.toSorted((one, other) => one - other)[values.length >> 1];

/** Opens a view in a new tab. Returns the time until it is complete, and its later requests. */
async function measure(browser, gateway, view, isRecorded) {
  const page = await open(browser, gateway, view);
  await visit(page, view);
  const millis = await page.evaluate(() => performance.now());
  const [requests, began] = [[], Date.now()];
  page.on('request', (it) =>
    requests.push({
      at: Date.now() - began,
      url: it.url(),
      method: it.method(),
      body: it.postData(),
    }),
  );
  if (isRecorded) await delay(RECORDED_MS);
  await page.context().close();
  return { millis, requests };
}

async function replay(gateway, view, requests, signal) {
  const send = (url, options) =>
    fetch(url, { ...options, signal })
      .then((it) => it.text(), Boolean)
      .catch(Boolean);
  if (view.startsWith('live')) send(`${gateway}/v1/watch?match=job:*`);
  await delay(Math.random() * 1000);
  while (!signal.aborted) {
    for (const { at, url, method, body } of requests) {
      delay(at, null, { signal }).then(() => send(url, { method, body }), Boolean);
    }
    await delay(RECORDED_MS, null, { signal }).catch(Boolean);
  }
}

/** The 99th percentile of SET by 50 clients, in milliseconds. */
async function writeLatency(port) {
  const words = ['-p', port, '-t', 'set', '-c', 50, '-n', WRITES, '-r', 10_000, '--csv'];
  const { stdout } = await promisify(execFile)('redis-benchmark', words.map(String));
  const [titles, values] = stdout
    .trim()
    .split('\n')
    .slice(-2)
    .map((it) => JSON.parse(`[${it}]`));
  return Number(values[titles.indexOf('p99_latency_ms')]);
}

Cluster.useDefaults();
const [cluster, browser] = await Promise.all([Cluster.start(), launch()]);
try {
  console.log('writing 1,000,000 keys, 100,000 locks and a value of 100 MiB');
  await fill(cluster, { keys: 1_000_000, locks: 100_000, mebibytes: 100 });
  const [master] = await cluster.roles();
  const [gateway, recorded] = [cluster.gateway(master), new Map()];
  for (const view of [...VIEWS, ...SEARCHES]) {
    const runs = [];
    for (const turn of [0, 1, 2]) {
      runs.push(await measure(browser, gateway, view, turn === 2 && VIEWS.includes(view)));
    }
    recorded.set(view, runs[2].requests);
    console.log(`${view.padEnd(22)} ${Math.round(median(runs.map((it) => it.millis)))} ms`);
  }
  await browser.close();
  const ratios = [];
  for (let pair = 1; pair <= PAIRS; pair += 1) {
    const alone = await writeLatency(cluster.base - 1 + master);
    const consoles = new AbortController();
    for (let place = 0; place < CONSOLES; place += 1) {
      const view = VIEWS[place % VIEWS.length];
      replay(gateway, view, recorded.get(view), consoles.signal);
    }
    await delay(1500);
    const beside = await writeLatency(cluster.base - 1 + master);
    consoles.abort();
    ratios.push(beside / alone);
    console.log(`p99 of SET: ${alone} ms alone, ${beside} ms beside ${CONSOLES} consoles`);
  }
  console.log(`median ratio: ${median(ratios).toFixed(2)}`);
} finally {
  await Promise.all([browser.close(), cluster.stop()]);
}
