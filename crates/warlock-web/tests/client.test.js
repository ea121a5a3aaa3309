// The client in Node: keys, locks, sessions and feeds, through failures. These tests use the
// gateways, and resp.test.js runs them again on the client ports.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'vite';
import { IDLE_MS } from '../dist/client/sessions.js';
import { connect, WarlockError } from 'warlock-web';
import { utf8 } from '../dist/util.js';
import { Cluster, eventually, inTime, killMaster, PATIENCE_MS, range } from './harness.js';
import { Relay, size, urlsOf, whole } from './harness.js';

const FENCED = { code: 'FENCED', outcome: 'not-executed' };

const IS_RESP = new URL(import.meta.url).searchParams.has('resp');
const PACKAGE = import.meta.resolve('warlock-web');

let cluster;
const clients = [];

const urlIn = (it, node) =>
  IS_RESP ? `redis://127.0.0.1:${it.base - 1 + node}` : it.gateway(node);

const urlOf = (node) => urlIn(cluster, node);

async function client(urls = [1, 2, 3].map(urlOf), options = {}) {
  clients.push(await connect(urls, { timeout: PATIENCE_MS, ...options }));
  return clients.at(-1);
}

/** A single try gives up after a second, for which a busy machine may stall. */
async function tryLock(warlock, name, options) {
  const attempt = () => warlock.lock(name, { ...options, wait: 0 });
  const isAnswered = (error) => (error.code === 'lock-held' ? error : Promise.reject(error));
  const result = await eventually(() => attempt().catch(isAnswered));
  return result instanceof WarlockError ? Promise.reject(result) : result;
}

/** A later change of `target` applies to new connections. */
async function relayTo(node, target = new URL(urlOf(node))) {
  const relay = await Relay.start(target);
  if (IS_RESP) relay.url = relay.url.replace('http', 'redis');
  return relay;
}

/** Runs Node, which must end by itself long before an idle session does. Returns its output. */
function runNode(...args) {
  return promisify(execFile)(process.execPath, args, { timeout: IDLE_MS / 2 });
}

before(async () => (cluster = await Cluster.start('--restart')));
afterEach(() => Promise.all(clients.splice(0).map((it) => it.close())).then(() => whole(cluster)));
after(() => cluster.stop());

test('keys hold text, bytes and large integers unchanged', async () => {
  const warlock = await client();
  const [key, bytes] = ['k/\u{fc} ?#%/../x', Uint8Array.of(0, 255, 10)];
  assert.equal(await warlock.get(key), null);
  assert.equal(await warlock.set(key, '<b>\u{1f642}\n'), true);
  assert.equal(await warlock.set(key, 'other', { ifAbsent: true }), false);
  assert.equal(await warlock.set(key, 'other', { ifEquals: 'wrong' }), false);
  assert.equal(await warlock.get(key), '<b>\u{1f642}\n');
  await warlock.set('k/bytes', bytes, { ttl: 600_000 });
  assert.deepEqual(await warlock.getBytes('k/bytes'), bytes);
  await assert.rejects(warlock.get('k/bytes'), /getBytes/);
  assert.equal(await warlock.command('INCRBY', 'large', 2n ** 62n + 1n), 2n ** 62n + 1n);
  const keys = [];
  for await (const name of warlock.keys('k/')) keys.push(name);
  assert.deepEqual(keys.sort(), ['k/bytes', key]);
  const steps = [
    ['HSET', 'h', 'base64', 'x'],
    ['HGETALL', 'h'],
  ];
  const hash = IS_RESP ? { base64: 'x' } : new Map([['base64', 'x']]);
  assert.deepEqual(await warlock.transaction(steps), [1, hash]);
  const failing = warlock.transaction([
    ['INCR', 'h'],
    ['HSET', 'h', 'base64', 'y'],
  ]);
  await assert.rejects(failing, { code: 'WRONGTYPE', outcome: 'executed' });
  assert.equal(await warlock.read('HGET', 'h', 'base64'), 'y');
  const script = warlock.read('EVAL', "return redis.call('GET', 'h')", 0);
  await assert.rejects(script, {
    code: 'WRONGTYPE',
    outcome: IS_RESP ? 'not-executed' : 'executed',
  });
  const refused = warlock.transaction([['INCR', 'refused'], ['SET']]);
  await assert.rejects(refused, { code: 'ERR', outcome: 'not-executed', message: /arguments/ });
  assert.equal(await warlock.get('refused'), null);
  const long = '\u{fc}'.repeat(400_000);
  assert.deepEqual(
    await Promise.all([warlock.set('long', long), warlock.get('long'), warlock.delete('long')]),
    [true, long, true],
  );
  assert.deepEqual([await warlock.delete(key), await warlock.delete(key)], [true, false]);
});

test('mistakes get errors that say what to do', async () => {
  const warlock = await client(
    IS_RESP ? ` ${urlOf(1)}/0` : urlOf(1).replace('http://', ' ') + '/ui/',
  );
  await assert.rejects(warlock.command('NOSUCH'), WarlockError);
  await assert.rejects(warlock.set('key', undefined), /a string, a finite number/);
  await assert.rejects(warlock.lock('job', { ttl: 30 }), /milliseconds/);
  for (const options of [{ nx: true }, 5000, { ifEquals: undefined }, { session: 7 }]) {
    await assert.rejects(warlock.set('key', 'value', options), TypeError);
  }
  await assert.rejects(warlock.command('PING'), /read\(\)/);
  const discarded = warlock.transaction([['discard'], ['INCR', 'after-mistakes']]);
  await assert.rejects(discarded, { code: 'command-refused' });
  const force = () => warlock.command('LOCK.FORCE', 'forced', 'stuck');
  await assert.rejects(warlock.withLock('forced', force), { code: 'lost' });
  await assert.rejects(connect('ftp://127.0.0.1'), /redis:.*http:/);
  await assert.rejects(connect([cluster.gateway(1), 'redis://127.0.0.1:1']), /either/);
  await assert.rejects(connect('redis://127.0.0.1:1/2'), /database 0/);
  const wrongPort = cluster.gateway(1).replace('http', 'redis');
  await assert.rejects(connect(wrongPort, { timeout: 2000 }), { code: 'unreachable' });
  await assert.rejects(connect(`127.0.0.1:${cluster.base}`, { timeout: 300 }), /gateway/);
  await assert.rejects(client(undefined, { user: 'nobody', password: 'x' }), { status: 401 });
  assert.equal(await warlock.command('INCR', 'after-mistakes'), 1);
});

test('a write whose response is lost is executed once', async () => {
  const relay = await relayTo(1);
  const warlock = await client([relay.url, urlOf(2)]);
  assert.equal(await warlock.command('INCR', 'lost'), 1);
  relay.losesResponses = true;
  assert.equal(await warlock.command('INCR', 'lost'), 2);
  assert.equal(await warlock.get('lost'), '2');
});

test('a write that no node answers is reported as unknown', async () => {
  const relay = await relayTo(1);
  const warlock = await client(relay.url, { timeout: 2000, discover: false });
  // On a busy machine, any call may exceed that timeout.
  await eventually(() => warlock.command('SET', 'doubt', 0));
  relay.losesResponses = true;
  await assert.rejects(warlock.command('INCR', 'doubt'), { outcome: 'unknown' });
  relay.losesResponses = false;
  await eventually(() => warlock.command('SET', 'next', 'call'));
  assert.deepEqual(await cluster.ask('MGET doubt next'), ['1', 'call']);
});

test('writes and a feed go on through kills of the master, each once', async () => {
  const warlock = await client();
  await warlock.command('FEED.CREATE', 'counts', 'PREFIX', 'count', 'VALUES');
  const feed = await warlock.follow('counts');
  let isDone = false;
  const count = async () => {
    const results = [];
    while (!isDone) results.push(await warlock.command('INCR', 'count'));
    return results;
  };
  const counters = range(3).map(count);
  for (let kills = size(2, 10); kills > 0; kills -= 1) await killMaster(cluster);
  await whole(cluster);
  isDone = true;
  const results = (await Promise.all(counters)).flat().sort((a, b) => a - b);
  assert.deepEqual(
    results,
    range(results.length).map((it) => it + 1),
  );
  const values = [];
  for await (const { value } of feed) if (values.push(Number(value)) === results.length) break;
  assert.deepEqual(values, results);
});

test('a lock has one holder', async () => {
  const [first, second] = [await client(), await client([3, 2, 1].map(urlOf))];
  const lock = await first.lock('job');
  await assert.rejects(tryLock(second, 'job'), { code: 'lock-held' });
  const holder = new RegExp(`job is held by warlock-web:${process.pid}@\\S+, for \\d+\\.\\d s`);
  // After a stall, the message goes without the holder.
  await eventually(() => assert.rejects(tryLock(second, 'job'), { message: holder }));
  const waiter = second.lock('job');
  assert.equal(await lock.guard('SET', 'result', 'first'), 'OK');
  await lock.release();
  assert.ok((await waiter).token > lock.token);
  await assert.rejects(lock.guard('SET', 'result', 'late'), FENCED);
  await assert.rejects(first.command('LOCK.GUARD', 'job', lock.token, 'DEL', 'result'), {
    code: 'FENCED',
  });
  assert.equal(await first.get('result'), 'first');
  await (await waiter).release();
  const add = async (it) => it.set('sum', Number(await it.get('sum')) + 1);
  const turns = range(10).map((turn) => (turn % 2 ? first : second));
  await Promise.all(turns.map((it) => it.withLock('job', () => add(it))));
  assert.equal(await first.get('sum'), '10');
});

test('a write that is passed to read() is executed once', async () => {
  const warlock = await client();
  assert.equal(await warlock.read('BLPOP', 'misread', 0), null);
  await warlock.command('RPUSH', 'misread', 'a', 'b', 'c');
  assert.deepEqual(await warlock.read('BLPOP', 'misread', 0), ['misread', 'a']);
  assert.deepEqual(await warlock.read('LRANGE', 'misread', 0, -1), ['b', 'c']);
});

test('a last command and the release are one step', async () => {
  const warlock = await client();
  const count = (lock) => lock.releaseAfter('INCR', 'last');
  assert.equal(await warlock.withLock('last', count), 1);
  assert.deepEqual((await warlock.read('LOCK.INFO', 'last')).holders, []);
  const lock = await warlock.lock('last');
  await assert.rejects(lock.releaseAfter('LPOP', 'last'), { code: 'WRONGTYPE' });
  assert.ok(lock.signal.aborted);
  assert.deepEqual((await warlock.read('LOCK.INFO', 'last')).holders, []);
  const forced = await warlock.lock('last');
  await warlock.command('LOCK.FORCE', 'last', 'a test');
  await assert.rejects(count(forced), FENCED);
  await warlock.withLock('last', (it) => it.releaseAfter('LPOP', 'last').catch(() => 'handled'));
  await warlock.withLock('last', (it) => void count(it));
  assert.equal(await warlock.get('last'), '2');
});

test('a section commits its writes with the release, or not at all', async () => {
  const warlock = await client();
  const run = (...lines) =>
    warlock.section('section', async (section) => {
      for (const [call, ...words] of lines.map((it) => it.split(' '))) {
        await (call === 'command' ? warlock : section)[call](...words);
      }
    });
  await run('read GET s:n', 'write INCR s:n', 'write HSET s:a f v', 'read HGET s:b f');
  await assert.rejects(run('write INCR s:n', 'read MGET s:b s:n'), /would not see/);
  await assert.rejects(run('read INCR s:n'), /write\(\)/);
  await assert.rejects(run('write INCR s:n', 'command LOCK.FORCE section a'), {
    code: 'lost',
    outcome: 'not-executed',
  });
  await assert.rejects(run('write INCR s:n', 'write SET'), { outcome: 'not-executed' });
  const failure = { code: 'WRONGTYPE', outcome: 'not-executed', failedWrite: 2 };
  await assert.rejects(run('write INCR s:n', 'write INCR s:a'), failure);
  assert.equal(await warlock.get('s:n'), '1');
  await warlock.lock('section');
});

test('a value of the grant is read once, and neither after a write nor after a loss', async () => {
  const [warlock, other] = [await client(), await client()];
  const run = (work) => warlock.section('reads', work, { reads: ['r:a', 'r:b', 'r:a'] });
  const bytes = Uint8Array.of(255, 0);
  await warlock.set('r:a', bytes);
  await run(async (section) => {
    await Promise.all([other.set('r:a', 'second'), other.set('r:b', 'unseen')]);
    const reads = ['r:a', 'r:b', 'r:a'].map((key) => section.read('get', key));
    assert.deepEqual(await Promise.all(reads), [bytes, null, 'second']);
  });
  await run(async (section) => {
    const [, value] = await Promise.all([warlock.set('r:a', 'own'), section.read('GET', 'r:a')]);
    assert.deepEqual([value, await section.read('GET', 'r:b')], ['own', 'unseen']);
  });
  const earlier = ['x', 'y', 'last'].flatMap((it) => [warlock.get('r:a'), warlock.set('r:a', it)]);
  assert.equal(await run((section) => section.read('GET', 'r:a')), 'last');
  await Promise.all(earlier);
  const forced = async (section) => {
    await other.command('LOCK.FORCE', 'reads', 'a test');
    await eventually(() => assert.ok(section.signal.aborted));
    await assert.rejects(section.read('GET', 'r:a'), FENCED);
  };
  await assert.rejects(run(forced), { code: 'lost' });
  for (const reads of ['r:a', [1], range(17).map(String)]) {
    await assert.rejects(warlock.section('reads', assert.fail, { reads }), /reads (is|has)/);
  }
  await assert.rejects(warlock.withLock('reads', assert.fail, { reads: [] }), /the options/);
});

test('calls that are made together run in their order, also beside mistakes', async () => {
  const relay = await relayTo(1);
  const warlock = await client([relay.url, urlOf(2)]);
  await warlock.set('ordered', 0);
  const mistakes = [['SET'], ['LPOP', 'ordered'], ['SELECT', 1], ['HLEN', 'ordered']];
  for (const first of [0, 100]) {
    const calls = range(100).flatMap((turn) => [
      warlock.get('ordered').then(Number),
      warlock.command('INCR', 'ordered'),
      ...(first === 0 && mistakes[turn] ? [assert.rejects(warlock.command(mistakes[turn]))] : []),
    ]);
    const results = (await Promise.all(calls)).filter((it) => it !== undefined);
    assert.deepEqual(
      results,
      range(100).flatMap((it) => [first + it, first + it + 1]),
    );
    relay.losesResponses = true;
  }
});

test('locks share a session, and one that is lost leaves the others held', async () => {
  const warlock = await client();
  const take = (name, options) => warlock.lock(`shared:${name}`, { ttl: 6000, ...options });
  const [kept, forced, limited] = await Promise.all([take(1), take(2), take(3, { maxHold: 500 })]);
  const sessionOf = async (it) => (await warlock.read('LOCK.INFO', it.name)).holders[0].session;
  assert.equal(await sessionOf(kept), await sessionOf(forced));
  await warlock.command('LOCK.FORCE', forced.name, 'a test');
  await eventually(() => assert.ok(!forced.isHeld && !limited.isHeld));
  await assert.rejects(forced.release(), { code: 'lost', message: /forced.*a test/ });
  await take(3);
  assert.ok(kept.isHeld);
  await eventually(async () => {
    const { holds } = JSON.parse(await cluster.ask(`LOCK.HISTORY ${limited.name}`));
    assert.equal(holds.find((it) => it.token === limited.token)?.ended, 'overdue');
  });
});

test('an idle session does not keep a program from ending', async () => {
  const source = `import { connect } from '${PACKAGE}';
    const warlock = await connect('${urlOf(1)}');
    await warlock.section('idle', (section) => section.write('INCR', 'idle'));`;
  await runNode('--input-type=module', '--eval', source);
});

test('a bundle renews while its event loop is blocked, hears of a loss, and ends', async (t) => {
  const outDir = mkdtempSync(join(os.tmpdir(), 'warlock-bundle-'));
  t.after(() => rmSync(outDir, { recursive: true }));
  const source = `import { connect } from '${fileURLToPath(PACKAGE)}';
    const warlock = await connect('${urlOf(1)}', { timeout: ${PATIENCE_MS} });
    const lock = await warlock.lock('bundled', { ttl: 6000 });
    while (lock.isHeld) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    console.log(lock.signal.reason.message);
    await warlock.close();`;
  const ssr = join(outDir, 'source.js');
  writeFileSync(ssr, source);
  const output = { entryFileNames: 'main.mjs', codeSplitting: false, keepNames: true };
  const settings = { ssr, outDir, emptyOutDir: false, minify: true, rolldownOptions: { output } };
  await build({ configFile: false, logLevel: 'warn', build: settings });
  const [ended, warlock] = [runNode(join(outDir, 'main.mjs')), await client()];
  await eventually(async () => {
    const [holder] = (await warlock.read('LOCK.INFO', 'bundled')).holders;
    assert.ok(holder.age > 6000);
  });
  await warlock.command('LOCK.FORCE', 'bundled', 'a test');
  const { stdout, stderr } = await ended;
  assert.match(stdout, /bundled was lost/);
  assert.doesNotMatch(stdout, /no renewal/);
  assert.equal(stderr, '');
});

test('only a client of a gateway loads the code for browsers', async () => {
  const source = `import { registerHooks } from 'node:module';
    const print = (module) => (console.log(String(module.source)), module);
    registerHooks({ load: (url, context, next) => print(next(url, context)) });
    const warlock = await (await import('${PACKAGE}')).connect('${urlOf(1)}');
    await warlock.withLock('loaded', () => undefined);
    await warlock.close();`;
  const { stdout } = await runNode('--input-type=module', '--eval', source);
  assert.ok(stdout.includes('RespTransport = class'));
  assert.equal(/require\(|\b(Objects|Link|Http|Socket) = class/.test(stdout), !IS_RESP);
});

test('a release gives its reason to the history', async () => {
  const lock = await (await client()).lock('reasoned');
  await lock.release({ reason: `the input is missing: ${'\u{fc}'.repeat(2000)}` });
  await (await (await client()).lock('reasoned')).release({ reason: '' });
  await lock.release();
  await eventually(async () => assert.match(await cluster.ask('LOCK.HISTORY reasoned'), /input/));
});

test('many sections and their waiters run at once', async () => {
  const warlock = await client();
  const add = (it) =>
    warlock.section(`many:${it % 50}`, (section) => section.write('INCR', 'many'));
  await Promise.all(range(200).map(add));
  assert.equal(await warlock.get('many'), '200');
});

test('waiters that give up leave the others of their batch waiting', async () => {
  const [holder, warlock] = [await client(), await client()];
  const held = await holder.lock('given-up');
  await warlock.withLock('given-up:session', () => undefined);
  const endings = range(30).map(() => new AbortController());
  const results = Promise.allSettled(
    endings.map(({ signal }) =>
      warlock.section('given-up', (section) => section.write('INCR', 'given-up'), { signal }),
    ),
  );
  // Before the requests are sent, while they are under way, and in the queue.
  endings.slice(0, 5).forEach((it) => it.abort());
  await setImmediate();
  endings.slice(5, 10).forEach((it) => it.abort());
  const waiters = async () => (await holder.read('LOCK.INFO', 'given-up')).waiters.length;
  await eventually(async () => assert.equal(await waiters(), 20));
  endings.slice(10, 15).forEach((it) => it.abort());
  await held.release();
  assert.deepEqual(
    (await results).map((it) => it.reason?.code),
    range(30).map((it) => (it < 15 ? 'aborted' : undefined)),
  );
  assert.equal(await warlock.get('given-up'), '15');
});

test('a read in a section is refused only for the writes before it', async () => {
  const warlock = await client();
  await warlock.section('before', async (section) => {
    const reads = range(20).flatMap((it) => {
      const early = section.read('GET', `before:${it}`);
      section.write('SET', `before:${it}`, 1);
      return [early, section.read('GET', `before:${it >> 1}`).catch((error) => error.name)];
    });
    assert.deepEqual(
      await Promise.all(reads),
      range(20).flatMap(() => [null, 'TypeError']),
    );
    await assert.rejects(section.read('KEYS', 'none'), /would not see/);
  });
});

test('clients of one process read and write long values at once', async () => {
  const exchange = async (turn) => {
    const warlock = await client();
    const values = [1, 70_000, 13, 300_000].map((it) => new Uint8Array(it).fill(200 + turn));
    values.push(utf8(`\u{fc}${turn}`.repeat(50_000)));
    const keys = values.map((_, index) => `long:${turn}:${index}`);
    await Promise.all(keys.map((key, index) => warlock.set(key, values[index])));
    assert.deepEqual(await Promise.all(keys.map((key) => warlock.getBytes(key))), values);
  };
  await Promise.all(range(3).map(exchange));
});

test('tasks that contend for a lock queue on another connection than they read on', async () => {
  const relay = await relayTo(1);
  const sent = new Map();
  relay.tap = (near) => near.on('data', (bytes) => sent.set(near, (sent.get(near) ?? '') + bytes));
  const warlock = await client(relay.url, { discover: false });
  const add = () =>
    warlock.section('lanes', async (section) => {
      section.write('SET', 'lanes', Number(await section.read('GET', 'lanes')) + 1);
    });
  await Promise.all(range(5).map(add));
  sent.clear();
  await Promise.all(range(5).map(() => add().then(add)));
  assert.equal(await warlock.get('lanes'), '15');
  // A connection to a gateway carries one request at a time.
  if (!IS_RESP) return;
  const queueing = [...sent.values()].filter((it) => it.includes('LOCK.ACQUIRE'));
  assert.ok(queueing.length > 0 && !queueing.some((it) => it.includes('LOCK.GUARD')));
});

test('close() saves the changes of shared objects, or fails', async (t) => {
  const warlock = await client();
  if (IS_RESP) return assert.throws(() => warlock.objects, /gateway/);
  const counter = await warlock.objects.counter('closed');
  range(5000).forEach(() => counter.increment(1));
  await warlock.close();
  assert.equal(await cluster.ask('GET closed'), '5000');
  const alone = await Cluster.start('--nodes', 1);
  t.after(() => alone.stop());
  const stranded = await connect(urlsOf(alone), { timeout: PATIENCE_MS });
  const set = await stranded.objects.set('closed');
  await alone.ask('ACL SETUSER default -@write');
  set.add('lost');
  await assert.rejects(stranded.close(), { code: 'NOPERM' });
  await stranded.close();
});

test('several names are granted together, and a generator is refused', async () => {
  const warlock = await client();
  const lock = await warlock.lock('one', { also: ['two'] });
  await assert.rejects(tryLock(warlock, 'three', { also: ['two'] }), { code: 'lock-held' });
  const waiter = warlock.lock('three', { also: ['two'] });
  await lock.release();
  assert.ok((await waiter).token > lock.token);
  await assert.rejects(warlock.lock(['one', 'two']), /also/);
  await assert.rejects(
    warlock.withLock('one', async function* () {}),
    /generator/,
  );
});

test('a job runs once, also among the tasks of one client, and only a commit counts', async () => {
  const warlock = await client();
  const run = (work, options) => warlock.once('nightly', 40 * 86_400_000, work, options);
  await assert.rejects(run(assert.fail), assert.AssertionError);
  const lazy = async function* () {};
  await assert.rejects(run(lazy), /generator/);
  const force = () => warlock.command('LOCK.FORCE', 'nightly', 'a test');
  await assert.rejects(run(force), { code: 'lost' });
  const held = await warlock.lock('nightly');
  await eventually(() => assert.rejects(run(assert.fail, { wait: 50 }), { code: 'lock-held' }));
  const count = async (section) => {
    section.write('SET', 'nightly', Number(await section.read('GET', 'nightly')) + 1);
  };
  const results = Promise.all(range(5).map(() => run(count, { reads: ['nightly'] })));
  await held.release();
  assert.deepEqual((await results).sort(), [false, false, false, false, true]);
  assert.deepEqual([await run(assert.fail), await warlock.get('nightly')], [false, '1']);
  for (const options of [{ shared: true }, { permits: 2 }, { also: ['b'] }, { reentrant: true }]) {
    await assert.rejects(run(assert.fail, options), /the options of once/);
  }
  for (const period of [0, 0.5, '20h', Infinity]) {
    await assert.rejects(warlock.once('nightly', period, assert.fail), /milliseconds/);
  }
  await assert.rejects(warlock.once('nightly', assert.fail), /name, period, function/);
});

test('a hook that fails gets each grant and one end', async (t) => {
  const printed = t.mock.method(console, 'error', () => undefined);
  const events = [];
  const onEvent = (event) => {
    if (events.push(event) % 2) throw new Error('at once');
    return Promise.reject(new Error('later'));
  };
  const warlock = await client(undefined, { onEvent });
  await warlock.withLock('hook:last', (lock) => lock.releaseAfter('INCR', 'hook'));
  await assert.rejects(warlock.section('hook:failed', assert.fail));
  const force = async (section) => {
    section.write('INCR', 'hook');
    await warlock.command('LOCK.FORCE', 'hook:forced', 'a test');
    await eventually(() => assert.equal(events.length, 6));
  };
  await assert.rejects(warlock.section('hook:forced', force), { code: 'lost' });
  await warlock.lock('hook:closed');
  await warlock.close();
  const ends = { last: 'released', failed: 'released', forced: 'lost', closed: 'lost' };
  assert.deepEqual(
    events.map((it) => `${it.name} ${it.kind}`),
    Object.entries(ends).flatMap(([name, end]) => [`hook:${name} granted`, `hook:${name} ${end}`]),
  );
  assert.match(events[5].cause, /forced.*a test/);
  assert.equal(printed.mock.callCount(), 8);
  await assert.rejects(client(undefined, { onEvent: 'log' }), /a function/);
});

test('await using releases a lock, and reports its loss', async () => {
  const warlock = await client();
  const use = async (work) => {
    await using lock = await warlock.lock('used');
    await work(lock);
  };
  await use((lock) => lock.guard('INCR', 'used'));
  await use((lock) => lock.release());
  await assert.rejects(use(assert.fail), assert.AssertionError);
  assert.deepEqual((await warlock.read('LOCK.INFO', 'used')).holders, []);
  const force = () => warlock.command('LOCK.FORCE', 'used', 'a test');
  await assert.rejects(use(force), { code: 'lost', outcome: 'executed' });
});

test('work that returns a call for its own lock fails, but it may start one', async () => {
  const warlock = await client();
  const calls = [
    (work) => warlock.withLock('nested', work),
    (work) => warlock.section('nested', work),
    (work) => warlock.once('nested', 60_000, work),
  ];
  for (const inner of [...calls, () => warlock.lock('other', { also: ['nested'] })]) {
    for (const outer of calls) {
      const nested = outer(() => inner(assert.fail));
      await assert.rejects(nested, { code: 'deadlock', message: /holds nested/ });
    }
  }
  let started;
  await calls[0](() => void (started = calls[0](() => 'later')));
  assert.equal(await started, 'later');
  assert.equal(await calls[0]((lock) => (void lock.release(), calls[0](() => 'free'))), 'free');
  for (const mode of [{ shared: true }, { permits: 2 }]) {
    const take = (work) => warlock.withLock('nested', work, mode);
    assert.equal(await take(() => take(() => 'both')), 'both');
  }
});

test('a call that may wait for its own caller causes a warning', async (t) => {
  const warned = t.mock.method(process, 'emitWarning', () => undefined);
  const warnings = () => warned.mock.calls.map((it) => /lock (own:.*) holds/.exec(it.arguments)[1]);
  const warlock = await client();
  const ending = new AbortController();
  const wait = (name) =>
    assert.rejects(warlock.lock(name, { signal: ending.signal }), { code: 'aborted' });
  const block = warlock.withLock('own:block', async () => await wait('own:block'));
  const unrelated = warlock.withLock('own:unrelated', () => block);
  await eventually(() => assert.deepEqual(warnings(), ['own:block, which its caller']));
  const waits = [wait('own:unrelated')];
  await warlock.lock('own:plain');
  waits.push(wait('own:plain'), wait('own:plain'));
  await eventually(() =>
    assert.deepEqual(warnings().slice(1), ['own:plain, which the same client']),
  );
  ending.abort();
  await Promise.all([...waits, unrelated]);
});

test('reentrant calls share a grant and take turns, and other tasks wait', async () => {
  const warlock = await client();
  const enter = (work, options) => warlock.withLock('again', work, { reentrant: true, ...options });
  const add = async () => warlock.set('again', Number(await warlock.get('again')) + 1);
  const addTwice = (outer) =>
    Promise.all(range(2).map(() => enter(() => enter((it) => add(assert.equal(it, outer))))));
  await Promise.all(range(3).map(() => enter(addTwice)));
  await enter(() => void enter((lock) => add().then(() => lock.guard('INCR', 'again'))));
  assert.equal(await warlock.get('again'), '8');
  await enter(async (outer) => {
    const release = (lock) => lock.release();
    await assert.rejects(enter(release), /outer call/);
    await assert.rejects(enter(assert.fail, { shared: true }), { code: 'deadlock' });
    await assert.rejects(enter(assert.fail, { maxHold: 1000 }), /outermost/);
    const { promise, resolve } = Promise.withResolvers();
    const first = enter(() => promise);
    await assert.rejects(enter(assert.fail, { wait: 0 }), { code: 'lock-held' });
    resolve();
    await first;
    assert.ok(outer.isHeld);
  });
  const { promise: ended, resolve } = Promise.withResolvers();
  const token = (lock) => lock.token;
  const [early, late] = await enter((lock) => [lock.token, ended.then(() => enter(token))]);
  resolve();
  assert.ok((await late) > early);
  const lose = async (lock) => {
    await warlock.command('LOCK.FORCE', 'again', 'a test');
    await eventually(() => assert.ok(!lock.isHeld));
  };
  const losing = enter(async () => {
    await assert.rejects(enter(lose), { code: 'lost', outcome: 'executed' });
    await assert.rejects(enter(assert.fail), { code: 'lost', outcome: 'not-executed' });
  });
  await assert.rejects(losing, { code: 'lost' });
});

test('without AsyncLocalStorage, a returned call fails too, and reentrant is refused', async () => {
  // With a document, the package takes Node for a page.
  const source = `globalThis.document = new EventTarget();
    const { connect } = await import('${PACKAGE}');
    const warlock = await connect('${cluster.gateway(1)}', { timeout: ${PATIENCE_MS} });
    const take = (work, options) => warlock.withLock('paged', work, options);
    console.log(await take(() => take(() => 1)).catch((it) => it.code));
    console.log(await take(() => 1, { reentrant: true }).catch((it) => it.message));
    await warlock.close();`;
  const { stdout } = await runNode('--input-type=module', '--eval', source);
  assert.match(stdout, /^deadlock\nreentrant needs Node/);
});

test('observers follow an election', async () => {
  const warlock = await client();
  const election = warlock.election('leader');
  const leaders = election.observe();
  assert.equal((await leaders.next()).value, null);
  const first = await election.campaign('web#1');
  assert.deepEqual((await leaders.next()).value, { candidate: 'web#1', token: first.token });
  const [{ token }] = await Promise.all([election.campaign('web2'), first.release()]);
  assert.deepEqual(await election.leader(), { candidate: 'web2', token });
  assert.deepEqual((await leaders.next()).value, { candidate: 'web2', token });
  await assert.rejects(election.campaign('two words'), /without spaces/);
  await warlock.close();
  assert.equal((await leaders.next()).done, true);
});

test('an observer fails when its address belongs to another cluster', async (t) => {
  const other = await Cluster.start('--nodes', 1);
  t.after(() => other.stop());
  const target = new URL(urlOf(1));
  const relay = await relayTo(1, target);
  const warlock = await client(relay.url, { timeout: 2000, discover: false });
  const leaders = warlock.election('moved').observe();
  assert.equal((await leaders.next()).value, null);
  target.port = new URL(urlIn(other, 1)).port;
  relay.cut();
  relay.isCut = false;
  await assert.rejects(inTime('the end of observe', leaders.next()), { code: 'other-cluster' });
  assert.equal((await leaders.next()).done, true);
});

test('a step of the date loses no lock, and the first check after a sleep does', async () => {
  const source = `import os from 'node:os';
    import { connect } from '${PACKAGE}';
    const warlock = await connect('${urlOf(1)}', { timeout: ${PATIENCE_MS} });
    const { signal } = await warlock.lock('slept');
    const [date, uptime] = [Date.now(), os.uptime()];
    Date.now = () => date + 3_600_000;
    console.log(signal.aborted);
    [Date.now, os.uptime] = [() => date + 3_630_000, () => uptime + 30];
    console.log(signal.aborted, signal.reason.code);
    await warlock.close();`;
  const { stdout } = await runNode('--input-type=module', '--eval', source);
  assert.equal(stdout, 'false\ntrue lost\n');
});

test('the keys of a session end with it, and a wait can be given up', async () => {
  const [warlock, other] = [await client(), await client()];
  await warlock.set('present', 'yes', { session: await warlock.session() });
  await warlock.lock('held');
  await assert.rejects(other.lock('held', { signal: AbortSignal.timeout(200) }));
  assert.equal(await other.get('present'), 'yes');
  await warlock.close();
  await eventually(async () => assert.equal(await other.get('present'), null));
  await other.lock('held');
  await assert.rejects(warlock.get('present'), { code: 'closed' });
});

test('a gateway lists the others before itself', () =>
  eventually(async () => {
    const { gateways } = await (await fetch(`${cluster.gateway(1)}/v1/nodes`)).json();
    assert.deepEqual(gateways, [...urlsOf(cluster).slice(1), cluster.gateway(1)]);
  }));

test('a client that learns the nodes outlives the one that it was given', async () => {
  const relay = await relayTo(1);
  const warlock = await client(relay.url);
  relay.cut();
  assert.equal(await warlock.command('INCR', 'learned'), 1);
});
