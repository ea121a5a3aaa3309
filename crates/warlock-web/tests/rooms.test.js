// Rooms in real browsers. See docs/internals/rooms.md.
/* global room, log, Room */

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { readdirSync, readFileSync } from 'node:fs';
import { Receiver } from 'ws';
import { eventually, openSocket, range, seeded, size } from './harness.js';
import { launchFirefox, logOf, say, Tabs } from './tabs.js';

const CHAT = fileURLToPath(new URL('../examples/chat/dist', import.meta.url));

let tabs;

before(async () => (tabs = await Tabs.start()));
afterEach(async () => assert.deepEqual(await tabs.clear(), []));
after(() => tabs.stop());

async function equalLogs() {
  const [first, ...others] = await Promise.all(tabs.living.map(logOf));
  others.forEach((log) => assert.deepEqual(log, first));
  return first;
}

test('K2: one master, equal members and equal logs after each random step', async () => {
  const draw = seeded(2);
  let [{ master, voters }, lines] = [await tabs.furnish(3), 0];
  for (const step of range(Number(process.env.STEPS ?? size(8, 1000)))) {
    const { living } = tabs;
    const tab = draw(3) === 0 ? master : living[draw(living.length)];
    const type = () => say(tab, `line ${lines++}`);
    const discard = () => tab.browserContext().close();
    const steps = {
      open: () => living.length < 9 && tabs.open(),
      close: () => living.length > 1 && tabs.close(tab).then(discard),
      hide: () => tabs.hide(tab),
      kill: () => voters.length > 2 && tabs.kill(tab).then(discard),
      freeze: () =>
        tabs
          .setState(tab, 'frozen')
          .then(() => delay(draw(2000)))
          .then(() => tabs.setState(tab, 'active')),
      cut: () => Promise.all([type(), tab.evaluate(() => window.cutLinks())]),
      type,
    };
    const names = ['open', ...Object.keys(steps)];
    const name = names[step < names.length ? step : draw(names.length)];
    await steps[name]();
    ({ master, voters } = await tabs.settle().catch((error) => assert.fail(`${name}: ${error}`)));
    assert.deepEqual(
      await equalLogs(),
      range(lines).map((it) => `line ${it}`),
      `step ${step}`,
    );
    if (step % 50 === 49) console.error(`K2: ${step + 1} steps`);
  }
});

test('K6: a hidden tab stays the master', async (t) => {
  await tabs.furnish(3);
  const timeLine = async () => {
    const began = performance.now();
    await room.append('line');
    return performance.now() - began;
  };
  let lines = 0;
  // A host that stands still for one lease causes an election, so the next master is tried. With
  // the slowed timers of a hidden page, every one of them would lose its lease within a second.
  await eventually(async () => {
    const { master } = await tabs.settle();
    await tabs.hide(master);
    const writer = tabs.living.find((tab) => tab !== master);
    const times = [];
    for (const end = Date.now() + size(4000, 600_000); Date.now() < end; await delay(500)) {
      times.push(await writer.evaluate(timeLine));
    }
    lines += times.length;
    t.diagnostic(`the slowest of ${times.length} lines took ${Math.max(...times).toFixed(0)} ms`);
    const hasStayed = (await tabs.settle()).master === master;
    await master.bringToFront();
    assert.ok(hasStayed, 'another tab has become the master');
  });
  assert.equal((await equalLogs()).length, lines);
});

test('K3, K4: lines appear once and in order through kills, and the server sees none', async () => {
  // No further test hides a tab.
  await tabs.relaunch({ hidesTabs: false });
  const captured = [];
  tabs.relay.tap = (near, far) => {
    // What a browser sends over a WebSocket is masked.
    let frames;
    far.on('data', (bytes) => captured.push(bytes));
    near.on('data', (bytes) => {
      captured.push(Buffer.from(bytes));
      frames?.write(Buffer.from(bytes));
      if (!frames && bytes.includes('Upgrade: websocket')) {
        frames = new Receiver({ isServer: true }).on('message', (it) => captured.push(it));
      }
    });
  };
  await tabs.furnish(5, { server: true });
  const all = [...tabs.living];
  const type = (tab, name) =>
    tab.evaluate((name) => {
      window.typed = (async () => {
        const appended = [];
        for (let line = 0; line < 200; line += 1) {
          appended.push(room.append(`private words ${name} ${line}`));
          await new Promise((done) => setTimeout(done, 25));
        }
        await Promise.all(appended);
      })();
    }, name);
  await Promise.all(all.map(type));
  for (const lines of [100, 400]) {
    // A slow tab loses its vote for a while. A kill must leave a majority of the rest.
    // On a busy machine the server may lead. Then any voter is killed.
    const isVictim = ({ members, length }) => {
      const voters = members.filter((it) => it.votes);
      const leads = voters.some((it) => it.isMaster && (it.isSelf || it.isServer));
      return leads && voters.some((it) => it.isSelf) && voters.length > 4 && length > lines;
    };
    const look = (tab) => tab.evaluate(() => ({ ...room.status, length: log.length }));
    const victim = await eventually(async () => {
      const seen = await Promise.all(tabs.living.map(look));
      return tabs.living[seen.findIndex(isVictim)] ?? assert.fail(JSON.stringify(seen));
    });
    await tabs.kill(victim);
  }
  await Promise.all(tabs.living.map((tab) => tab.evaluate(() => window.typed)));
  await tabs.settle(1);
  const lines = await equalLogs();
  for (const [name, tab] of all.entries()) {
    const own = lines.filter((line) => line.startsWith(`private words ${name} `));
    const count = tabs.living.includes(tab) ? 200 : own.length;
    assert.deepEqual(
      own,
      range(count).map((line) => `private words ${name} ${line}`),
    );
  }
  const capture = Buffer.concat(captured);
  assert.ok(capture.includes('"subscribe"') && capture.length > 50 * lines.length);
  const secret = /room=([\w-]+)/.exec(tabs.link)[1];
  for (const it of ['private words', 'candidate:', secret, Buffer.from(secret, 'base64url')]) {
    assert.ok(!capture.includes(it), String(it));
  }
});

test('K5: without the gateway the chat goes on, and a killed tab is removed', async () => {
  const { master } = await tabs.furnish(3);
  tabs.relay.cut();
  await say(tabs.living[1], 'before');
  await tabs.kill(master);
  await say(tabs.living[1], 'after');
  await tabs.settle();
  assert.deepEqual(await equalLogs(), ['before', 'after']);
});

test('K7: Chromium, Firefox and warlockd are members of one room', async (t) => {
  const firefox = await launchFirefox();
  t.after(() => firefox.close());
  const first = await tabs.open({ server: true });
  await say(first, 'from Chromium');
  await say(await tabs.enter(await tabs.load(firefox)), 'from Firefox');
  await tabs.settle(1);
  assert.deepEqual(await equalLogs(), ['from Chromium', 'from Firefox']);
  await tabs.kill(first);
  await say(tabs.living[0], 'with the server');
  await tabs.clear();
  await t.test('K8: half of the tabs close at once in Firefox', () => closeHalves(firefox));
});

/** Rooms of two and of four tabs lose half of them at once, again and again. */
async function closeHalves(browser) {
  const closes = Number(process.env.CLOSES ?? size(2, 25));
  const lines = [];
  for (const count of [2, 4]) {
    for (const round of range(closes)) {
      while (tabs.living.length < count) await tabs.enter(await tabs.load(browser));
      await tabs.settle();
      const leavers = range(count / 2).map((it) => tabs.living[(round + it) % count]);
      await Promise.all(leavers.map((tab) => tabs.close(tab)));
      await tabs.settle();
      lines.push(`${round} of ${count}`);
      await say(tabs.living[0], lines.at(-1));
    }
  }
  await tabs.settle();
  assert.deepEqual(await equalLogs(), lines);
}

test('K8: half of the tabs close at once in Chromium', () => closeHalves(tabs.browser));

test('a server keeps a room that all tabs have left, and returns after a restart', async () => {
  await tabs.furnish(2, { server: true });
  tabs.cluster.signal(1, 'SIGKILL');
  await say(tabs.living[1], 'kept');
  await eventually(async () => {
    const { members } = await tabs.living[0].evaluate(() => room.status);
    assert.ok(members.some(({ id, isServer, votes }) => id > 3 && isServer && votes));
  });
  await tabs.settle(1);
  for (const tab of tabs.living) await tabs.close(tab);
  assert.deepEqual(await logOf(await tabs.open()), ['kept']);
});

test('history is bounded, by forgetting or by snapshots', async () => {
  const fill = () =>
    Promise.all(Array.from({ length: 100 }, () => room.append('x'.repeat(65_536))));
  for (const options of [{}, { snapshots: true }]) {
    await (await tabs.open(options)).evaluate(fill);
    await say(tabs.living[0], 'last');
    const newcomer = await tabs.open(options);
    await tabs.settle();
    const [length, kept, loaded] = await newcomer.evaluate(() => [
      room.length,
      log.length,
      window.loaded,
    ]);
    assert.equal(length, 101);
    assert.ok(options.snapshots ? kept === 101 && loaded > 60 : kept < 40, `${kept} ${loaded}`);
    await tabs.clear();
  }
});

test('entries wait for a listener, and an async load is refused', async () => {
  const tab = await tabs.load();
  const outcome = await tab.evaluate(async (url) => {
    let count = 0;
    const snapshots = { save: () => `${count}`, load: async () => {} };
    const [own, listener] = [await Room.create(url, { snapshots }), () => (count += 1)];
    const remove = own.onEntry(listener);
    const appended = own.append('unheard');
    remove();
    await appended;
    own.onEntry(listener);
    for (let it = 0; it < 40; it += 1) await own.append(new Uint8Array(60_000));
    const other = await Room.join(own.link, { snapshots });
    other.onEntry(() => {});
    return [
      count,
      await new Promise((done) => other.onStatus(({ error }) => error && done(error.message))),
    ];
  }, tabs.relay.url);
  assert.deepEqual(outcome, [41, 'snapshot: Error: load() must not be async']);
});

test('a malformed packet closes its link, and never a tab or the voter', async () => {
  await tabs.furnish(2, { server: true });
  for (const bytes of [[1], [1, 1, 255, 255], [1, 9, 9], [7, 1]]) {
    await tabs.living[1].evaluate((bytes) => {
      for (const { prototype } of [RTCDataChannel, WebSocket]) {
        const { send } = prototype;
        prototype.send = function (data) {
          if (typeof data === 'string') return send.call(this, data);
          prototype.send = send;
          send.call(this, Uint8Array.from(bytes));
        };
      }
    }, bytes);
    await say(tabs.living[1], `${bytes}`);
    await tabs.settle(1);
  }
  assert.equal((await equalLogs()).length, 4);
});

test('mistakes and limits get errors that say what is wrong', async () => {
  const tab = await tabs.open();
  const wrong = tabs.link.replace(/room=.{4}/, 'room=AAAA');
  const join = (link, options) =>
    tab.evaluate((...words) => Room.join(...words).then(() => {}), link, options);
  await assert.rejects(join(wrong, { timeout: 1500 }), /room-empty/);
  await assert.rejects(join(tabs.link.replace(/room=./, 'room='), {}), /no whole link/);
  await assert.rejects(join(tabs.link, { password: 'secret' }), /only to the gateways/);
  await assert.rejects(say(tab, 'x'.repeat(65_537)), /at most 65536 bytes/);
  await assert.rejects(say(tab, {}), /JSON.stringify/);
  const link = async (name) => {
    const socket = await openSocket(tabs.cluster.gateway(1), `/v1/rooms/${name}`);
    socket.send(Buffer.alloc(40));
    return socket.next(() => true).then(() => socket);
  };
  const held = await eventually(() => Promise.all([link('one'), link('two')]));
  await assert.rejects(link('three'), /limit of 2 rooms/);
  held.forEach((socket) => socket.close());
  (await eventually(() => link('three'))).close();
});

function deployChat() {
  tabs.cluster.admin(1, 'app', 'deploy', 'chat', CHAT);
  return tabs.cluster.gateway(1).replace('127.0.0.1', 'chat.localhost');
}

const sees = (tab, text) =>
  tab.waitForFunction((it) => document.body.innerText.includes(it), { polling: 50 }, text);

test('the chat keeps the place of a reader, says what it leaves out, and returns', async () => {
  const reader = await tabs.load(tabs.browser, deployChat());
  await reader.click('button');
  await sees(reader, 'Tab 1 is master');
  const writer = await tabs.load(tabs.browser, await reader.$eval('#link', (it) => it.href));
  await sees(writer, ', voter');
  const write = async (...lines) => {
    await writer.evaluate((lines) => {
      for (const line of lines) {
        document.getElementById('line').value = line;
        document.getElementById('say').requestSubmit();
      }
    }, lines);
    await sees(reader, lines.at(-1));
    await reader.evaluate(() => new Promise(requestAnimationFrame));
  };
  const top = () => reader.$eval('#lines', (it) => it.scrollTop);
  await write(...range(50).map((it) => `early ${it}`));
  assert.ok((await top()) > 100);
  await reader.$eval('#lines', (it) => (it.scrollTop = 100));
  await write('a later line');
  assert.equal(await top(), 100);
  await write(...range(2000).map((it) => `late ${it}`));
  await sees(reader, 'Only the last 2,000 lines are shown.');
  // The events of the back/forward cache, which this browser does not use.
  await reader.evaluate(() => {
    for (const type of ['pagehide', 'pageshow']) {
      dispatchEvent(new PageTransitionEvent(type, { persisted: true }));
    }
  });
  await eventually(async () =>
    assert.match(await reader.$eval('#role', (it) => it.innerText), /^Tab [3-9]/),
  );
});

test('K8: the chat says why it cannot write, and can with a voting server', async () => {
  const address = deployChat();
  for (const hasServer of [false, true]) {
    const first = await tabs.load(tabs.browser, address);
    if (hasServer) await first.click('#server');
    await first.click('button');
    await sees(first, 'Tab 1 is master');
    const second = await tabs.load(tabs.browser, await first.$eval('#link', (it) => it.href));
    await sees(second, ', voter');
    await second.type('#line', '<img src=x onerror=alert(1)>\n');
    await sees(first, '<img src=x');
    await tabs.kill(first);
    await second.type('#line', 'still there?\n');
    await sees(
      second,
      hasServer ? 'still there?' : 'There is no majority: this tab reaches 1 of 2 voters',
    );
  }
});

test('the chat with the module has under 250 kB, compressed', () => {
  // Only a page without TLS loads the fallback.
  const sizes = readdirSync(`${CHAT}/assets`)
    .filter((it) => !it.startsWith('fallback'))
    .map((it) => gzipSync(readFileSync(`${CHAT}/assets/${it}`)).length);
  assert.ok(sizes.reduce((sum, it) => sum + it) < 250_000, `${sizes}`);
});
