// The WebSocket routes, with clients that do not follow the rules.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { clientId, Cluster, eventually, openSocket, range, seeded, size } from './harness.js';

let cluster;

before(async () => (cluster = await Cluster.start()));
after(() => cluster.stop());

const open = (path, options, node = 1) => openSocket(cluster.gateway(node), path, options);

test('a malformed message ends its connection with an error, and loses nothing', async () => {
  const [client, bystander] = [clientId(1), await open('/v1/objects', {}, 2)];
  bystander.send({ kind: 'hello', since: { total: null } });
  const ops = { kind: 'ops', object: 'total', client, type: 'counter', list: [{ increment: 1 }] };
  const add = (op) => ({ ...ops, from: 1, object: 'set', type: 'set', list: [op] });
  const mistakes = [
    ['{"kind":', 'invalid-message'],
    ['['.repeat(100_000), 'invalid-message'],
    [Uint8Array.of(255, 0), 'invalid-message'],
    [{ kind: 'goodbye' }, 'invalid-message'],
    [{ ...ops, from: 0 }, 'invalid-message'],
    [{ ...ops, from: 1, client: 'me' }, 'invalid-message'],
    [{ ...ops, from: 1, list: [{ increment: 0.5 }] }, 'invalid-message'],
    [add({ add: 'x', remove: 'x' }), 'invalid-message'],
    [add({ add: 'x', seen: { 'a:1,b': 1 } }), 'invalid-message'],
    [
      { kind: 'hello', since: Object.fromEntries(range(257).map((it) => [it, null])) },
      'invalid-message',
    ],
    [{ ...ops, from: 1000 }, 'SERIAL'],
    [add({ add: 'x'.repeat(65_537) }), 'message-too-large'],
    [{ ...ops, from: 1, list: range(1001).map(() => ({ increment: 1 })) }, 'message-too-large'],
    [' '.repeat(3 << 20), 'message-too-large'],
  ];
  for (const [place, [message, code]] of mistakes.entries()) {
    const socket = await open('/v1/objects');
    socket.send({ ...ops, from: place + 1 });
    socket.send(message);
    assert.equal((await socket.next('ack')).through, place + 1);
    assert.equal((await socket.next('error')).code, code, `mistake ${place}`);
    assert.match(await socket.closed, new RegExp(`^44\\d\\d ${code}: .`));
    if (code === 'SERIAL') assert.equal((await socket.next('expected')).number, place + 2);
  }
  assert.equal(await cluster.ask('GET total'), `${mistakes.length}`);
  assert.equal(await cluster.ask('EXISTS set'), 0);
  await bystander.next(({ value }) => value === mistakes.length);
  bystander.close();
});

test('a mutated message is handled or refused as a mistake of its client', async () => {
  const ops = { kind: 'ops', object: 'fuzz', client: clientId(2), from: 1, type: 'set' };
  const seeds = [
    ['/v1/objects', { ...ops, list: [{ add: 'x', seen: { [clientId(3)]: 1 } }, { remove: 'y' }] }],
    ['/v1/objects', { kind: 'hello', since: { fuzz: null, other: '0123456789abcdef' } }],
    ['/v1/signal', { type: 'subscribe', topics: ['a', 'b'] }],
    ['/v1/signal', { type: 'publish', topic: 'a', data: [1.5, '\u{1f642}'] }],
    ['/v1/streams/fuzz:stream', { kind: 'ping' }],
  ];
  const values = ['-1', '1e400', '18446744073709551616', 'null', '[]', '{}', '""', '"\\ud800"'];
  const ends = new Set();
  for (const seed of range(size(100, 20_000))) {
    const draw = seeded(seed);
    const [path, message] = seeds[draw(seeds.length)];
    const tokens = JSON.stringify(message).match(/"[^"]*"|[\w.]+|./gu);
    const [place, other] = [draw(tokens.length), tokens[draw(tokens.length)]];
    tokens[place] = [values[draw(values.length)], other, tokens[place].repeat(2)][draw(3)];
    const socket = await open(path);
    socket.send(tokens.join(''));
    socket.send(path === '/v1/signal' ? { type: 'ping' } : { kind: 'ping' });
    const end = await socket.next('pong').then(
      () => 'pong',
      () => socket.closed,
    );
    assert.match(end, /^(pong|44\d\d)/, tokens.join(''));
    ends.add(end.slice(0, 4));
    socket.close();
  }
  assert.ok(ends.has('pong') && ends.has('4400'));
  assert.deepEqual(await cluster.ask('PING'), 'PONG');
});

test('a socket needs a login and an allowed origin, and ends with its user', async () => {
  await cluster.ask('ACL SETUSER ana on >secret ~ana:* +@all');
  for (const path of ['/v1/objects', '/v1/signal', '/v1/yjs/ana:doc', '/v1/streams/ana:log']) {
    await assert.rejects(
      open(path, { login: 'ana:wrong' }).then((it) => it.next('none')),
      /401/,
    );
    await assert.rejects(open(path, { origin: 'https://other.example' }), /403/);
    const response = await fetch(cluster.gateway(1) + path);
    assert.match((await response.json()).detail, /WebSocket/);
  }
  const socket = await open('/v1/objects', { login: 'ana:secret' });
  socket.send({ kind: 'hello', since: { 'ana:set': null, 'bob:set': null } });
  assert.equal((await socket.next('state')).object, 'ana:set');
  assert.equal((await socket.next('refused')).code, 'NOPERM');
  await cluster.ask('ACL DELUSER ana', { node: 2 });
  await cluster.ask('SADD ana:set later');
  assert.match(await socket.closed, /^4[45]/);
  assert.doesNotMatch(JSON.stringify(socket.got), /later/);
});

test('signals reach the subscribers of their topic on every node', async () => {
  const [sender, receiver] = [await open('/v1/signal'), await open('/v1/signal', {}, 2)];
  const settle = (socket) => (socket.send({ type: 'ping' }), socket.next('pong'));
  receiver.send({ type: 'subscribe', topics: ['room', 'left'] });
  receiver.send({ type: 'unsubscribe', topics: ['left'] });
  await settle(receiver);
  await cluster.ask('PUBLISH room garbage');
  for (const topic of ['left', 'other', 'room'])
    sender.send({ type: 'publish', topic, data: topic });
  assert.deepEqual(await receiver.next(() => true), {
    type: 'publish',
    topic: 'room',
    data: 'room',
  });
  sender.send({ type: 'publish', topic: 'room', data: 'x'.repeat(70_000) });
  assert.match(await sender.closed, /^4413 message-too-large/);
  await settle(receiver);
  receiver.close();
  await eventually(async () =>
    assert.deepEqual(await cluster.ask('PUBSUB CHANNELS', { node: 2 }), []),
  );
});

test('a stream is followed from a position, in order, until it is deleted', async () => {
  const add = (number) => ['XADD', 'a/log', `1-${number}`, 'n', `${number}`];
  await cluster.send(range(100).map((it) => add(it + 1)));
  const socket = await open('/v1/streams/a%2Flog?after=1-50', {}, 3);
  await socket.next('synced');
  await cluster.send(add(101));
  const ids = [];
  while (ids.length < 51) ids.push(...(await socket.next('entries')).entries.map(([id]) => id));
  assert.deepEqual(
    ids,
    range(51).map((it) => `1-${it + 51}`),
  );
  await cluster.ask('DEL a/log');
  assert.match(await socket.closed, /^4404/);
});

test('a gateway that has just started tells the right date', async () => {
  const fresh = await Cluster.start('--restart');
  [1, 2, 3].forEach((node) => fresh.signal(node, 'SIGKILL'));
  const date = async () => {
    for (;;) {
      const socket = await openSocket(fresh.gateway(1), '/v1/objects').catch(() => undefined);
      const welcome = await socket?.next('welcome').catch(() => undefined);
      socket?.close();
      if (welcome) return welcome.date;
    }
  };
  const dates = await Promise.all(range(4).map(date));
  await fresh.stop();
  dates.forEach((it) => assert.ok(Math.abs(it - Date.now()) < 3_600_000, `${it}`));
});
