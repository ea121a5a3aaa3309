// Logins, rights, and pages of other origins.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { once } from 'node:events';
import { createServer, get, request } from 'node:http';
import { Cluster, buttons, confirm, launch, logIn, open, press, sees, visit } from './harness.js';
import { adminPath } from './harness.js';

let cluster, browser;

before(async () => ([cluster, browser] = await Promise.all([Cluster.start(), launch()])));
after(() => Promise.all([browser.close(), cluster.stop()]));

async function serve(t, handler) {
  const server = createServer(handler).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

test('another origin can neither act nor frame it, and a wrong Host gets 421', async (t) => {
  const gateway = cluster.gateway(1);
  const origin = await serve(t, (_, response) =>
    response.setHeader('Content-Type', 'text/html').end(`<iframe src="${gateway}/ui/"></iframe>`),
  );
  const page = await browser.newPage();
  await page.goto(origin);
  assert.equal(await page.frames()[1].locator('nav').count(), 0);
  assert.ok(!page.frames()[1].url().startsWith(gateway));
  const options = { method: 'POST', mode: 'no-cors', body: '["SET", "planted", "1"]' };
  await page.evaluate(
    ([url, options]) => fetch(url, options).then(Boolean, Boolean),
    [`${gateway}/v1/command`, options],
  );
  assert.equal(await cluster.ask('EXISTS planted'), 0);
  const [response] = await once(
    get(`${gateway}/ui/`, { headers: { Host: 'other.test' } }),
    'response',
  );
  assert.equal(response.resume().statusCode, 421);
  const { headers } = await fetch(`${gateway}/ui/`);
  assert.match(
    headers.get('Content-Security-Policy'),
    /^default-src 'none';.*frame-ancestors 'none'/,
  );
  assert.deepEqual(
    [headers.get('Cache-Control'), headers.get('X-Content-Type-Options')],
    ['no-store', 'nosniff'],
  );
  await page.close();
});

test('it works under the prefix of a proxy', async (t) => {
  const origin = await serve(t, (incoming, response) => {
    const { method, headers, url } = incoming;
    if (!url.startsWith('/warlock/')) return response.writeHead(404).end();
    const passed = request(cluster.gateway(1) + url.slice('/warlock'.length), { method, headers });
    passed.on('response', (it) => it.pipe(response.writeHead(it.statusCode, it.headers)));
    incoming.pipe(passed.on('error', () => response.destroy()));
  });
  const page = await open(browser, `${origin}/warlock`, 'cluster');
  await page.goto(`${origin}/warlock/ui`);
  await sees(page, 'survives 1 failure');
  assert.deepEqual(page.faults, []);
  await page.context().close();
});

test('the status page links to the console, and shows no key or lock', async () => {
  await cluster.send([
    ['SET', 'b:secret', 1],
    ['LOCK.ACQUIRE', 'b:secret', 'secret', 'PX', 600_000],
  ]);
  const page = await browser.newPage();
  await page.goto(`http://127.0.0.1:${cluster.base + 200}/`);
  assert.doesNotMatch(await page.content(), /secret/);
  await page.getByRole('link', { name: 'Open the console' }).click();
  await page.getByRole('navigation').waitFor();
  await page.close();
});

test('a user with patterns sees nothing else, and a revocation ends its stream', async () => {
  await cluster.ask('ACL SETUSER root on >root-password ~* &* +@all');
  await cluster.ask('ACL SETUSER app on >app-password ~a:* +@read +@lock -@admin +warlock|watch');
  const session = await cluster.ask('SESSION.OPEN 600000 NAME secret');
  await cluster.ask(`LOCK.ACQUIRE a:lock me SESSION ${session} ALSO b:secret2`);
  await cluster.ask('SET a:key mine');
  cluster.login = 'root:root-password';
  await cluster.ask('ACL SETUSER default off');
  const page = await open(browser, cluster.gateway(2), 'locks');
  const replies = [];
  page.on(
    'response',
    (it) => it.url().includes('/v1/') && it.text().then((text) => replies.push(text), Boolean),
  );
  await logIn(page, 'app', 'wrong');
  await sees(page, 'The user or the password is wrong');
  await logIn(page, 'app', 'app-password');
  await sees(page, 'a:lock');
  const views = [
    ['locks/a:lock', 'Held for'],
    ['locks/b:other', 'Permission denied'],
    ['sessions', 'No session to show'],
    ['keys?prefix=a:', 'a:key'],
    ['keys', 'complete: 1 key'],
    ['keys/a:key', 'mine'],
    ['cluster', 'Permission denied'],
    ['speed', 'Permission denied'],
    ['access', 'Permission denied'],
    ['live', /^Watching$/],
  ];
  for (const [view, text] of views) {
    await visit(page, view);
    await sees(page, text);
  }
  await cluster.send([
    ['SET', 'b:secret3', 1],
    ['SET', 'a:seen', 1],
  ]);
  await sees(page, 'a:seen');
  assert.doesNotMatch(replies.join() + (await page.content()), /secret/);
  await cluster.ask('ACL SETUSER app -warlock|watch');
  await Promise.all([sees(page, 'Changes may be missing'), sees(page, 'Permission denied')]);
  await cluster.ask('ACL SETUSER app off');
  await press(page, 'Try again');
  await logIn(page, 'root', 'root-password');
  await sees(page, /^Watching$/);
  assert.deepEqual(page.faults, []);
  await page.context().close();
});

test('an operator forces a lock, and cannot close the session of another', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'warlock-oncall-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const words = ['user', 'add', 'oncall', '--operator', '--out', join(folder, 'credentials')];
  const env = { ...process.env, WARLOCK_PASSWORD: 'root-password' };
  execFileSync(adminPath(), ['--addr', `redis://root@127.0.0.1:${cluster.base}`, ...words], {
    env,
  });
  await cluster.ask('ACL SETUSER oncall >PASSWORD +session.close');
  for (const owner of ['one', 'two'])
    await cluster.ask(`LOCK.ACQUIRE both ${owner} PX 600000 SHARED`);
  const page = await open(browser, cluster.gateway(2), 'locks/both');
  await logIn(page, 'oncall', 'PASSWORD');
  await press(page, 'Force release: two');
  await sees(page, '1 other holder');
  await page.getByLabel('Reason').fill('it hangs');
  await confirm(page, 'Force release');
  await sees(page, 'two no longer holds both');
  await sees(page, 'by oncall: it hangs');
  const actions = ['SNAPSHOT', 'TRANSFER', 'REMOVE'].map((it) => `WARLOCK","${it}`);
  assert.deepEqual(await buttons(page, 'cluster', ...actions), []);
  await cluster.ask('ACL SETUSER default on >password');
  const id = await cluster.ask('SESSION.OPEN 600000', { login: 'default:password' });
  await visit(page, `sessions/${id}`);
  await press(page, `Close session ${id}`);
  await confirm(page, 'Close the session');
  await sees(page, 'force them instead');
  await page.context().close();
});

test('a user who has logged in sees the cluster without a master', async () => {
  const [master, node, other] = await cluster.roles();
  const page = await open(browser, cluster.gateway(node), 'cluster');
  await logIn(page, 'root', 'root-password');
  await sees(page, `n${master} is the master`);
  [master, other].forEach((it) => cluster.signal(it, 'SIGKILL'));
  await sees(page, '2 of 3 voters are needed');
  await press(page, 'Log out');
  await sees(page, 'The logout has failed');
  await logIn(page, 'root', 'root-password');
  await sees(page, '2 of 3 voters are needed');
});
