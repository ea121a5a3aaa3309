// The status of shared objects, Yjs documents and apps, as the examples show it. The cluster has
// one node, because no test here needs a failover.
/* global app, doc, note, set, source */

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import * as Y from 'yjs';
import { launch, serveSite, visit } from './browser.js';
import { appUrl, deployApp } from './examples.js';
import { chromiumOptions, Cluster, eventually, PATIENCE_MS, range, Relay } from './harness.js';
import { load } from './yjs-wire.js';

const [ITEMS, GUESTS, NOTE] = ['items', 'guests', 'note'].map((it) => `app:shopping:${it}`);
const FULL = /^The quota [^.]* is full[^.]*\.( Delete keys[^.]*\.)?$/;
const CALLS = 'app:queue:queue:calls';

let site, cluster, browser;

before(async () => {
  const { args, ...options } = chromiumOptions();
  site = await serveSite();
  [cluster, browser] = await Promise.all([
    Cluster.start('--nodes', 1, '--gateway.origins', site.origin),
    launch({ ...options, args: [...args, '--host-resolver-rules=MAP shopping.local 127.0.0.1'] }),
  ]);
  for (const name of ['shopping', 'queue']) await deployApp(cluster, name);
});
afterEach(async () => {
  const faults = browser.contexts().flatMap((it) => it.pages().flatMap((it) => it.faults ?? []));
  await Promise.all(browser.contexts().map((context) => context.close()));
  await cluster.send(['DEL', ITEMS, GUESTS, NOTE, CALLS]);
  assert.deepEqual(faults, []);
});
after(async () => {
  await Promise.all([browser.close(), cluster.stop()]);
  site.close();
});

/** Waits until a page shows this summary, and a reason that matches. */
const shows = (page, summary, reason = /^$/) =>
  eventually(async () => {
    assert.equal(await page.textContent('#status'), summary);
    assert.match(await page.textContent('#reason'), reason);
  });

async function open(name) {
  const page = await visit(browser, appUrl(cluster.gateway(1), name));
  await shows(page, 'Saved');
  return page;
}

/** Opens an example through a relay. The page finds no other way, so a cut is an outage. */
async function openBehindRelay(name, domain) {
  const relay = await Relay.start(cluster.gateway(1));
  const page = await visit(browser, 'about:blank');
  await page.context().route('**/v1/nodes', async (route) => {
    if (relay.isCut) return route.abort();
    return route.fulfill({ json: { gateways: [], prefix: `app:${name}:`, feature_version: 7 } });
  });
  await page.goto(appUrl(relay.url, name, domain));
  await shows(page, 'Saved');
  return Object.assign(page, {
    relay,
    goOffline: () => (relay.cut(), shows(page, 'Offline', /^No node answers\.$/)),
    comeBack: () => (relay.isCut = false),
  });
}

async function enter(page, label, text) {
  await page.getByLabel(label, { exact: true }).fill(text);
  await page.keyboard.press('Enter');
}

/** Clicks once. The examples ignore a click right after another, so this one is dated later. */
const tap = (page, selector, type = 'click') =>
  page.locator(selector).evaluate((target, type) => {
    const event = new Event(type, { cancelable: true });
    window.tappedAt = Math.max(window.tappedAt ?? 0, event.timeStamp) + 1000;
    target.dispatchEvent(Object.defineProperty(event, 'timeStamp', { value: window.tappedAt }));
  }, type);

async function join(page, name) {
  await page.getByLabel('Your name').fill(name);
  await tap(page, '#join', 'submit');
}

const hasItems = (page, items) =>
  eventually(async () => assert.deepEqual(await page.locator('li span').allTextContents(), items));

const hasNote = (page, text) =>
  eventually(async () => assert.equal(await page.getByLabel('Note').inputValue(), text));

const serves = (page, name) => page.locator('#current').getByText(name).waitFor();

async function storedNote(name = NOTE) {
  const stored = new Y.Doc();
  Y.applyUpdate(stored, await load(cluster.gateway(1), name));
  return stored.getText('note').toString();
}

test('a note whose key gets another type says so, and is followed after the repair', async () => {
  const page = await open('shopping');
  await page.getByLabel('Note').fill('first');
  await eventually(async () => assert.equal(await storedNote(), 'first'));
  await cluster.ask(`SET ${NOTE} oops`);
  await shows(page, 'Refused', /^Cannot use app:shopping:note: its key holds another type\.$/);
  await page.getByLabel('Note').fill('first, second');
  await shows(page, 'Refused, 1 unsaved', /app:shopping:note/);
  await cluster.ask(`DEL ${NOTE}`);
  await shows(page, 'Saved');
  assert.equal(await storedNote(), 'first, second');
  const other = await open('shopping');
  await other.getByLabel('Note').fill('third');
  await hasNote(page, 'third');
});

test('a queue whose key gets another type says so, and recovers after the repair', async () => {
  const page = await open('queue');
  await join(page, 'Ana');
  await page.getByText('You are number 1.').waitFor();
  await cluster.ask(`RENAME ${CALLS} aside`);
  await page.getByText('Nobody is waiting.').waitFor();
  await cluster.ask(`SET ${CALLS} oops`);
  await shows(page, 'Refused', /^Cannot use queue: its key holds another type\.$/);
  await join(page, 'Ben');
  await shows(page, 'Refused, 1 dropped', /another type/);
  assert.equal(await page.textContent('#changes'), 'Not saved in queue (WRONGTYPE): call "join"');
  await cluster.ask(`RENAME aside ${CALLS}`);
  await shows(page, '1 dropped');
  await page.getByText('You are number 1.').waitFor();
  await tap(page, '#next');
  await serves(page, 'Ana');
  await page.getByRole('button', { name: 'Dismiss' }).click();
  await shows(page, 'Saved');
});

test('a note and a queue notice that an older copy has replaced their keys', async () => {
  const [shopping, queue] = [await open('shopping'), await open('queue')];
  const writeNote = async (text) => {
    await shopping.getByLabel('Note').fill(text);
    await eventually(async () => assert.equal(await storedNote(), text));
  };
  await writeNote('first');
  for (const key of [NOTE, CALLS]) await cluster.ask(`COPY ${key} older:${key}`);
  await writeNote('first, second');
  await join(queue, 'Ana');
  await queue.getByText('You are number 1.').waitFor();
  for (const key of [NOTE, CALLS]) await cluster.ask(`RENAME older:${key} ${key}`);
  await queue.getByText('Nobody is waiting.').waitFor();
  await eventually(async () => assert.equal(await storedNote(), 'first, second'));
});

test('a page that loads with a broken counter uses its other objects, and recovers', async () => {
  await cluster.ask(`SET ${GUESTS} abc`);
  const page = await visit(browser, appUrl(cluster.gateway(1), 'shopping'));
  await enter(page, 'Item', 'milk');
  await page.getByLabel('Note').fill('works');
  await shows(page, 'Refused', /^Cannot use app:shopping:guests: [^.]*\.$/);
  assert.deepEqual(
    [await cluster.ask(`SMEMBERS ${ITEMS}`), await storedNote()],
    [['milk'], 'works'],
  );
  await cluster.ask(`SET ${GUESTS} 4`);
  await shows(page, 'Saved');
  await page.getByRole('button', { name: 'One guest more' }).click();
  await eventually(async () => assert.equal(await cluster.ask(`GET ${GUESTS}`), '5'));
});

test('a full quota is the reason, and the changes are saved once there is room', async () => {
  const [shopping, queue] = [await open('shopping'), await open('queue')];
  const setQuotas = (memory) => {
    for (const prefix of ['app:shopping:', 'app:queue:'])
      cluster.admin(1, 'quota', 'set', prefix, memory);
  };
  for (const name of ['shopping', 'queue']) await cluster.ask(`SETRANGE app:${name}:big 2000000 x`);
  setQuotas('1mb');
  try {
    await shopping.getByLabel('Note').fill('kept');
    await shows(shopping, 'Refused, 1 unsaved', FULL);
    await enter(shopping, 'Item', 'milk');
    await shopping.getByRole('button', { name: 'One guest more' }).click();
    await join(queue, 'Ana');
    await shows(shopping, 'Refused, 3 unsaved', FULL);
    await shows(queue, 'Refused, 1 unsaved', FULL);
  } finally {
    setQuotas('64mb');
  }
  await Promise.all([shows(shopping, 'Saved'), shows(queue, 'Saved')]);
  const stored = await cluster.send([
    ['SMEMBERS', ITEMS],
    ['GET', GUESTS],
    ['XLEN', CALLS],
  ]);
  assert.deepEqual([...stored, await storedNote()], [['milk'], '1', 2, 'kept']);
});

test('a removed app is the reason, and its pages go on when it is deployed again', async () => {
  const [shopping, queue] = [await open('shopping'), await open('queue')];
  const reason = /^The app at "\w+\.localhost" is offline, or was removed\.$/;
  try {
    for (const name of ['shopping', 'queue']) cluster.admin(1, 'app', 'remove', name);
    await Promise.all([shopping, queue].map((page) => shows(page, 'Refused', reason)));
    await enter(shopping, 'Item', 'milk');
    await shopping.getByLabel('Note').fill('kept');
    await join(queue, 'Ana');
    await shows(shopping, 'Refused, 2 unsaved', reason);
    await shows(queue, 'Refused, 1 unsaved', reason);
  } finally {
    for (const name of ['shopping', 'queue']) await deployApp(cluster, name);
  }
  await Promise.all([shows(shopping, 'Saved'), shows(queue, 'Saved')]);
  assert.deepEqual(
    [await cluster.ask(`SMEMBERS ${ITEMS}`), await storedNote()],
    [['milk'], 'kept'],
  );
  await queue.getByText('You are number 1.').waitFor();
});

for (const [type, value] of [
  ['text', 'oops'],
  ['a counter', '5'],
]) {
  test(`items that were added offline are named if their key now holds ${type}`, async () => {
    const page = await openBehindRelay('shopping');
    await page.goOffline();
    for (const item of ['milk', '<b>eggs']) await enter(page, 'Item', item);
    await cluster.send(['SET', ITEMS, value]);
    page.comeBack();
    await shows(page, 'Refused, 2 dropped', /^Cannot use app:shopping:items/);
    const notice = 'Not saved in app:shopping:items (WRONGTYPE): ';
    assert.equal(await page.textContent('#changes'), `${notice}add "milk", add "<b>eggs"`);
    await cluster.ask(`DEL ${ITEMS}`);
    await shows(page, '2 dropped');
    await enter(page, 'Item', 'milk');
    await shows(page, '1 dropped');
    assert.equal(await page.textContent('#changes'), `${notice}add "<b>eggs"`);
    await page.getByRole('button', { name: 'Dismiss' }).click();
    await shows(page, 'Saved');
    assert.deepEqual(await cluster.ask(`SMEMBERS ${ITEMS}`), ['milk']);
  });
}

test('late taps in the queue act on no later ticket of the same device', async () => {
  const [host, visitor] = [await openBehindRelay('queue'), await open('queue')];
  /** The host taps offline. Meanwhile the visitor is served, joins again, and makes these taps. */
  const tapLate = async (tapsBefore, name, tapsAfter) => {
    await host.goOffline();
    await tap(host, '#next');
    await shows(host, 'Offline, 1 unsaved', /No node/);
    const next = async () => (await tap(visitor, '#next'), shows(visitor, 'Saved'));
    for (let taps = 0; taps < tapsBefore; taps += 1) await next();
    await join(visitor, name);
    await visitor.getByText('You are number 1.').waitFor();
    for (let taps = 0; taps < tapsAfter; taps += 1) await next();
    host.comeBack();
    await shows(host, 'Saved');
  };
  await join(visitor, 'first turn');
  await host.getByText('first turn').waitFor();
  await tapLate(2, 'second turn', 0);
  assert.deepEqual(await host.locator('#waiting bdi').allTextContents(), ['second turn']);
  await tap(host, '#next');
  await Promise.all([serves(host, 'second turn'), serves(visitor, 'second turn')]);
  await tapLate(1, 'third turn', 1);
  assert.equal(await host.textContent('#current bdi'), 'third turn');
});

test('a queue that release 0.6.0 has stored keeps its tickets', async () => {
  const call = (operation, params) =>
    JSON.stringify({ id: operation, time: 0, version: 0, operation, params });
  await cluster.send([
    ['XADD', CALLS, '1-0', 'start', '{"state":{"current":null,"waiting":[]}}'],
    ['XADD', CALLS, '1-1', 'call', call('join', { id: '1,2', name: 'Ana' })],
    ['XADD', CALLS, '1-2', 'call', call('join', { id: '3,4', name: 'Ben' })],
    ['XADD', CALLS, '1-3', 'call', call('next', null)],
  ]);
  const page = await open('queue');
  await page.evaluate(() => localStorage.setItem('device', '3,4'));
  await page.reload();
  await serves(page, 'Ana');
  await page.getByText('You are number 1.').waitFor();
});

test('a broken key hides no count, and the status stays in view', async () => {
  await cluster.send(['SADD', ITEMS, ...range(30).map((it) => `item ${it}`)]);
  const page = await openBehindRelay('shopping');
  await cluster.ask(`SET ${GUESTS} abc`);
  await shows(page, 'Refused', /guests/);
  page.relay.cut();
  await enter(page, 'Item', 'milk');
  await page.getByLabel('Note').fill('at the bottom');
  await shows(page, 'Refused, 2 unsaved', /^No node answers\. Cannot use app:shopping:guests/);
  assert.ok((await page.evaluate(() => scrollY)) > 1000);
  for (const id of ['#status', '#reason']) assert.ok((await page.locator(id).boundingBox()).y > 0);
});

test('an unsaved note is counted and kept through a reload', async () => {
  const page = await openBehindRelay('shopping');
  await page.evaluate(() => navigator.serviceWorker.ready);
  await page.goOffline();
  await page.getByLabel('Note').fill('written offline');
  await shows(page, 'Offline, 1 unsaved', /No node/);
  await page.reload();
  await shows(page, 'Offline, 1 unsaved', /No node/);
  await hasNote(page, 'written offline');
  page.comeBack();
  await shows(page, 'Saved');
  assert.equal(await storedNote(), 'written offline');
});

test('an open tab saves the changes of one that has closed', async () => {
  const page = await openBehindRelay('shopping');
  const closing = await page.context().newPage();
  // Without WebRTC, only the browser's storage can carry the item.
  await closing.addInitScript(() => delete window.RTCPeerConnection);
  await closing.goto(page.url());
  await shows(closing, 'Saved');
  await page.goOffline();
  await enter(closing, 'Item', 'milk');
  await closing.getByLabel('Note').fill('left behind');
  await hasNote(page, 'left behind');
  await closing.close({ runBeforeUnload: true });
  await shows(page, 'Offline, 2 unsaved', /No node/);
  await hasItems(page, ['milk']);
  page.comeBack();
  await shows(page, 'Saved');
  const stored = [await cluster.ask(`SMEMBERS ${ITEMS}`), await storedNote()];
  assert.deepEqual(stored, [['milk'], 'left behind']);
});

test('pages on plain HTTP exchange changes directly while no node answers', async () => {
  const pages = [];
  while (pages.length < 2) pages.push(await openBehindRelay('shopping', 'local'));
  const [first, second] = pages;
  assert.equal(await first.evaluate(() => isSecureContext), false);
  for (const page of pages) await page.getByText('1 other tab').waitFor();
  for (const page of pages) await page.goOffline();
  await enter(first, 'Item', 'milk');
  await hasItems(second, ['milk']);
  await enter(second, 'Item', 'eggs');
  await hasItems(first, ['eggs', 'milk']);
  await first.getByLabel('Note').fill('plain');
  await shows(first, 'Offline, 2 unsaved', /No node/);
  assert.deepEqual(await cluster.ask(`SMEMBERS ${ITEMS}`), []);
  pages.forEach((page) => page.comeBack());
  await Promise.all(pages.map((page) => shows(page, 'Saved')));
  await hasNote(second, 'plain');
  assert.deepEqual((await cluster.ask(`SMEMBERS ${ITEMS}`)).sort(), ['eggs', 'milk']);
});

/** Each object has a user of its own, because a node throttles the failed logins of one name. */
const usersOf = (name) => range(3).map((it) => `${name}${it}`);

const setUsers = (name, rules) =>
  cluster.send(usersOf(name).map((user) => ['ACL', 'SETUSER', user, ...rules.split(' ')]));

/** A page without an example, with a set, a document and an app. */
async function openAs(name, url = cluster.gateway(1)) {
  const page = await visit(browser, site.origin);
  const login = { password: 'secret', timeout: PATIENCE_MS, offlineFirst: true };
  await page.evaluate(
    async ([url, name, login, users]) => {
      const connect = (index) => window.connect(url, { ...login, user: users[index] });
      const definition = { init: { sum: 0 }, operations: { add: (state) => (state.sum += 1) } };
      window.app = window.register(name, definition, {
        urls: url,
        discover: false,
        ...login,
        user: users[2],
      });
      window.set = await (await connect(0)).objects.set(`${name}:set`);
      window.doc = new window.Y.Doc();
      const { openDocument, WebsocketProvider } = window;
      const provider = await openDocument(await connect(1), WebsocketProvider, `${name}:note`, doc);
      window.note = window.documentStatus(provider);
      window.source = window.combineStatus(set, note, app);
    },
    [url, name, login, usersOf(name)],
  );
  const read = () =>
    [set, note, app].map(({ status }) => `${status.summary} ${status.error?.code}`);
  page.has = (...expected) =>
    eventually(async () => assert.deepEqual(await page.evaluate(read), expected));
  return page;
}

const SAVED = 'Saved undefined';

test('all three kinds recover from a refused login, and lose no change to it', async () => {
  const relay = await Relay.start(cluster.gateway(1));
  const page = await openAs('late', relay.url);
  await page.has(...range(3).map(() => 'Refused WRONGPASS'));
  await setUsers('late', 'on >secret ~* &* +@all');
  await page.has(SAVED, SAVED, SAVED);
  relay.cut();
  await page.has(...range(3).map(() => 'Offline unreachable'));
  await page.evaluate(() => {
    set.add('kept');
    doc.getText('note').insert(0, 'kept');
    window.sum = app.call('add');
  });
  await setUsers('late', 'off');
  await cluster.ask('SADD late:set other');
  relay.isCut = false;
  await page.has(...range(3).map(() => 'Refused, 1 unsaved WRONGPASS'));
  await setUsers('late', 'on >secret ~* &* +@all');
  await page.has(SAVED, SAVED, SAVED);
  assert.deepEqual((await cluster.ask('SMEMBERS late:set')).sort(), ['kept', 'other']);
  assert.equal(await storedNote('late:note'), 'kept');
  assert.equal(await page.evaluate(() => window.sum), 1);
});

test('a reader is told why its changes are refused, and may write once allowed', async () => {
  await setUsers('reader', 'on >secret ~* &* +@all');
  const page = await openAs('reader');
  await page.has(SAVED, SAVED, SAVED);
  await setUsers('reader', 'resetkeys %R~*');
  await page.evaluate(() => {
    set.add('milk');
    doc.getText('note').insert(0, 'kept');
    app.call('add').catch(() => {});
  });
  await page.has('1 dropped undefined', 'Refused, 1 unsaved NOPERM', '1 dropped undefined');
  const dropped = () => source.status.dropped.map((it) => [it.object, it.change, it.error.code]);
  assert.deepEqual(await page.evaluate(dropped), [
    ['reader:set', 'add "milk"', 'NOPERM'],
    ['reader', 'call "add"', 'NOPERM'],
  ]);
  await setUsers('reader', '~*');
  await page.evaluate(() => source.clearDropped());
  await page.has(SAVED, SAVED, SAVED);
  assert.equal(await storedNote('reader:note'), 'kept');
});
