// Locks of both kinds, their history and long lists, as users with different rights see them.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import {
  Cluster,
  buttons,
  confirm,
  eventually,
  launch,
  logIn,
  open,
  press,
  sees,
  visit,
} from './harness.js';

let cluster, browser, page;

before(async () => {
  [cluster, browser] = await Promise.all([Cluster.start('--nodes', 1), launch()]);
  page = await open(browser, cluster.gateway(1), 'cluster', { timezoneId: 'Asia/Kolkata' });
  const folder = mkdtempSync(join(tmpdir(), 'warlock-users-'));
  for (const [user, ...kind] of [
    ['web', '--prefix', '/web/', '--etcd'],
    ['plain', '--prefix', '/web/'],
    ['reader', '--prefix', '/web/', '--read-only'],
    ['oncall', '--operator'],
  ]) {
    cluster.admin(1, 'user', 'add', user, ...kind, '--out', join(folder, user));
    await cluster.ask(`ACL SETUSER ${user} >word`);
  }
  rmSync(folder, { recursive: true });
});

after(async () => {
  await Promise.all([browser.close(), cluster.stop()]);
  assert.deepEqual(page.faults, []);
});

/** A page on which this user has logged in. */
async function openAs(t, user) {
  const own = await open(browser, cluster.gateway(1), 'sessions');
  t.after(() => own.context().close());
  await press(own, 'Log in');
  await logIn(own, user, 'word');
  await own.getByRole('button', { name: 'Log out' }).waitFor();
  return own;
}

/** Does what `etcdctl lock` does. */
async function contend(name, lease, user) {
  const options = { login: user && `${user}:word` };
  await cluster.ask(`ETCD.LEASE GRANT ${lease} 900`, options).catch(() => {});
  await cluster.send(
    ['ETCD.TXN', 'PUT', `${name}/${lease.toString(16)}`, '', 'LEASE', lease],
    options,
  );
}

/** Runs Lua code for each `i` from 1 to `total`. */
async function repeat(total, code) {
  for (let first = 1; first <= total; first += 1000) {
    const last = Math.min(total, first + 999);
    await cluster.send(['EVAL', `for i = ARGV[1], ARGV[2] do ${code} end`, 0, first, last]);
  }
}

const hold = (name) =>
  `redis.call('LOCK.RELEASE', ${name}, redis.call('LOCK.ACQUIRE', ${name}, 'o' .. i, 'PX', 9000))`;

const section = (title, on = page) =>
  on.locator('section', { has: on.getByRole('heading', { name: title, exact: true }) });

/** The cells of a column on all pages of a card. */
async function allPages(title, column) {
  const [card, cells] = [section(title), []];
  for (;;) {
    await card.locator('tbody tr, .empty').first().waitFor();
    cells.push(...(await card.locator(`td[data-title="${column}"]`).allInnerTexts()));
    const next = card.getByRole('link', { name: 'Next' });
    if ((await next.count()) === 0) return cells;
    await visit(page, (await next.getAttribute('href')).slice(2));
  }
}

test('an etcd lock is shown to its user, and is never called free', async (t) => {
  for (const lease of [1, 2]) await contend('/web/leader', lease, 'web');
  const web = await openAs(t, 'web');
  await visit(web, 'locks');
  await section('Longest waits', web).getByRole('link', { name: '/web/leader' }).waitFor();
  await visit(web, 'locks/%2Fweb%2Fleader');
  for (const text of ['1 holder', '1 waiter', 'still held']) await sees(web, text);
  const plain = await openAs(t, 'plain');
  await visit(plain, 'locks/%2Fweb%2Fleader');
  await sees(plain, 'not known whether an etcd client holds');
  await section('History', plain).getByText('Not known').waitFor();
  await visit(plain, 'locks');
  await sees(plain, 'Only native locks are listed');
  await visit(plain, 'live?q=/web/');
  await sees(plain, /^Watching$/);
});

test('a lease lists its locks, and closing it is a force with a reason', async () => {
  for (const name of ['/web/first', '/web/second']) await contend(name, 3, 'web');
  await visit(page, 'sessions');
  const row = (lease) => page.locator('tr', { hasText: `etcd lease 000000000000000${lease}` });
  await row(2).getByText('waits for /web/leader').waitFor();
  await row(3).getByText('holds /web/first').waitFor();
  await row(3).getByRole('button', { name: 'Close' }).click();
  await sees(page, 'Force the etcd lock /web/first');
  await page.getByRole('dialog').getByText('holds /web/second').waitFor();
  await page.getByLabel('Reason').fill('its host is gone');
  await confirm(page, 'Force release');
  await visit(page, 'locks/%2Fweb%2Fsecond');
  await sees(page, 'by default: its host is gone');
  await cluster.ask('ETCD.LEASE REVOKE 1');
  await visit(page, 'access');
  await section('Audit trail').getByText('its host is gone').waitFor();
  await section('Audit trail')
    .getByText(/was revoked.*\/web\/leader/)
    .waitFor();
});

test('a stuck etcd lock is found beside 100 others, and all of them are listed', async () => {
  for (let lease = 100; lease < 200; lease += 1) await contend(`/e/${lease}`, lease);
  for (const lease of [201, 202, 203]) await contend('/e/stuck', lease);
  await visit(page, 'locks?q=/e/');
  assert.equal(new Set(await allPages('All locks', 'Lock')).size, 101);
  await section('Longest waits').getByRole('link', { name: '/e/stuck' }).click();
  await page.locator('[data-key=queue]').getByText('lease 00000000000000cb').waitFor();
  await press(page, 'Force release');
  await page.getByLabel('Reason').fill('stuck');
  await confirm(page, 'Force release');
  await page.locator('[data-key=holders]').getByText('lease 00000000000000ca').waitFor();
});

test('old holds are reached by pages and by time', async () => {
  await cluster.ask('LOCK.ACQUIRE busy last-night PX 1');
  const [lost] = await eventually(async () => {
    const { holds } = JSON.parse(await cluster.ask('LOCK.HISTORY busy LOST'));
    return holds[0] ? holds : assert.fail('no loss yet');
  });
  // The field has whole seconds.
  await eventually(() => assert.ok(Date.now() > Date.parse(lost.ended_at) + 1100));
  await repeat(120, hold("'busy'"));
  await visit(page, 'locks/busy');
  const owners = await allPages('History', 'Owner');
  assert.deepEqual([owners.length, new Set(owners).size], [121, 121]);
  assert.match(owners.at(-1), /^last-night/);
  await visit(page, 'locks/busy');
  const local = new Date(lost.granted).toLocaleString('sv-SE', { timeZone: 'Asia/Kolkata' });
  await page.getByLabel('Granted up to').fill(local.replace(' ', 'T').replace(/:00$/, ''));
  await press(page, 'Show');
  await sees(page, 'last-night');
  assert.equal(await section('History').locator('tbody tr').count(), 1);
  const shown = cluster.admin(1, 'history', 'busy', '--until', lost.granted);
  assert.match(shown, /^GRANTED.*\n.*last-night.*\n$/);
  await repeat(45, "redis.call('LOCK.ACQUIRE', 'lost:' .. i, 'me', 'PX', 1)");
  await eventually(async () => {
    await visit(page, 'locks?q=lost:');
    assert.equal(new Set(await allPages('Lost locks', 'Lock')).size, 45);
  });
});

test('a filter means the same on all cards, and leads to the history of its name', async () => {
  await cluster.ask('LOCK.ACQUIRE job:790 me PX 900000');
  await cluster.ask('LOCK.ACQUIRE job:7 earlier PX 1');
  await cluster.ask('LOCK.ACQUIRE nightly-invoices me PX 1');
  for (const filter of ['invoices', 'n*-in?oices']) {
    await visit(page, `locks?q=${encodeURIComponent(filter)}`);
    await section('Lost locks').getByRole('link', { name: 'nightly-invoices' }).waitFor();
    assert.equal(await section('Lost locks').locator('tbody tr').count(), 1);
  }
  await visit(page, 'locks?q=job:7');
  await section('All locks').getByRole('link', { name: 'job:790' }).waitFor();
  await page.getByRole('link', { name: 'history', exact: true }).click();
  await section('History').getByText('earlier', { exact: true }).waitFor();
});

test('a lost lock whose name is not UTF-8 leads to its own history', async () => {
  await cluster.send(['LOCK.ACQUIRE', { base64: btoa('raw\xff') }, 'bytes', 'PX', 1]);
  await cluster.send(['LOCK.ACQUIRE', 'raw\\xff', 'letters', 'PX', 1]);
  await visit(page, 'locks?q=raw');
  await section('Lost locks').getByText('letters').waitFor();
  await page.locator('tr', { hasText: 'bytes' }).getByRole('link').click();
  await section('History').getByText('bytes', { exact: true }).waitFor();
  assert.equal(await section('History').locator('tbody tr').count(), 1);
});

test('the page and the tool show the same length of a hold', async () => {
  await cluster.ask('LOCK.ACQUIRE timed me PX 1190');
  await visit(page, 'locks/timed');
  await section('History').getByText('expired', { exact: true }).waitFor();
  const held = await page.locator('td[data-title=Held]').innerText();
  assert.ok(cluster.admin(1, 'history', 'timed').includes(held.replace('\u00a0', ' ')), held);
});

test('a page offers only the actions that its user may take', async (t) => {
  await cluster.ask('HSET /web/hash field value');
  const session = await cluster.ask('SESSION.OPEN 900000', { login: 'plain:word' });
  await cluster.ask(`LOCK.ACQUIRE /web/own me SESSION ${session}`, { login: 'plain:word' });
  const [oncall, plain, reader] = [
    await openAs(t, 'oncall'),
    await openAs(t, 'plain'),
    await openAs(t, 'reader'),
  ];
  assert.deepEqual(await buttons(oncall, `sessions/${session}`), []);
  await visit(oncall, 'locks/%2Fweb%2Fown');
  await oncall.getByRole('button', { name: 'Force release' }).waitFor();
  assert.deepEqual(await buttons(plain, 'locks/%2Fweb%2Fown', 'LOCK.FORCE'), ['Show']);
  assert.deepEqual(await buttons(reader, 'keys/%2Fweb%2Fhash', 'EVAL'), []);
  await visit(plain, 'keys/%2Fweb%2Fhash');
  await plain.getByRole('button', { name: 'Edit field' }).waitFor();
  await visit(plain, `sessions/${session}`);
  await press(plain, 'Close session');
  await plain.getByLabel('Reason').fill('done');
  await confirm(plain, 'Close the session');
  await visit(plain, 'locks/%2Fweb%2Fown');
  await sees(plain, 'closed in the console: done');
  const denials = await cluster.ask('ACL LOG');
  assert.deepEqual(
    denials.filter((it) => /allowed|force|snapshot/.test(it.object)),
    [],
  );
});

test('the pages of other lists reach all their rows', async () => {
  const session = await cluster.ask('SESSION.OPEN 900000');
  await repeat(60, `redis.call('LOCK.ACQUIRE', 'many:' .. i, 'me', 'SESSION', '${session}')`);
  await visit(page, `sessions/${session}`);
  await page.getByRole('link', { name: 'Next' }).click();
  await sees(page, 'many:60');
  for (let user = 0; user < 110; user += 1) await cluster.ask(`ACL SETUSER u${user}`);
  await visit(page, 'access');
  assert.equal((await allPages('Users', 'User')).length, (await cluster.ask('ACL USERS')).length);
  const acts = JSON.parse(await cluster.ask('WARLOCK AUDIT'));
  assert.equal((await allPages('Audit trail', 'Act')).length, acts.length);
  for (let key = 0; key < 25; key += 1) {
    await assert.rejects(cluster.ask(`GET other:${key}`, { login: 'plain:word' }));
  }
  await visit(page, 'access');
  const denied = await allPages('Denials', 'Object');
  assert.equal(denied.filter((it) => it.startsWith('other:')).length, 25);
  await cluster.ask('CONFIG SET slowlog-log-slower-than 0');
  for (let key = 0; key < 25; key += 1) await cluster.ask(`SET slow:${key} 1`);
  await cluster.ask('CONFIG SET slowlog-log-slower-than -1');
  await visit(page, 'speed');
  const slow = await allPages('Slow commands', 'Command');
  assert.equal(slow.filter((it) => it.includes('slow:')).length, 25);
  const clients = await Promise.all(Array.from({ length: 210 }, () => cluster.connect(1)));
  await page.getByRole('link', { name: 'list them all' }).click();
  await section('Clients').getByRole('link', { name: 'Next' }).click();
  await section('Clients').getByText('From row 201').waitFor();
  clients.forEach((it) => it.destroy());
});

test('when short holds have filled the record, one notice of the gap comes first', async () => {
  await repeat(3000, hold("string.rep('x', 900) .. i"));
  await repeat(3, hold("'busy'"));
  for (const lock of ['busy', 'timed']) {
    await visit(page, `locks/${lock}`);
    const text = await section('History').innerText();
    assert.match(text, /Released holds of up to a second may be missing[^]*Granted\s+Held/i);
    assert.equal(text.match(/may be missing (up to|from)/g).length, 1);
  }
  await visit(page, 'locks/never');
  await section('History').getByText('Not known').waitFor();
  assert.match(cluster.admin(1, 'history', 'timed'), /^gap: holds that were released within/);
});
