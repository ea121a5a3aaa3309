// The pages and their actions, on one healthy cluster.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  Cluster,
  confirm,
  eventually,
  launch,
  logIn,
  open,
  press,
  sees,
  visit,
} from './harness.js';

const VIEWS = ['cluster', 'locks', 'sessions', 'keys', 'live', 'speed', 'access', 'usage'];

let cluster, browser, page;

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start(), launch()]);
  const [, follower] = await cluster.roles();
  page = await open(browser, cluster.gateway(follower), 'cluster');
});

after(async () => {
  await Promise.all([browser.close(), cluster.stop()]);
  assert.deepEqual(page.faults, []);
});

const queue = (name, owner, ...more) =>
  cluster.send(['LOCK.ACQUIRE', name, owner, 'PX', 600_000, 'QUEUE', 0, ...more]);

const column = (title) => page.locator(`td[data-title="${title}"]`).allInnerTexts();

/** The holders and waiters on the page of a lock. Its history has owners too. */
const owners = () =>
  page.locator(':is([data-key=holders], [data-key=queue]) td[data-title=Owner]').allInnerTexts();

test('an empty cluster has a text for each empty page', async () => {
  const texts = [
    'survives 1 failure',
    'No lock to show',
    'No session to show',
    'No keys',
    'No change yet',
    'Write latency',
    'Nothing was denied',
    'Shared limits',
  ];
  for (const [place, view] of VIEWS.entries()) {
    await visit(page, view);
    await sees(page, texts[place]);
    assert.match(await page.locator('.age').innerText(), /^From n\d/);
  }
  await visit(page, 'nowhere');
  await sees(page, 'No such page');
});

test('a holder and its waiters appear in order, and a late force is refused', async () => {
  await visit(page, 'locks/report');
  await sees(page, 'This lock is free');
  const token = await queue('report', 'holder');
  for (const owner of ['zeta', 'alpha', 'mike']) await queue('report', owner);
  await eventually(async () =>
    assert.deepEqual(await owners(), ['holder', 'zeta', 'alpha', 'mike']),
  );
  await press(page, 'Force release');
  await page.getByLabel('Reason').fill('it hangs');
  await cluster.send(['LOCK.RELEASE', 'report', token]);
  await confirm(page, 'Force release');
  await sees(page, 'Refused: it has changed');
  assert.equal((await cluster.ask('LOCK.INFO report')).holders[0].owner, 'zeta');
  await confirm(page, 'Close');
});

test('a deadlock is found from the list, explained and ended with the keyboard', async () => {
  const sessions = await Promise.all([1, 2].map(() => cluster.ask('SESSION.OPEN 600000')));
  for (const [name, who] of [
    ['left', 0],
    ['right', 1],
    ['right', 0],
    ['left', 1],
  ]) {
    await queue(name, `worker-${who}`, 'SESSION', sessions[who]);
  }
  await visit(page, 'cluster');
  await page.keyboard.press('2');
  await sees(page, 'Longest waits');
  await page.keyboard.press('/');
  await page.keyboard.type('lef\n');
  await eventually(async () => assert.deepEqual(await column('Lock'), ['left', 'left']));
  await sees(page, 'possible deadlock');
  const tabTo = async (text) => {
    while (!(await page.evaluate(() => document.activeElement.textContent)).match(text)) {
      await page.keyboard.press('Tab');
    }
    await page.keyboard.press('Enter');
  };
  await tabTo(/^left$/);
  await sees(page, 'Possible deadlock');
  await tabTo(/^Force release$/);
  await sees(page, 'Next in line');
  await page.keyboard.type('deadlock\n');
  await sees(page, 'worker-0 no longer holds left');
  assert.equal((await cluster.ask('LOCK.INFO left')).holders[0].owner, 'worker-1');
  await visit(page, `sessions/${sessions[1]}`);
  await press(page, 'Close session');
  await confirm(page, 'Close the session');
  await sees(page, 'No such session');
});

test('an action whose outcome is unknown says so, and is not repeated', async () => {
  await queue('unknown', 'holder');
  await visit(page, 'locks/unknown');
  let sent = 0;
  await page.route('**/v1/command', (route) => {
    if (!route.request().postData().startsWith('["LOCK.FORCE')) return route.continue();
    sent += 1;
    return route.fulfill({ status: 504, json: { code: 'UNKNOWN', detail: 'no decision in time' } });
  });
  await press(page, 'Force release');
  await page.getByLabel('Reason').fill('why');
  await confirm(page, 'Force release');
  await sees(page, 'Outcome unknown');
  await page.getByLabel('Reason').press('Enter');
  await confirm(page, 'Close');
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  assert.equal(sent, 1);
});

test('markup and escapes of users stay text on every page', async () => {
  const markup = '<img/src=x/onerror=alert(1)>';
  const hostile = `${markup}\x1b[2J\u202e"'&amp;`;
  const escaped = `${markup}\\x1b[2J\\u202e"'&amp;`;
  await visit(page, 'live');
  await sees(page, /^Watching$/);
  const session = await cluster.send(['SESSION.OPEN', 600_000, 'NAME', hostile]);
  await queue(hostile, markup, 'SESSION', session);
  await cluster.send(['HSET', hostile, hostile, hostile]);
  await cluster.send(['ACL', 'SETUSER', `u${markup}`, `~${markup}`]);
  const client = await cluster.connect(Number((await page.locator('.age').innerText())[6]));
  client.write(`CLIENT SETNAME ${markup}\r\n`);
  const url = encodeURIComponent(hostile).replaceAll("'", '%27');
  const views = [
    ['live', escaped],
    ['locks', escaped],
    [`locks/${url}`, markup],
    ['sessions', escaped],
    ['keys?prefix=%3Cimg/src=x/', escaped],
    [`keys/${url}`, escaped],
    ['speed', markup],
    ['access', markup],
  ];
  for (const [view, text] of views) {
    await visit(page, view);
    await sees(page, text);
    assert.equal(await page.locator('main img').count(), 0, view);
    assert.doesNotMatch(await page.locator('body').innerText(), /[\u202e]|\p{Cc}\[2J/u, view);
  }
  client.destroy();
  const refusal = page.evaluate(() => (document.createElement('p').innerHTML = '<b>'));
  await assert.rejects(refusal, /TrustedHTML/);
  await eventually(() => assert.equal(page.faults.length, 1));
  page.faults.pop();
});

test('a user with a prefix is that of warlock-admin user add, and sees Live', async () => {
  await visit(page, 'access');
  await press(page, 'Add a user');
  await page.getByLabel('Name').fill('by-form');
  await page.getByLabel('Rules').fill('>word');
  await page.getByLabel('Key prefix').fill('a[1]:*');
  await confirm(page, 'Apply');
  await sees(page, 'no * at its end');
  await page.getByLabel('Key prefix').fill('a[1]:');
  await confirm(page, 'Apply');
  await sees(page, 'The user by-form is saved');
  const folder = mkdtempSync(join(tmpdir(), 'warlock-user-'));
  cluster.admin(1, 'user', 'add', 'by-tool', '--prefix', 'a[1]:', '--out', join(folder, 'login'));
  rmSync(folder, { recursive: true });
  const users = cluster.admin(1, 'exec', 'ACL', 'LIST').split('\n');
  // The order of the rules for keys and channels has no effect.
  const [byForm, byTool] = ['by-form', 'by-tool'].map((name) => {
    const parts = users
      .find((it) => it.includes(name))
      .replace(/.*#\w+|\)/g, '')
      .split(' (');
    return parts.map((it) => [it.match(/[~&]\S+/g).sort(), it.replace(/[~&]\S+ /g, '')]);
  });
  assert.deepEqual(byForm, byTool);
  const own = await open(browser, cluster.gateway(1), '');
  await press(own, 'Log in');
  await logIn(own, 'by-form', 'word');
  await own.getByRole('heading', { name: 'Keys' }).first().waitFor();
  await visit(own, 'live?q=a[1]:');
  await sees(own, /^Watching$/);
  await cluster.ask('MSET xa[1]:other 1 a[1]:own 1');
  await sees(own, 'a[1]:own');
  assert.doesNotMatch(await own.content(), /:other/);
  await own.context().close();
  await cluster.ask('DEL xa[1]:other a[1]:own');
  await cluster.ask('ACL DELUSER by-form by-tool');
});

test('the rules of a user are edited and tried', async () => {
  await visit(page, 'access');
  await press(page, 'Add a user');
  await page.getByLabel('Name').fill('shop');
  await page.getByLabel('Rules').fill('on >secret ~shop:* +gett');
  await confirm(page, 'Apply');
  await sees(page, 'Nothing was done');
  await page.getByLabel('Rules').fill('on >secret ~shop:* +get');
  await confirm(page, 'Apply');
  await press(page, 'Dry run: shop');
  for (const [line, verdict] of [
    ['GET shop:1', 'Allowed'],
    ['GET other', 'Denied'],
  ]) {
    await page.getByLabel('Command').clear();
    await page.getByLabel('Command').pressSequentially(line);
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').getByText(verdict, { exact: true }).waitFor();
  }
  await page.keyboard.press('Escape');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await page.getByRole('cell', { name: /ACL SETUSER shop/ }).waitFor();
  assert.doesNotMatch(await page.locator('main').innerText(), /secret|[0-9a-f]{64}/);
});

test('usage has the connections of a user on all nodes, and its name as text', async (t) => {
  await cluster.ask('ACL SETUSER a<b>team on >secret +@all');
  for (const node of [1, 2, 3]) {
    const client = await cluster.connect(node);
    t.after(() => client.destroy());
    client.write('AUTH a<b>team secret\r\n');
  }
  await visit(page, 'usage');
  const row = page.getByRole('row').filter({ hasText: /^a<b>team/ });
  await row.getByRole('cell', { name: '3', exact: true }).waitFor();
  await cluster.ask('ACL SETUSER a<b>team ~*');
  const token = await cluster.ask('LOCK.ACQUIRE used holder PX 600000');
  await cluster.ask('LOCK.ACQUIRE used me PX 1 QUEUE 600000', { login: 'a<b>team:secret' });
  await row.locator('[data-title="Waits"]').getByText('1').waitFor();
  assert.equal(await row.locator('[data-title="Locks"]').innerText(), '0');
  await cluster.ask(`LOCK.RELEASE used ${token}`);
});

test('a client is killed', async () => {
  const client = await cluster.connect(Number((await page.locator('.age').innerText())[6]));
  const closed = new Promise((resolve) => client.on('close', resolve));
  client.write('CLIENT SETNAME victim\r\n');
  await visit(page, 'speed?client=victim');
  await press(page, 'Kill client');
  await confirm(page, 'Kill');
  await closed;
});

test('every page passes the accessibility checks, light and dark, and fits a phone', async () => {
  const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
  for (const [colorScheme, width] of [
    ['light', 1280],
    ['dark', 360],
  ]) {
    const other = await open(browser, cluster.gateway(1), '', {
      colorScheme,
      viewport: { width, height: 800 },
    });
    await other.evaluate(axe);
    for (const view of [...VIEWS, 'locks/report']) {
      await visit(other, view);
      const { violations } = await other.evaluate(() =>
        globalThis.axe.run({ preload: false, runOnly: ['wcag2a', 'wcag2aa'] }),
      );
      assert.deepEqual(
        violations.map((it) => `${it.id}: ${it.nodes[0].html}`),
        [],
        view,
      );
      assert.ok(
        await other.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
        view,
      );
    }
    await other.context().close();
  }
});

test('the keys and leases of the etcd API are counted, and a lease is a session', async () => {
  await cluster.send(['ETCD.LEASE', 'GRANT', 255, 600]);
  await cluster.send(['ETCD.TXN', 'PUT', '/a', 'v', 'LEASE', 255]);
  await visit(page, 'cluster');
  for (const text of ['Keys of etcd1', 'Leases1', 'Watches0'])
    await page.locator('.tiles div', { hasText: text }).waitFor();
  await visit(page, 'sessions');
  await sees(page, 'etcd lease 00000000000000ff');
});

test('a lock of the etcd API is shown with its lease and its queue, and forced', async () => {
  for (const lease of [171, 170]) {
    await cluster.send(['ETCD.LEASE', 'GRANT', lease, 600]);
    await cluster.send(['ETCD.TXN', 'PUT', `/<b>job/${lease.toString(16)}`, '', 'LEASE', lease]);
  }
  await visit(page, 'locks');
  await page.locator('tr', { hasText: /<b>job.*00000000000000ab.*1 waiter/ }).waitFor();
  await queue('/<b>job', 'namesake');
  const waits = page.locator('section', { hasText: 'Longest waits' });
  await waits.getByRole('link', { name: '/<b>job' }).click();
  await sees(page, 'A native lock has the same name');
  const leases = ['lease 00000000000000ab default', 'lease 00000000000000aa default'];
  await eventually(async () => assert.deepEqual(await owners(), leases));
  for (const reason of ['it hangs', 'its lease is closed']) {
    const [{ session }] = (await cluster.ask('LOCK.QUEUE /<b>job ETCD')).holders;
    if (reason !== 'it hangs') await visit(page, `sessions/${session}`);
    await press(page, reason === 'it hangs' ? 'Force release' : 'Close session');
    await sees(page, 'Force the etcd lock /<b>job');
    await page.getByLabel('Reason').fill(reason);
    await confirm(page, 'Force release');
    await sees(page, `${leases.shift()} no longer holds`);
    assert.match(JSON.stringify(await cluster.ask('WARLOCK AUDIT')), new RegExp(reason));
  }
  assert.equal((await cluster.ask('LOCK.INFO /<b>job')).holders[0].owner, 'namesake');
});

test('a free lock has its history as a timeline, and its loss is listed', async () => {
  const token = await cluster.send(['LOCK.ACQUIRE', '<i>night', 'first', 'PX', 600000]);
  await cluster.send(['LOCK.RELEASE', '<i>night', token]);
  await cluster.send(['LOCK.ACQUIRE', '<i>night', '<b>second', 'PX', 1]);
  await visit(page, 'locks');
  const lost = page.locator('section', { hasText: 'Lost locks' });
  await lost.getByRole('link', { name: '<i>night' }).click();
  await page.locator('.holds rect.bad').waitFor();
  await page.locator('.holds rect.good').waitFor();
  await page.locator('tr', { hasText: /<b>second.*expired/ }).waitFor();
  await page.locator('tr', { hasText: /first.*released/ }).waitFor();
});
