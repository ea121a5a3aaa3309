// What it costs to catch up with a backlog: the calls of an app, and the changes of the registry.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { register } from 'warlock-web/app';
import { Cluster, range } from './harness.js';

const [CALLS, CHANGES, CLIENTS] = [490, 50_000, 50];

export async function backlogs() {
  const cluster = await Cluster.start('--registry.enabled', 'true');
  await loadApp(cluster);
  await takeChanges(cluster);
  await cluster.stop();
}

async function loadApp(cluster) {
  const guests = range(10_000).map((id) => ({ id, name: `guest number ${id}`, isHere: false }));
  const operations = { arrive: (state, id) => (state.guests[id].isHere = true) };
  const open = async () => {
    const app = register('door', { init: { guests }, operations }, { urls: cluster.gateway(1) });
    await new Promise((resolve) => app.on('connect', resolve));
    return app;
  };
  const door = await open();
  for (const id of range(CALLS)) await door.call('arrive', id);
  await door.close();
  const before = process.cpuUsage();
  const late = await open();
  const { user, system } = process.cpuUsage(before);
  assert.equal(late.state.guests.filter((it) => it.isHere).length, CALLS);
  const kilobytes = Math.round(JSON.stringify(late.state).length / 1000);
  const cpu = Math.round((user + system) / 1000);
  console.log(`CPU to load ${kilobytes} kB of state and ${CALLS} calls: ${cpu} ms; target 500`);
  await late.close();
}

async function takeChanges(cluster) {
  const [master] = await cluster.roles();
  const ask = async (path, body) => {
    const options = body && { method: 'PUT', body: JSON.stringify(body) };
    const response = await fetch(cluster.gateway(master) + path, options);
    assert.equal(response.status, 200);
    return [await response.text(), response.headers.has('Warlock-More')];
  };
  const record = { resources: ['chat'], dataSchemes: ['comm'], descriptor: 'd', runtime: 'r' };
  const change = async (first) => {
    for (let id = first; id < CHANGES; id += CLIENTS) {
      await ask(`/hyperty/user/u${id}/h${id}`, { ...record, expires: 3600, status: 'created' });
      await ask(`/hyperty/url/h${id}`, { status: 'live' });
    }
  };
  await cluster.ask('FEED.CREATE registry:changes PREFIX registry:status: VALUES MAXLEN 300000');
  await Promise.all(range(CLIENTS).map(change));

  const [writer, replies] = [await cluster.connect(master), []];
  let [hasMore, longest] = [true, 0];
  const writing = (async () => {
    while (hasMore) {
      const began = performance.now();
      writer.write('INCR writes\r\n');
      await once(writer, 'data');
      longest = Math.max(longest, performance.now() - began);
    }
  })();
  while (hasMore) [replies[replies.length], hasMore] = await ask('/registry/updated');
  await writing;
  writer.destroy();
  assert.equal(replies.flatMap((it) => Object.keys(JSON.parse(it))).length, CHANGES);
  console.log(`longest write while ${CHANGES} changes are taken: ${longest | 0} ms; target 100`);
}
