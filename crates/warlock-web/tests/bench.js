// The benchmarks of shared objects and local apps. All pages read one clock, that of this machine.
/* global warlock, set, app, seen */

import { mkdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { backlogs } from './bench-backlogs.js';
import { launch, siteFiles, Stage, visit } from './browser.js';
import { Cluster, eventually, Network, range } from './harness.js';

Cluster.useDefaults();

const now = () => performance.timeOrigin + performance.now();

const quantile = (times, share) =>
  times.toSorted((a, b) => a - b)[Math.ceil(share * times.length) - 1].toFixed(1);

function report(name, times, target) {
  const [p50, p99, worst] = [0.5, 0.99, 1].map((share) => quantile(times, share));
  console.log(
    `${name}: p50 ${p50}, p99 ${p99}, worst ${worst} ms of ${times.length}; target ${target}`,
  );
}

const install = (page) =>
  page.evaluate(() => {
    window.now = () => performance.timeOrigin + performance.now();
    window.seen = new Map();
  });

async function objects() {
  const stage = await Stage.start();
  const tabs = [];
  for (const place of range(4)) {
    const tab = await visit(stage.browser, stage.origin);
    await install(tab);
    await tab.evaluate(
      async ([url, group]) => {
        window.warlock = await window.connect(url, { group });
        window.set = await warlock.objects.set('bench');
        set.onChange(() => set.values().forEach((it) => seen.has(it) || seen.set(it, now())));
      },
      [stage.cluster.gateway(1 + (place % 3)), `group ${place >> 1}`],
    );
    tabs.push(tab);
  }
  await tabs[3].waitForFunction(() => warlock.objects.peers === 1);
  // The browser is busy for a while after it has opened tabs.
  await delay(5000);
  const delays = async (tab, sent) => {
    await tab.waitForFunction((it) => seen.has(it), sent.at(-1)[0]);
    return tab.evaluate((sent) => sent.map(([member, time]) => seen.get(member) - time), sent);
  };
  const [redis, added] = [connect({ port: stage.cluster.base, noDelay: true }).resume(), []];
  for (const round of range(500)) {
    await delay(30);
    added.push([`store ${round}`, now()]);
    redis.write(`SADD bench "store ${round}"\r\nSREM bench "store ${round - 20}"\r\n`);
  }
  report('SADD until a tab on another node shows it', await delays(tabs[2], added), 'p99 < 20');
  const batches = await tabs[0].evaluate(async () => {
    const sent = [];
    for (let round = 0; round < 300; round += 1) {
      await new Promise((done) => setTimeout(done, 100));
      const began = now();
      for (let it = 0; it < 25; it += 1) {
        set.add(`${round} ${it}`);
        set.remove(`${round - 3} ${it}`);
      }
      sent.push([`${round} 24`, began]);
    }
    return sent;
  });
  report(
    'O7: 50 operations until a tab of another group has them',
    await delays(tabs[3], batches),
    'p99 < 100',
  );
  redis.destroy();
  await stage.stop();
}

/** Machines that serve the page of the tests. Its one operation notes when it runs. */
async function furnish(count) {
  const network = new Network(launch);
  const directory = join(network.directory, 'bench');
  mkdirSync(directory);
  for (const [name, text] of Object.entries(await siteFiles()))
    writeFileSync(join(directory, name), text);
  const [servers, browser, pages] = [
    await network.serve(directory, count),
    await network.device(),
    [],
  ];
  // Up to ten clients share a tab, so that the browser leaves the nodes some of the two cores.
  const addClients = async (clients) => {
    pages.push(await visit(browser, 'http://bench.local'));
    await install(pages.at(-1));
    await pages.at(-1).evaluate(async (clients) => {
      const note = (_, { name }) => void seen.set(name, [...(seen.get(name) ?? []), now()]);
      for (window.clients = 0; window.clients < clients; window.clients += 1) {
        window.app = window.register('bench', { init: {}, operations: { note } });
        await new Promise((connected) => app.on('connect', connected));
      }
    }, clients);
  };
  return { network, servers, browser, pages, addClients };
}

let calls = 0;

/** Milliseconds from a call of each of `callers` until all clients have applied all of them. */
async function timeCall(pages, bytes, callers = pages.slice(0, 1)) {
  const names = callers.map(() => `call ${calls++}`);
  const call = (page, place) =>
    page.evaluate(
      async ([name, bytes]) => {
        const [load, began] = ['x'.repeat(bytes), now()];
        await app.call('note', { name, load });
        return began;
      },
      [names[place], bytes],
    );
  const began = Math.min(...(await Promise.all(callers.map(call))));
  await delay(30);
  const ends = pages.map(async (page) => {
    const hasAll = (names) => names.every((name) => seen.get(name)?.length === window.clients);
    await page.waitForFunction(hasAll, names, { polling: 20 });
    return page.evaluate((names) => Math.max(...names.flatMap((name) => seen.get(name))), names);
  });
  return Math.max(...(await Promise.all(ends))) - began;
}

/** Times calls right after the master and its successors die, and then starts those again. */
async function timeCrash({ servers, pages }, count, bytes, callers) {
  // The pages learn of the machines that have returned.
  await delay(2500);
  const find = async (server) => ((await server.isMaster()) ? server : Promise.reject());
  const master = await eventually(() => Promise.any(servers.map(find)));
  const victims = [master, ...servers.filter((it) => it !== master)].slice(0, count);
  const crashed = now();
  victims.forEach((server) => server.crash());
  const time = now() - crashed + (await timeCall(pages, bytes, callers));
  await Promise.all(victims.map((server) => server.serve()));
  return time;
}

async function takeover(count) {
  const place = await furnish(count);
  const { network, servers, pages, addClients } = place;
  while (pages.length < 8) await addClients(1);
  const [times, crashes, pauses] = [[], [], []];
  if (count === 3) {
    while (times.length < 200) times.push(await timeCall(pages, 100));
    report('a call until all of 8 clients have it', times, '< 20');
  }
  while (crashes.length < 3) {
    crashes.push(await timeCrash(place, count >> 1, 100, pages));
    // A machine that keeps failing has to wait ever longer before it leads again.
    if (count > 3 || crashes.length > 1) continue;
    await pages[0].evaluate(() => {
      window.longest = (async () => {
        let longest = 0;
        for (window.isTiming = true; window.isTiming;) {
          await new Promise((done) => setTimeout(done, 10));
          const began = now();
          await app.call('note', { name: 'pause' });
          longest = Math.max(longest, now() - began);
        }
        return longest;
      })();
    });
    while (!(await servers[0].isMaster())) await delay(1000);
    pauses.push(await pages[0].evaluate(() => ((window.isTiming = false), window.longest)));
  }
  report(`${count > 3 ? 'Z5' : 'Z2'}: a crash until 8 clients are served`, crashes, '< 1000');
  if (count === 3)
    report('Z4: the longest call while the first machine takes over', pauses, '< 50');
  await network.close();
}

async function table() {
  console.log('| clients | call | until all have it | traffic of a call | after a crash |');
  console.log('|---|---|---|---|---|');
  for (const clients of [5, 20, 50]) {
    const place = await furnish(3);
    for (const first of range(Math.ceil(clients / 10))) {
      await place.addClients(Math.min(10, clients - 10 * first));
    }
    for (const [bytes, rounds, label] of [
      [100, 40, '100 B'],
      [1e4, 40, '10 kB'],
      [1e6, 5, '1 MB'],
    ]) {
      const [times, before] = [[], await place.browser.machine.traffic()];
      while (times.length < rounds) times.push(await timeCall(place.pages, bytes));
      const traffic = ((await place.browser.machine.traffic()) - before) / rounds / 1000;
      const crash = await timeCrash(place, 1, bytes);
      const cells = [clients, label, `${quantile(times, 0.5)} ms`, `${traffic.toFixed(0)} kB`];
      console.log(`| ${cells.join(' | ')} | ${crash.toFixed(0)} ms |`);
    }
    await place.network.close();
  }
}

const cases = {
  objects,
  apps: () => takeover(3).then(() => takeover(5)),
  traffic: table,
  backlogs,
};
for (const name of process.argv[2] ? [process.argv[2]] : Object.keys(cases)) {
  if (!Object.hasOwn(cases, name))
    throw new Error(`the cases are ${Object.keys(cases).join(', ')}`);
  console.log(`measuring ${name}, for a few minutes`);
  await cases[name]();
}
