// Shared sets and counters in Chromium. See docs/internals/shared-objects.md.
/* global warlock, set, counter */

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Stage, visit } from './browser.js';
import { eventually, killMaster, range, redisCli, seeded, size, whole } from './harness.js';

let stage, cluster;

before(async () => ({ cluster } = stage = await Stage.start()));
afterEach(async () => assert.deepEqual(await stage.clear(), []));
after(() => stage.stop());

const open = (tab, name) =>
  tab.evaluate(async (name) => {
    window.set = await warlock.objects.set(`${name}:set`);
    window.counter = await warlock.objects.counter(`${name}:counter`);
  }, name);

/** One tab for each of the options, with the set and the counter of this name. */
async function tabs(name, ...options) {
  const all = [];
  for (const [place, it] of options.entries()) {
    all.push(await stage.tab(1 + (place % 3), it));
    await open(all.at(-1), name);
  }
  return all;
}

const linked = (all) =>
  Promise.all(
    all.map((it) => it.waitForFunction((n) => warlock.objects.peers === n, all.length - 1)),
  );

const saved = (tab) => tab.evaluate(() => Promise.all([set.saved(), counter.saved()]));

const show = (all, members, count = 0) =>
  eventually(async () => {
    for (const tab of all) {
      assert.deepEqual(await tab.evaluate(() => [set.values(), counter.value]), [members, count]);
    }
  });

const stored = async (name) => [
  (await redisCli(cluster, 1, 'SMEMBERS', `${name}:set`)).sort(),
  Number((await redisCli(cluster, 2, 'GET', `${name}:counter`))[0] ?? 0),
];

/** Makes 25 random changes in a tab. Returns the sum of the increments. */
function change(tab, draw) {
  const steps = range(25).map(() => [draw(3), `m${draw(40)}`, draw(19) - 9]);
  return tab.evaluate((steps) => {
    for (const [kind, member, amount] of steps) {
      if (kind === 0) counter.increment(amount);
      else set[kind === 1 ? 'add' : 'remove'](member);
    }
    return steps.reduce((sum, [kind, , amount]) => sum + (kind === 0 ? amount : 0), 0);
  }, steps);
}

async function converge(all, name, sum) {
  all.forEach((tab) => tab.comeBack());
  await Promise.all(all.map(saved));
  const [members, count] = await stored(name);
  assert.equal(count, sum);
  await show(all, members, sum);
}

test('O1: three tabs and redis-cli converge while tabs go offline and return', async () => {
  const all = await tabs('o1', { group: 'o1' }, { group: 'o1' }, { group: 'o1' });
  await linked(all);
  const draw = seeded(1);
  let sum = 0;
  for (let changes = 0; changes < size(1000, 10_000); changes += 26) {
    const [tab, amount, member] = [all[draw(3)], draw(9), `m${draw(40)}`];
    await [tab.goOffline, tab.loseCluster, tab.comeBack, tab.comeBack][draw(25)]?.();
    sum += await change(tab, draw);
    const words = [
      ['INCRBY', 'o1:counter', `${amount}`],
      ['SADD', 'o1:set', member],
      ['SREM', 'o1:set', member],
    ][draw(3)];
    await redisCli(cluster, 1 + draw(3), ...words);
    if (words[0] === 'INCRBY') sum += amount;
  }
  await converge(all, 'o1', sum);
});

test('O2: operations that two tabs submit count once, while masters are killed', async () => {
  const all = await tabs('o2', { group: 'o2' }, { group: 'o2' }, { group: 'o2' });
  await linked(all);
  for (const tab of all) {
    await tab.evaluate(() => {
      const { send } = WebSocket.prototype;
      window.submitted = new Set();
      WebSocket.prototype.send = function (text) {
        const { kind, object, client, from, list } = JSON.parse(text);
        if (kind === 'ops')
          list.forEach((_, n) => window.submitted.add([object, client, from + n].join()));
        if (kind === 'ops') send.call(this, text);
        send.call(this, text);
      };
    });
  }
  const draw = seeded(2);
  let [sum, isKilling] = [0, true];
  const killer = (async () => {
    for (let kills = size(2, 10); kills > 0; kills -= 1) await killMaster(cluster);
    isKilling = false;
  })();
  for (let changes = 0; changes < size(1000, 10_000) || isKilling; changes += 25) {
    sum += await change(all[draw(3)], draw);
    await delay(5);
  }
  await killer.then(() => whole(cluster));
  await converge(all, 'o2', sum);
  const lists = await Promise.all(all.map((tab) => tab.evaluate(() => [...window.submitted])));
  assert.ok(new Set(lists.flat()).size < lists.flat().length, 'two tabs have sent the same');
});

test('O3: an add wins over a concurrent remove, in either order of return', async () => {
  const [adder, remover] = await tabs('o3', {}, {});
  for (const order of [
    [adder, remover],
    [remover, adder],
  ]) {
    await adder.evaluate(() => set.add('milk').saved());
    await show(order, ['milk']);
    await Promise.all(order.map((tab) => tab.goOffline()));
    await adder.evaluate(() => void set.add('milk'));
    await remover.evaluate(() => set.remove('milk'));
    await show([remover], []);
    for (const tab of order) await (tab.comeBack(), saved(tab));
    assert.deepEqual(await stored('o3'), [['milk'], 0]);
    await show(order, ['milk']);
  }
});

test('O4: a tab and redis-cli remove what the other has added, right after a crash', async () => {
  const [tab] = await tabs('o4', {});
  await tab.evaluate(() => set.add('of the tab').saved());
  await redisCli(cluster, 1, 'SADD', 'o4:set', 'of redis-cli');
  await show([tab], ['of redis-cli', 'of the tab']);
  const survivor = 1 + ((await killMaster(cluster)) % 3);
  await tab.evaluate(() => set.remove('of redis-cli'));
  // During a failover the reply may be UNKNOWN or CLUSTERDOWN, after which a client repeats.
  await eventually(() => redisCli(cluster, survivor, 'SREM', 'o4:set', 'of the tab'));
  await saved(tab);
  await show([tab], []);
  await whole(cluster);
  assert.deepEqual(await stored('o4'), [[], 0]);
});

test('O5: tabs go on sharing while all nodes are stopped, and the store catches up', async () => {
  const all = await tabs('o5', { group: 'o5' }, { group: 'o5' }, { group: 'o5' });
  await linked(all);
  const members = [];
  [1, 2, 3].forEach((node) => cluster.signal(node, 'SIGSTOP'));
  try {
    for (const end = Date.now() + size(5000, 60_000); Date.now() < end; await delay(250)) {
      members.push(`m${members.length}`);
      const tab = all[members.length % 3];
      await tab.evaluate((member) => void [set.add(member), counter.increment()], members.at(-1));
      await show(all, members.toSorted(), members.length);
    }
    await all[2].waitForFunction(() => !set.isOnline);
    // The others save what this tab has made.
    await all.pop().close();
  } finally {
    [1, 2, 3].forEach((node) => cluster.signal(node, 'SIGKILL'));
  }
  await eventually(async () =>
    assert.deepEqual(await stored('o5'), [members.toSorted(), members.length]),
  );
  await whole(cluster);
});

test('unsaved changes survive a reload without a cluster', async () => {
  const [tab] = await tabs('reload', {});
  await tab.evaluate(() => set.add('saved').saved());
  await tab.goOffline();
  await tab.evaluate(() => void [set.add('unsaved'), counter.increment(5)]);
  await tab.reload();
  await tab.connect();
  await open(tab, 'reload');
  await show([tab], ['saved', 'unsaved'], 5);
  await converge([tab], 'reload', 5);
  assert.deepEqual(await stored('reload'), [['saved', 'unsaved'], 5]);
});

test('a tab that was away for too long is told which changes are unconfirmed', async () => {
  await cluster.ask('SADD away:set early');
  const [tab] = await tabs('away', {});
  await tab.goOffline();
  await tab.evaluate(() => {
    // Only this change has a short period, so that the next one may take any time.
    warlock.objects.options.period = 1500;
    set.onUnconfirmed(({ operations, error }) => (window.loss = [operations, error.code]));
    set.add('late');
    delete warlock.objects.options.period;
  });
  await delay(2500);
  tab.comeBack();
  await tab.waitForFunction(() => window.loss);
  assert.deepEqual(await tab.evaluate(() => window.loss), [[{ add: 'late' }], 'EXPIRED']);
  await assert.rejects(saved(tab), /EXPIRED/);
  await show([tab], ['early']);
  await tab.evaluate(() => set.add('again').saved());
  assert.deepEqual(await stored('away'), [['again', 'early'], 0]);
});

test('no tab saves the changes of a user who may only read', async () => {
  await cluster.ask('ACL SETUSER reader on >secret ~* &* +@read +@pubsub +@connection');
  const all = await tabs(
    'rights',
    { group: 'r' },
    { group: 'r', user: 'reader', password: 'secret' },
  );
  await linked(all);
  await assert.rejects(
    all[1].evaluate(() => set.add('forbidden').saved()),
    /NOPERM/,
  );
  await all[0].evaluate(() => set.add('allowed').saved());
  await show(all, ['allowed']);
  assert.deepEqual(await stored('rights'), [['allowed'], 0]);
});

test('tabs follow a key that is deleted, replaced, or given another type', async () => {
  await cluster.ask('SADD other:set plain');
  const all = await tabs('other', {});
  await show(all, ['plain']);
  await cluster.ask('DEL other:set');
  await cluster.ask('SET other:counter 41');
  await show(all, [], 41);
  await cluster.ask('SET other:counter words');
  await all[0].waitForFunction(() => counter.error?.code === 'WRONGTYPE' && counter.value === 0);
  await cluster.ask('SET other:counter 41');
  await cluster.ask('LPUSH other:set entry');
  await all[0].waitForFunction(() => set.error?.code === 'WRONGTYPE');
  await assert.rejects(
    all[0].evaluate(() => warlock.objects.set('other:counter').then(() => {})),
    /WRONGTYPE/,
  );
  await assert.rejects(
    all[0].evaluate(() => void set.add('refused')),
    /WRONGTYPE/,
  );
  await cluster.ask('SET other:set 5');
  await all[0].waitForFunction(() => set.error?.detail.endsWith('is no set') && !set.isOnline);
  await cluster.ask('SADD source new');
  await cluster.ask('RENAME source other:set');
  await show(all, ['new'], 41);
});

test('a malformed message of a tab ends only its link', async () => {
  const all = await tabs('frames', { group: 'f' }, { group: 'f' });
  await linked(all);
  await all[1].evaluate(() => {
    const { send } = RTCDataChannel.prototype;
    RTCDataChannel.prototype.send = function (data) {
      RTCDataChannel.prototype.send = send;
      send.call(this, data.slice(0, 7));
    };
    set.add('whole');
  });
  await show(all, ['whole']);
  await linked(all);
});

test('a change that is reported as refused is not executed later', async () => {
  const [tab] = await tabs('late', {});
  await tab.goOffline();
  await tab.evaluate(() => void counter.increment(10));
  await cluster.ask('SET late:counter text');
  tab.comeBack();
  await assert.rejects(saved(tab), /WRONGTYPE/);
  await cluster.ask('SET late:counter 1');
  await show([tab], [], 1);
  await tab.evaluate(() => counter.increment(10).saved());
  assert.deepEqual(await stored('late'), [[], 11]);
});

test('more waits for a lock than a browser has connections are all granted', async () => {
  const tab = await visit(stage.browser, stage.origin);
  const counts = await tab.evaluate(async (url) => {
    const warlock = await window.connect(url, { timeout: Infinity });
    const turn = () => warlock.withLock('crowd', (lock) => lock.guard('INCR', 'crowd:turns'));
    return Promise.all(Array.from({ length: 12 }, turn));
  }, cluster.gateway(1));
  assert.equal(new Set(counts).size, 12);
});
