// Deployed apps, the state that their pages share, and the examples.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, test } from 'node:test';
import { register } from 'warlock-web/app';
import { Stage, visit } from './browser.js';
import { appUrl, deployApp, exampleFiles } from './examples.js';
import { eventually, killMaster, PATIENCE_MS, range, size, whole } from './harness.js';

const MARKUP = '<img src=x onerror=alert(1)>';

const operations = {
  add: (state, item) => state.items.push(item),
  fail(state) {
    state.items.push('half');
    throw new Error('refused');
  },
};

let stage, cluster;
const apps = [];

before(async () => ({ cluster } = stage = await Stage.start()));
afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
  assert.deepEqual(await stage.clear(), []);
});
after(() => stage.stop());

const address = (name, node) => appUrl(cluster.gateway(node), name);

function follow(name, node = 1, version = 0) {
  const options = { urls: cluster.gateway(node), discover: true, timeout: PATIENCE_MS };
  apps.push(register(name, { init: { items: [] }, operations, version }, options));
  return apps.at(-1);
}

const deploy = (name, directory) => deployApp(cluster, name, directory);

async function openExample(name) {
  await deploy(name, exampleFiles(name));
  return Promise.all([1, 2].map((node) => visit(stage.browser, address(name, node))));
}

test('an app is served by every node, and reaches only its own keys', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'warlock-app-'));
  const publish = (title) => {
    writeFileSync(join(directory, 'index.html'), `<title>${title}</title>`);
    return deploy('plain', directory);
  };
  writeFileSync(join(directory, '.env'), 'secret');
  writeFileSync(join(directory, 'old.txt'), 'old');
  await publish('first');
  await cluster.ask('SET private value');
  const page = await visit(stage.browser, address('plain', 3));
  const status = (path, body) =>
    page.evaluate(
      ([path, body]) => fetch(path, body && { method: 'POST', body }).then((it) => it.status),
      [path, JSON.stringify(body)],
    );
  assert.deepEqual([await page.title(), await status('/old.txt')], ['first', 200]);
  assert.equal(await status('/v1/command', ['SET', 'app:plain:key', 'value']), 200);
  for (const path of ['/.env', '/ui/', '/ui/index.html'])
    assert.equal(await status(path), 404, path);
  assert.equal(await status('/v1/keys/private'), 403);
  for (const line of [
    'GET private',
    'HSET app-files:plain a b',
    'FLUSHALL',
    'WARLOCK STATUS',
    'ACL LIST',
  ]) {
    assert.equal(await status('/v1/command', line.split(' ')), 403, line);
  }
  rmSync(join(directory, 'old.txt'));
  await publish('second');
  await page.reload();
  assert.deepEqual([await page.title(), await status('/old.txt')], ['second', 404]);
  assert.match(cluster.admin(2, 'app', 'list'), /plain/);
  cluster.admin(2, 'app', 'remove', 'plain');
  await eventually(async () => assert.notEqual(await status('/'), 200));
  assert.equal(await cluster.ask('GET app:plain:key'), 'value');
  rmSync(directory, { recursive: true });
});

test('calls are applied once and in one order through a kill, in a short stream', async () => {
  const all = [1, 2, 3].map((node) => follow('order', node));
  await Promise.all(all.map((app) => app.call('add', 'first')));
  const [[start]] = await cluster.ask('XRANGE order:calls - + COUNT 1');
  const script = "for _ = 1, 20 do redis.call('XADD', KEYS[1], ARGV[1], 'call', ARGV[2]) end";
  const filler = JSON.stringify({ id: 'filler', time: 0, version: 0, operation: 'fail' });
  const [each, places] = [size(20, 180), []];
  // Each round has 540 calls, which make a checkpoint due. The second checkpoint trims the stream.
  for (const round of [0, 1]) {
    for (let count = 3 * each; count < 540; count += 20) {
      await cluster.send(['EVAL', script, 1, 'order:calls', start.replace(/\d+$/, '*'), filler]);
    }
    const calls = all.flatMap((app, place) =>
      range(each).map((it) => app.call('add', `${round}:${place}:${it}`)),
    );
    await calls[each >> 1];
    if (round === 0) await killMaster(cluster);
    places.push(...(await Promise.all(calls)));
    await whole(cluster);
    await eventually(async () =>
      assert.match(`${await cluster.ask('XREVRANGE order:calls + - COUNT 540')}`, /checkpoint/),
    );
  }
  assert.deepEqual(
    places.toSorted((a, b) => a - b),
    range(6 * each).map((it) => it + 4),
  );
  await eventually(async () => assert.ok((await cluster.ask('XLEN order:calls')) < 800));
  all.push(follow('order', 2));
  await eventually(() => all.forEach((app) => assert.deepEqual(app.state, all[0].state)));
  assert.equal(new Set(all[3].state.items).size, 6 * each + 1);
});

test('a call that throws or is malformed changes no page', async () => {
  const [app, other] = [follow('faults'), follow('faults', 2)];
  await assert.rejects(app.call('fail'), /refused/);
  await assert.rejects(app.call('missing'), /the operations are add, fail/);
  const [[last]] = await cluster.ask('XREVRANGE faults:calls + - COUNT 1');
  for (const text of ['{', '{"operation":"constructor"}', 'null']) {
    await cluster.send(['XADD', 'faults:calls', `${last.split('-')[0]}-*`, 'call', text]);
  }
  assert.equal(await other.call('add', 'kept'), 1);
  await eventually(() => assert.deepEqual(app.state, { items: ['kept'] }));
  await cluster.ask('DEL faults:calls');
  await eventually(() => assert.deepEqual(app.state, { items: [] }));
  assert.equal(await app.call('add', 'anew'), 1);
});

test('messages reach other pages, and a newer version stops an older page', async () => {
  const [old, heard] = [follow('versions'), []];
  old.on('message', (data) => heard.push(data));
  old.on('disconnect', ({ code }) => heard.push(code));
  const next = follow('versions', 2, 1);
  await eventually(async () => assert.match(`${await cluster.ask('PUBSUB CHANNELS')}`, /versions/));
  await next.send({ hello: 1 });
  await eventually(() => assert.deepEqual(heard[0], { hello: 1 }));
  await next.call('add', 'new');
  await eventually(() => assert.ok(heard.includes('outdated')));
  assert.deepEqual(old.state, { items: [] });
  assert.match(old.status.reason, /^A newer version/);
  await next.close();
  await cluster.ask('DEL versions:calls');
  await eventually(() => assert.equal(old.status.state, 'saved'));
  assert.equal(await old.call('add', 'again'), 1);
});

test('a page without an operation stops, and a changed init leaves the past', async () => {
  const [old, heard] = [follow('changes'), []];
  old.on('disconnect', ({ code }) => heard.push(code));
  await old.call('add', 'first');
  const note = (state, text) => void (state.note = text);
  const definition = { init: { items: ['other'] }, operations: { ...operations, note } };
  apps.push(register('changes', definition, { urls: cluster.gateway(2), timeout: PATIENCE_MS }));
  await apps.at(-1).call('note', 'kept');
  assert.deepEqual(apps.at(-1).state, { items: ['first'], note: 'kept' });
  await eventually(() => assert.ok(heard.includes('outdated')));
  await assert.rejects(old.call('add', 'second'), { code: 'outdated' });
});

test('the queue example shows what people type as text', async () => {
  const [student, teacher] = await openExample('queue');
  await student.getByLabel('Your name').fill(MARKUP);
  await student.getByLabel('Your question').fill(MARKUP);
  await student.keyboard.press('Enter');
  await teacher.locator('#waiting').getByText(MARKUP).last().waitFor();
  await student.locator('#place:focus').waitFor();
  // A reopened tab has a new session.
  await student.evaluate(() => sessionStorage.clear());
  await student.reload();
  await student.getByText('You are number 1.').waitFor();
  await teacher.getByRole('button', { name: 'Call the next' }).click();
  await student.getByText('It is your turn.').waitFor();
  assert.equal(await teacher.locator('img').count(), 0);
});

test('the shopping example shares its list, counter and note', async () => {
  const [first, second] = await openExample('shopping');
  await first.getByLabel('Item').fill(MARKUP);
  await first.keyboard.press('Enter');
  await second.getByRole('button', { name: 'One guest more' }).click();
  await first.getByLabel('Note').fill('for Friday \u{1f642}');
  await eventually(async () => {
    assert.equal(await second.getByLabel('Note').inputValue(), 'for Friday \u{1f642}');
    assert.deepEqual(await second.locator('li span').allTextContents(), [MARKUP]);
    assert.equal(await first.locator('#guests').textContent(), '1');
    assert.equal(await first.getByRole('status').textContent(), 'Saved');
    assert.equal(await first.textContent('#peers'), '1 other tab');
    assert.deepEqual(await cluster.ask('SMEMBERS app:shopping:items'), [MARKUP]);
  });
  await second.getByRole('button', { name: 'Bought' }).click();
  await first.getByText('The list is empty.').waitFor();
});

/** Two clicks at one place, of which the second comes when `between` has changed the page. */
async function doubleTap(page, button, between) {
  await button.scrollIntoViewIfNeeded();
  const { x, y } = await button.boundingBox();
  const [session, timestamp] = [await page.context().newCDPSession(page), Date.now() / 1000];
  for (const tap of [0, 1]) {
    for (const type of ['mousePressed', 'mouseReleased']) {
      const event = { type, x: x + 9, y: y + 9, button: 'left', clickCount: 1 };
      await session.send('Input.dispatchMouseEvent', { ...event, timestamp: timestamp + tap / 5 });
    }
    await between();
  }
}

test('a double tap acts once, and changes of others leave the focus', async () => {
  const [first, second] = await openExample('shopping');
  await cluster.ask('DEL app:shopping:items');
  await cluster.ask('SADD app:shopping:items bread eggs milk');
  const bought = (page, item) => page.locator('li', { hasText: item }).getByRole('button');
  await bought(second, 'milk').focus();
  await doubleTap(first, bought(first, 'bread'), () =>
    bought(first, 'bread').waitFor({ state: 'detached' }),
  );
  assert.deepEqual(await first.locator('li span').allTextContents(), ['eggs', 'milk']);
  await bought(second, 'bread').waitFor({ state: 'detached' });
  await second.keyboard.press('Enter');
  await bought(first, 'milk').waitFor({ state: 'detached' });
  assert.equal(await second.locator('li:focus span').textContent(), 'eggs');
  await second.keyboard.press('Tab');
  await eventually(async () => {
    // A press right after the last one is taken for a double tap.
    await second.keyboard.press('Enter');
    assert.equal(await second.locator('#empty:focus').count(), 1);
  });
  await cluster.ask('DEL app:shopping:items');

  const [student, other] = await openExample('queue');
  for (const [page, name] of [
    [student, 'Ana'],
    [other, 'Ben'],
  ]) {
    await page.getByLabel('Your name').fill(name);
    const button = page.getByRole('button', { name: 'Join the queue' });
    await doubleTap(page, button, () => page.getByText('You are number').waitFor());
  }
  const teacher = await visit(stage.browser, address('queue', 3));
  await teacher.getByText('Ben').waitFor();
  await other.getByRole('button', { name: 'Leave' }).focus();
  await doubleTap(teacher, teacher.locator('#next'), () =>
    teacher.locator('#current').getByText('Ana').waitFor(),
  );
  await teacher.getByText('Saved', { exact: true }).waitFor();
  await other.getByText('You are number 1.').waitFor();
  await other.keyboard.press('Enter');
  await teacher.getByText('Nobody is waiting.').waitFor();
  assert.equal(await teacher.locator('#current bdi').textContent(), 'Ana');
});

test('the shopping example shows a broken counter, and saves without its own node', async () => {
  const [page] = await openExample('shopping');
  await page.getByText(/^Saved/).waitFor();
  await cluster.ask('SET app:shopping:guests many');
  await page.getByText('Cannot use app:shopping:guests').waitFor();
  assert.equal(await page.textContent('#guests'), '?');
  await cluster.ask('SET app:shopping:guests -1');
  await eventually(async () => assert.equal(await page.textContent('#guests'), '0'));
  await page.getByRole('button', { name: 'One guest more' }).click();
  await eventually(async () => assert.equal(await cluster.ask('GET app:shopping:guests'), '1'));
  await cluster.ask('DEL app:shopping:guests');
  await page.evaluate(() => navigator.serviceWorker.ready);
  await page.waitForFunction(() => Object.values(localStorage).some((it) => / .* /.test(it)));
  cluster.signal(1, 'SIGSTOP');
  try {
    await page.reload();
    await page.getByLabel('Item').fill('without n1');
    await page.keyboard.press('Enter');
    await eventually(async () => {
      assert.deepEqual(await cluster.ask('SMEMBERS app:shopping:items', { node: 2 }), [
        'without n1',
      ]);
    });
    await page.getByLabel('Note').fill('without n1');
    await page.getByText('Saved', { exact: true }).waitFor();
  } finally {
    cluster.signal(1, 'SIGCONT');
  }
  await whole(cluster);
});

test('a page that is opened without a majority loads once there is one', async () => {
  await openExample('queue');
  const [, follower] = await cluster.roles();
  const frozen = [1, 2, 3].filter((node) => node !== follower);
  frozen.forEach((node) => cluster.signal(node, 'SIGSTOP'));
  let page;
  try {
    await eventually(() => assert.rejects(cluster.ask('GET k', { node: follower })));
    page = await visit(stage.browser, address('queue', follower));
    await page.getByText('CLUSTERDOWN').waitFor();
  } finally {
    frozen.forEach((node) => cluster.signal(node, 'SIGCONT'));
  }
  await page.getByText('Saved', { exact: true }).waitFor();
  await whole(cluster);
});

test('the queue example loads again and saves while its own node hangs', async () => {
  const [page, witness] = await openExample('queue');
  await page.evaluate(() => navigator.serviceWorker.ready);
  await page.waitForFunction(() => Object.values(localStorage).some((it) => / .* /.test(it)));
  cluster.signal(1, 'SIGSTOP');
  try {
    await page.reload();
    await page.getByLabel('Your name').fill('without n1');
    await page.keyboard.press('Enter');
    await witness.getByText('without n1').waitFor();
  } finally {
    cluster.signal(1, 'SIGCONT');
  }
  await whole(cluster);
});
