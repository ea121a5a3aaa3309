// The queue example on several machines. See docs/internals/local-apps.md.
// The times that they name are measured by bench.js.

import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { launch, visit } from './browser.js';
import { eventually, Network, size } from './harness.js';

const QUEUE = fileURLToPath(new URL('../examples/queue/dist', import.meta.url));
const CHAT = fileURLToPath(new URL('../examples/chat/dist', import.meta.url));
const PARTIAL_ANSWER = fileURLToPath(new URL('partial-answer.js', import.meta.url));

let network, servers, browser, pages, names;

async function furnish(serverCount, pageCount) {
  [network, names] = [new Network(launch), []];
  servers = await network.serve(QUEUE, serverCount);
  browser = await network.device();
  pages = [];
  while (pages.length < pageCount) await newPage();
}

async function newPage(device = browser) {
  pages.push(await visit(device, 'http://queue.local'));
  await pages.at(-1).getByText('Saved', { exact: true }).waitFor();
  return pages.at(-1);
}

/** Submits the form of a page, whether or not the page is connected. */
async function enqueue(page) {
  const name = `person ${names.length}`;
  names.push(name);
  await page.getByLabel('Your name').fill(name);
  await page.keyboard.press('Enter');
}

const allShowEachOnce = () =>
  eventually(async () => {
    for (const page of pages) {
      assert.deepEqual(
        (await page.locator('#waiting bdi').allTextContents()).sort(),
        names.toSorted(),
      );
      assert.deepEqual(page.faults, []);
    }
  });

/** Some calls are on their way when the machines die, and the others come right after. */
async function enqueueThroughCrashOf(...victims) {
  const calls = pages.map(enqueue);
  await Promise.race(calls);
  victims.forEach((victim) => victim.crash());
  await Promise.all(calls);
  await allShowEachOnce();
}

describe('three machines', () => {
  before(() => furnish(3, 0));
  after(() => network.close());

  test('Z1: a browser on another machine opens queue.local', async () => {
    assert.match(servers[0].output, /^queue is served at http:\/\/queue.local$/m);
    assert.equal(await (await newPage()).title(), 'Office hours');
    const status = (url) => browser.machine.run('curl', '-so/dev/null', '-w%{http_code}', url);
    assert.equal(await status('http://queue.local/ui/'), '404');
    assert.match(await status(`http://${servers[0].address}/v1/keys`), /^40[13]$/);
  });

  test('discovery alone admits no machine', async () => {
    const other = await network.machine();
    const namesake = other.startApp(QUEUE);
    await eventually(() => assert.equal(namesake.exitCode, 1));
    assert.match(namesake.output, /serves queue.local already/);
  });

  test('a machine that joins with a wrong name is told the right one', async () => {
    const other = await network.machine();
    const words = servers[1].words.map((word) => (word === 'queue' ? 'qeue' : word));
    const joiner = other.startApp(...words);
    await eventually(() => assert.equal(joiner.exitCode, 2, joiner.output));
    assert.match(joiner.output, /pass --name queue/);
  });

  test('Z2: all clients are served after a crash, and every entry is there once', async () => {
    while (pages.length < size(3, 8)) await newPage();
    await enqueueThroughCrashOf(servers[0]);
  });

  test('Z3: a new device opens the name after the crash, and so does a reloaded page', async () => {
    await enqueue(await newPage(await network.device()));
    await allShowEachOnce();
    // The browser keeps the dead address for a minute. A reload resolves without a response if the
    // error page of the previous attempt appears meanwhile.
    const reload = async () => assert.ok(await pages[0].reload({ timeout: 5000 }));
    if (size(false, true)) await eventually(reload, 120_000);
    await allShowEachOnce();
  });

  test('Z4: the first machine returns, and becomes master again', async () => {
    await servers[0].serve();
    await eventually(async () => assert.ok(await servers[0].isMaster()));
    await enqueue(await newPage());
    await allShowEachOnce();
  });
});

describe('machines that move and walk out', () => {
  before(() => furnish(4, 0));
  after(() => network.close());

  const haveMembers = (members) =>
    eventually(async () => {
      const expected = members.map(({ address }) => address).sort();
      for (const member of members) assert.deepEqual(await member.members(), expected);
    });

  const openByAddress = async (server) => {
    pages.push(await visit(browser, [...server.output.matchAll(/open: (\S+)/g)].at(-1)[1]));
    await pages.at(-1).getByText('Saved', { exact: true }).waitFor();
    return pages.at(-1);
  };

  test('the port of the app has the rights of its name', async () => {
    const url = `http://${servers[0].address}:7901`;
    const status = (path) =>
      browser.machine.run('curl', '-so/dev/null', '-w%{http_code}', url + path);
    const paths = ['/', '/ui/', '/v1/keys/secret', '/v1/keys/app:queue:none'];
    assert.deepEqual(await Promise.all(paths.map(status)), ['200', '404', '403', '404']);
  });

  test('two walk out in turn and return, and a page opened by address goes on', async () => {
    const page = await openByAddress(servers[0]);
    await enqueue(await openByAddress(servers[0]));
    await allShowEachOnce();
    servers[0].unplug();
    await haveMembers(servers.slice(1));
    servers[3].unplug();
    await enqueue(page);
    await allShowEachOnce();
    [servers[0], servers[3]].forEach((server) => server.plug());
    await haveMembers(servers);
    await servers[0].app.said(/joins again[^]*Ctrl-C stops/);
  });

  test('a running master gets a new address', async () => {
    // The machines that have returned come last in the line of succession.
    const master = servers[1];
    await eventually(async () => assert.ok(await master.isMaster()));
    await master.move('198.51.100.99');
    await haveMembers(servers);
    await master.app.said(/open: http:..198.51.100.99:/);
    await enqueue(await openByAddress(master));
    await allShowEachOnce();
  });

  test('all lose power, and return with new addresses, two of them swapped', async () => {
    await Promise.all(pages.splice(0).map((page) => page.close()));
    servers.forEach((server) => server.crash());
    const addresses = ['198.51.100.50', servers[2].address, servers[1].address, '198.51.100.51'];
    for (const [place, server] of servers.entries()) await server.move(addresses[place]);
    await Promise.all(servers.map((server) => server.serve()));
    await haveMembers(servers);
    await enqueue(await openByAddress(servers[1]));
    await allShowEachOnce();
  });
});

describe('the chat', () => {
  before(() => (network = new Network(launch)));
  after(() => network.close());

  /** Chromium offers no WebRTC candidate without a default route, which DHCP would set. */
  async function routedDevice() {
    const device = await network.device();
    await device.machine.run('ip', 'route', 'add', 'default', 'via', '198.51.100.254');
    return device;
  }

  test('two devices talk at chat.local, where browsers have no crypto.subtle', async () => {
    await network.serve(CHAT, 1, '--gateway.rooms_max', '4');
    const first = await visit(await routedDevice(), 'http://chat.local');
    assert.equal(await first.evaluate(() => crypto.subtle), undefined);
    await first.locator('#open button').click();
    await first.getByText('Tab 1 is master').waitFor();
    const second = await visit(await routedDevice(), first.url());
    await second.locator('#line').fill('hello from afar');
    await second.keyboard.press('Enter');
    await first.getByText('hello from afar').waitFor();
    await second.reload();
    await second.getByText('hello from afar').waitFor();
    assert.deepEqual([...first.faults, ...second.faults], []);
  });
});

describe('one machine', () => {
  before(() => (network = new Network(launch)));
  after(() => network.close());

  test('a restart keeps a later deployment, on the port that was asked for', async () => {
    const [server] = await network.serve(QUEUE, 1, '--port', '8080');
    assert.match(server.output, /served at http:..queue.local:8080$[^]* --port 8080 --join /m);
    const later = join(network.directory, 'later');
    mkdirSync(later);
    writeFileSync(join(later, 'index.html'), 'a later version');
    await server.admin('app', 'deploy', 'queue', later);
    assert.equal(await server.stop(), 0);
    await server.serve();
    const page = await server.run('curl', '-sHHost:queue.local:8080', `${server.address}:8080`);
    assert.equal(page, 'a later version');
  });

  test('a restart works after the cluster has been given a password', async () => {
    const [server] = network.machines;
    const redis = (...words) => server.run('redis-cli', '-e', '-p', '7501', ...words);
    await redis('CONFIG', 'SET', 'requirepass', 'secret');
    assert.equal(await server.stop(), 0);
    assert.match(server.output, /This was the last machine/);
    await server.serve();
    await redis('-a', 'secret', 'CONFIG', 'SET', 'requirepass', '');
  });

  test('a machine joins although the first answer by mDNS has no TXT record', async () => {
    const [[server], joiner] = [network.machines, await network.machine()];
    const log = readFileSync(join(server.home, 'warlock/apps/queue/node.log'), 'utf8');
    const name = /host=(warlock-\w+-n1)/.exec(log)[1];
    server.unplug();
    // The announcements that follow its start must be over.
    await delay(3000);
    const answer = joiner.start(process.execPath, PARTIAL_ANSWER, name, server.address);
    await answer.said(/listening/);
    const joined = joiner.serve(...server.invitation);
    await answer.said(/answered/);
    server.plug();
    await joined;
    assert.equal(await joiner.stop(), 0);
  });

  test('an app that was started elsewhere under the same name is reported', async () => {
    const other = await network.machine();
    other.unplug();
    await other.startApp(QUEUE).said(/Ctrl-C stops/);
    other.plug();
    await network.machines[0].app.said(/198.51.100.3 serves queue.local too/);
  });

  test('a name that another device has is left to it', async () => {
    const [[server], device] = [network.machines, await network.machine()];
    await device.startAvahi('host-name=printer');
    await server.admin('app', 'deploy', 'printer', QUEUE);
    const log = join(server.home, 'warlock/apps/queue/node.log');
    await eventually(() => assert.match(readFileSync(log, 'utf8'), /has the name printer.local/));
  });
});

describe('five machines', () => {
  before(() => furnish(5, size(2, 8)));
  after(() => network.close());

  test('Z5: the master and its successor die together', async () => {
    await enqueueThroughCrashOf(servers[0], servers[1]);
    await Promise.all([servers[0].serve(), servers[1].serve()]);
  });

  test('Z6: the machines stop one after the other, and the last one accepts calls', async () => {
    for (const server of servers.slice(0, 4)) {
      assert.equal(await server.stop(), 0);
      assert.match(server.output, /This machine has left/);
    }
    await pages[0].getByRole('button', { name: 'Leave' }).click();
    names.shift();
    await allShowEachOnce();
  });

  test('a machine that has left joins again with the same command, and has all data', async () => {
    await servers[0].serve();
    assert.equal(await servers[4].stop(), 0);
    await enqueue(pages[0]);
    await allShowEachOnce();
    assert.equal(await servers[0].stop(), 0);
    assert.match(servers[0].output, /This was the last machine/);
    await servers[0].serve();
    await enqueue(await newPage(await network.device()));
    await allShowEachOnce();
  });
});
