// Seeded histories: the merge rules of the package against a model, and against those of the store.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Replica } from '../dist/objects/replica.js';
import { clientId, Cluster, openSocket, range, seeded, size } from './harness.js';

const MEMBERS = ['a', 'b', '__proto__', '1'];

let cluster;

before(async () => (cluster = await Cluster.start('--nodes', 1, '--durability.mode', 'memory')));
after(() => cluster.stop());

/** Clients that change their own copies, and now and then take all that another one knows. */
function history(draw) {
  const clients = range(2 + draw(4)).map((it) => ({
    id: clientId(it),
    replica: new Replica(),
    known: [],
    own: [],
  }));
  for (let steps = 10 + draw(60); steps > 0; steps -= 1) {
    const [{ id, replica, known, own }, other] = [0, 1].map(() => clients[draw(clients.length)]);
    const take = (entry) => (
      replica.apply(entry.client, entry.serial, entry.op),
      known.push(entry)
    );
    const [member, kind] = [MEMBERS[draw(MEMBERS.length)], draw(3)];
    if (kind === 0) {
      other.known.filter((entry) => !known.includes(entry)).forEach(take);
    } else {
      const op = { [kind === 1 ? 'add' : 'remove']: member, seen: replica.tags(member) };
      own.push({ client: id, serial: own.length + 1, op, past: [...known] });
      take(own.at(-1));
    }
  }
  return clients.map(({ own }) => own);
}

/** The definition: a member is there if it has an add that no remove of it has seen. */
function model(entries) {
  const isRemoved = (add) =>
    entries.some((it) => it.op.remove === add.op.add && it.past.includes(add));
  const adds = entries.filter((entry) => 'add' in entry.op && !isRemoved(entry));
  return [...new Set(adds.map(({ op }) => op.add))].sort();
}

/** Any order that keeps that of each client, also one that is not causal. */
function interleave(queues, draw) {
  const [rest, order] = [queues.map((it) => [...it]), []];
  for (let left; (left = rest.filter((it) => it.length > 0)).length > 0;) {
    order.push(...left[draw(left.length)].splice(0, 1 + draw(8)));
  }
  return order;
}

function canonical({ value, tags, serials, removals }) {
  const members = (value ?? []).map((member, place) => [member, tags[place]]);
  return { members: new Map(members), serials, removals: new Set(removals.map(String)) };
}

test('every order of a history gives the set of the definition', () => {
  for (const seed of range(size(2000, 50_000))) {
    const [draw, replica] = [seeded(seed), new Replica()];
    const order = interleave(history(draw), draw);
    // A page lays the unconfirmed operations over the confirmed ones.
    const confirmed = order.splice(0, draw(order.length + 1));
    confirmed.forEach(({ client, serial, op }) => replica.apply(client, serial, op));
    const view = new Replica(Replica.of(replica.toState('set')));
    order.forEach(({ client, serial, op }) => view.apply(client, serial, op));
    const expected = model([...confirmed, ...order]);
    assert.deepEqual([view.members().sort(), view.size], [expected, expected.length], `${seed}`);
  }
});

test('the store and the package have the same state after the same history', async () => {
  const socket = await openSocket(cluster.gateway(1), '/v1/objects');
  const state = async (object) => {
    socket.send({ kind: 'hello', since: { [object]: null } });
    socket.send({ kind: 'leave', object });
    await socket.next('synced');
    return socket.next('state');
  };
  for (const seed of range(size(20, 5000))) {
    const [draw, object, own] = [seeded(seed), `history:${seed}`, new Replica()];
    const order = interleave(history(draw), draw);
    // The middle of a history has removals that have overtaken their adds.
    for (const part of [order.slice(0, order.length >> 1), order]) {
      for (const { client, serial, op } of part) {
        socket.send({ kind: 'ops', object, client, type: 'set', from: serial, list: [op] });
        if (serial > own.serial(client)) own.apply(client, serial, op);
      }
      assert.deepEqual(canonical(await state(object)), canonical(own.toState(object)), `${seed}`);
    }
    assert.deepEqual((await cluster.send(['SMEMBERS', object])).sort(), model(order), `${seed}`);
    socket.got.length = 0;
  }
  socket.close();
});

test('a follower of the events has the state of the store, whoever changes it', async () => {
  const [socket, writer] = await Promise.all(
    range(2).map(() => openSocket(cluster.gateway(1), '/v1/objects')),
  );
  for (const seed of range(size(10, 1000))) {
    const [draw, object] = [seeded(seed), `mixed:${seed}`];
    let replica;
    const catchUp = async () => {
      socket.send({ kind: 'hello', since: { [object]: replica?.position ?? null } });
      socket.send({ kind: 'leave', object });
      await socket.next('synced');
      for (const message of socket.got.splice(0)) {
        if (message.kind === 'state') replica = Replica.of(message);
        if (message.kind === 'event') replica.advance(message);
      }
    };
    await catchUp();
    for (const { client, serial, op } of interleave(history(draw), draw)) {
      writer.send({ kind: 'ops', object, client, type: 'set', from: serial, list: [op] });
      await writer.next('ack');
      const member = MEMBERS[draw(MEMBERS.length)];
      const plain = [
        ['SADD', object, member],
        ['SREM', object, member],
        ['SPOP', object],
      ];
      const words = [...plain, ['SMOVE', object, 'elsewhere', member]][draw(12)];
      if (words) await cluster.send(words);
      if (draw(8) === 0) await catchUp();
    }
    await catchUp();
    const followed = canonical(replica.toState(object));
    replica = undefined;
    await catchUp();
    assert.deepEqual(followed, canonical(replica.toState(object)), `${seed}`);
  }
  [socket, writer].forEach((it) => it.close());
});
