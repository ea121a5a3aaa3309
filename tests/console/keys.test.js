// The key browser, on every backend and with much data.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import {
  Cluster,
  confirm,
  eventually,
  fill,
  launch,
  open,
  PATIENCE_MS,
  press,
  sees,
  size,
  visit,
} from './harness.js';

let browser;
before(async () => (browser = await launch()));
after(() => browser.close());

/** The key, the command that writes it, the element to edit and its new value, and the result. */
const VALUES = [
  ['hash', 'HSET t:hash a 1 b 2', ['a', 'new'], 'b', 'HGETALL t:hash', { a: 'new' }],
  ['list', 'RPUSH t:list x y x', ['1', 'new'], '2', 'LRANGE t:list 0 -1', ['x', 'new']],
  ['zset', 'ZADD t:zset 0.1 a inf b', ['a', '7'], 'b', 'ZRANGE t:zset 0 -1 WITHSCORES', [['a', 7]]],
  ['set', 'SADD t:set a b', null, 'b', 'SMEMBERS t:set', ['a']],
  ['stream', 'XADD t:stream 1-1 f v', null, '1-1', 'XLEN t:stream', 0],
];

async function edit(page, button, value) {
  await press(page, button);
  await page.getByLabel('Afterwards').fill(value);
}

// The other tests use the backend memory.
for (const backend of size(['disk', 'redis'], ['memory', 'ordered', 'disk', 'redis'])) {
  test(`values of every type are shown and changed on the backend ${backend}`, async (t) => {
    const cluster = await Cluster.start('--nodes', 1, '--backend.kind', backend);
    t.after(() => cluster.stop());
    for (const [, write] of VALUES) await cluster.ask(write);
    await cluster.ask('SET t:string {"id":12345678901234567890} EX 5000');
    await cluster.send(['SET', { base64: btoa('t:\xff') }, { base64: btoa('\x00\xfeok') }]);
    const page = await open(browser, cluster.gateway(1), 'keys');
    await page.getByRole('link', { name: 't:', exact: true }).click();
    await sees(page, 'The scan is complete: 7 keys');
    await page.getByRole('link', { name: 't:\\xff' }).click();
    await sees(page, '00 fe 6f 6b');
    await press(page, 'Delete');
    await confirm(page, 'Delete');
    await sees(page, 'No such key');
    for (const [type, , change, removed, read, result] of VALUES) {
      await visit(page, `keys/t:${type}`);
      if (type === 'zset') {
        await edit(page, 'Edit a', '1,5');
        await confirm(page, 'Save');
        await sees(page, 'Write a number');
        await confirm(page, 'Cancel');
      }
      if (change) {
        await edit(page, `Edit ${change[0]}`, change[1]);
        await confirm(page, 'Save');
        await page.getByRole('dialog').waitFor({ state: 'detached' });
      }
      await press(page, `Remove ${removed}`);
      await confirm(page, 'Remove');
      await page.getByRole('dialog').waitFor({ state: 'detached' });
      assert.deepEqual(await cluster.ask(read), result, type);
    }
    await visit(page, 'keys/t:string?as=json');
    await sees(page, '"id": 12345678901234567890');
    await edit(page, 'Edit', 'mine');
    await cluster.ask('SET t:string theirs KEEPTTL');
    await confirm(page, 'Save');
    await sees(page, 'Refused: it has changed');
    await confirm(page, 'Close');
    await sees(page, 'theirs');
    await edit(page, 'Edit', 'mine');
    await confirm(page, 'Save');
    await eventually(async () => assert.equal(await cluster.ask('GET t:string'), 'mine'));
    assert.ok((await cluster.ask('TTL t:string')) > 4000);
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await page.getByRole('main').getByText('mine').first().waitFor();
    await press(page, 'Expire');
    await page.getByLabel('Delete the key after').fill('2m');
    await confirm(page, 'Set the TTL');
    await eventually(async () => assert.ok((await cluster.ask('TTL t:string')) <= 120));
    assert.deepEqual(page.faults, []);
    await page.context().close();
  });
}

for (const backend of ['memory', 'redis']) {
  test(`no action changes what a second writer has written, on ${backend}`, async (t) => {
    const cluster = await Cluster.start('--nodes', 1, '--backend.kind', backend);
    t.after(() => cluster.stop());
    const page = await open(browser, cluster.gateway(1), 'keys');
    const elements = Array.from({ length: 300 }, (_, place) => `e${place}`).join(' ');
    const actions = {
      Delete: () => confirm(page, 'Delete'),
      Expire: async () => {
        await page.getByLabel('Delete the key after').fill('never');
        await confirm(page, 'Set the TTL');
      },
      Remove: () => confirm(page, 'Remove'),
    };
    // Each change keeps the length, and some are beyond the first page.
    const cases = [
      ['Delete', 'HSET c status failed owner a', 'HSET c status paid owner b'],
      ['Delete', `RPUSH c ${elements}`, 'LSET c 299 other'],
      ['Delete', 'SADD c a b', 'SREM c a', 'SADD c x'],
      ['Delete', 'ZADD c 1 a', 'ZADD c 2 a'],
      ['Delete', 'XADD c 1-1 f v', 'XADD c MAXLEN 1 2-1 f v'],
      ['Delete', 'XADD c 1-1 f v', 'XGROUP CREATE c readers 0'],
      ['Delete', 'SETRANGE c 40000000 x', 'SETRANGE c 5 y'],
      ['Delete', 'SETRANGE c 3000000 x', 'SETRANGE c 2000000 y'],
      ['Expire', 'SET c A PX 600000', 'SET c B PX 600000'],
      ['Expire', 'SET c 1 PX 600000', 'SET c 1 PX 700000'],
      ['Remove', 'RPUSH c x y', 'LPUSH c w'],
      ['Remove', 'RPUSH c x x', 'LPUSH c x'],
    ];
    for (const [action, write, ...changes] of cases) {
      await visit(page, 'keys');
      for (const line of ['DEL c', write]) await cluster.ask(line);
      await visit(page, 'keys/c');
      const pinned = page.waitForResponse((it) => it.request().postData()?.startsWith('["EVAL'));
      await press(page, action);
      await pinned;
      await page.locator('dialog .facts').waitFor();
      for (const change of changes) await cluster.ask(change);
      const look = write.startsWith('SETRANGE') ? 'BITCOUNT c' : 'DUMP c';
      const state = () => Promise.all([look, 'PTTL c'].map((it) => cluster.ask(it)));
      const before = await state();
      await actions[action]();
      await sees(page, 'Refused: it has changed');
      await confirm(page, 'Close');
      const after = await state();
      assert.deepEqual([after[0], after[1] > 0], [before[0], before[1] > 0], write);
    }
    assert.deepEqual(page.faults, []);
    await page.context().close();
  });
}

test('an action changes only what its dialog names, and pages show what is there', async (t) => {
  const cluster = await Cluster.start('--nodes', 1);
  t.after(() => cluster.stop());
  const page = await open(browser, cluster.gateway(1), 'keys');
  await sees(page, 'No keys');
  await cluster.ask('HSETEX f EX 600 FIELDS 1 tok old');
  await sees(page, 'The scan is complete: 1 key');
  await visit(page, 'keys/f');
  await page.getByRole('columnheader', { name: 'TTL' }).waitFor();
  await edit(page, 'Edit tok', 'new');
  await confirm(page, 'Save');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  assert.equal(await cluster.ask('HGET f tok'), 'new');
  assert.ok((await cluster.ask('HTTL f FIELDS 1 tok'))[0] > 0);
  for (const time of ['', '1h30', '3 600']) {
    await press(page, 'Expire');
    await page.getByLabel('Delete the key after').fill(time);
    await confirm(page, 'Set the TTL');
    await sees(page, 'Write a time');
    await confirm(page, 'Cancel');
  }
  await cluster.send(['SET', 'text', `.${'\u0417'.repeat(200_000)}`]);
  await visit(page, 'keys/text');
  await sees(page, '.\u0417\u0417');
  await press(page, 'Delete');
  await confirm(page, 'Delete');
  await sees(page, 'No such key');
  const fill = "for i = 1, 101000 do redis.call('HSET', KEYS[1], i, i) end";
  await cluster.send(['EVAL', fill, 1, 'wide']);
  await cluster.ask('EXPIRE wide 600');
  await visit(page, 'keys/wide');
  await press(page, 'Delete');
  await sees(page, 'This key is large');
  await confirm(page, 'Delete');
  await sees(page, 'No such key');
  await cluster.ask('RPUSH q:jobs a b a c a');
  await cluster.ask('WARLOCK QUOTA SET q: 1');
  await eventually(() => assert.rejects(cluster.ask('RPUSH q:jobs c')));
  await visit(page, 'keys/q:jobs');
  await press(page, 'Remove 2');
  await confirm(page, 'Remove');
  await sees(page, '2 is removed');
  assert.deepEqual(await cluster.ask('LRANGE q:jobs 0 -1'), ['a', 'b', 'c', 'a']);
  await cluster.ask('XADD events 1-1 f v');
  await visit(page, 'keys/events');
  await cluster.ask('XGROUP CREATE events late-readers 0');
  await press(page, 'Delete');
  await page.getByRole('dialog').getByText('late-readers').waitFor();
  await confirm(page, 'Delete');
  await sees(page, 'No such key');
  assert.deepEqual(page.faults, []);
  await page.context().close();
});

test('other databases, patterns, and the way back in a list', async (t) => {
  const cluster = await Cluster.start('--nodes', 1);
  t.after(() => cluster.stop());
  const inThird = (...words) =>
    fetch(`${cluster.gateway(1)}/v1/command?db=3`, { method: 'POST', body: JSON.stringify(words) })
      .then((response) => response.json())
      .then(({ result }) => result);
  await cluster.ask('SET a:cache:1 kept');
  await inThird('MSET', 'a:cache:1', 'third', 'b:cache:2', 'x', 'b:other', 'x');
  await inThird('RPUSH', 'list', ...Array.from({ length: 350 }, (_, place) => `element ${place}`));
  const page = await open(browser, cluster.gateway(1), 'keys');
  await page.getByLabel('Database').selectOption('Database 3');
  await sees(page, 'The scan is complete: 4 keys');
  await page.getByLabel('Prefix or pattern').fill('*:cache:?');
  await page.keyboard.press('Enter');
  await sees(page, 'The scan is complete: 2 keys');
  await page.getByRole('link', { name: 'a:cache:1' }).click();
  await sees(page, 'third');
  await press(page, 'Delete');
  await confirm(page, 'Delete');
  await sees(page, 'No such key');
  assert.deepEqual(
    [await inThird('GET', 'a:cache:1'), await cluster.ask('GET a:cache:1')],
    [null, 'kept'],
  );
  await visit(page, 'keys/list?db=3');
  for (const [link, first] of [
    ['Next', 100],
    ['Next', 200],
    ['Previous', 100],
    ['Previous', 0],
  ]) {
    await page.getByRole('link', { name: link }).click();
    await page.getByText(`element ${first}`, { exact: true }).waitFor();
  }
  assert.deepEqual(page.faults, []);
  await page.context().close();
});

test('with many keys and locks and a large value, every reply is small', async (t) => {
  const cluster = await Cluster.start('--nodes', 1, '--client.request_timeout_ms', PATIENCE_MS);
  t.after(() => cluster.stop());
  const [keys, locks, mebibytes] = size([10_000, 2000, 2], [1_000_000, 100_000, 100]);
  const [bytes, job] = [mebibytes * 2 ** 20, size(777, 77_777)];
  await fill(cluster, { keys, locks, mebibytes });
  // JSON needs six bytes for each zero.
  await cluster.send(['SETRANGE', 'large', 0, 'x'.repeat(100_000)]);
  const page = await open(browser, cluster.gateway(1), 'cluster');
  const sizes = [];
  page.on('response', (response) => sizes.push(Number(response.headers()['content-length'] ?? 0)));
  page.on('request', (request) =>
    assert.doesNotMatch(request.postData() ?? '', /"(KEYS|\w+\.LIST)"/),
  );
  const views = [
    ['keys', 'The scan has not finished'],
    [`keys?prefix=${size('user:', 'user:7:')}`, 'of the database'],
    ['keys/large?as=hex', `of ${bytes.toLocaleString('en')}`],
    [`keys/large?from=${bytes - 3}`, 'end'],
    ['locks', 'The scan has not finished'],
    [`locks?q=job:${job}`, `worker-${job}`],
    ['sessions', 'No session to show'],
  ];
  for (const [view, text] of views) {
    await visit(page, view);
    await sees(page, text);
  }
  assert.ok(Math.max(...sizes) <= 64 * 1024, `a reply has ${Math.max(...sizes)} bytes`);
  assert.deepEqual(page.faults, []);
});
