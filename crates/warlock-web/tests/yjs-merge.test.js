// Random editing with every type of content. What the gateway merges must be what Yjs makes of the
// same updates.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inspect } from 'node:util';
import * as Y from 'yjs';
import { Cluster, eventually, openSocket, range, seeded, size } from './harness.js';
import { load, sync, syncMessage, updateMessage } from './yjs-wire.js';

const TEXTS = ['a', 'gr\u{fc}\u{df}e ', '\u{1f642}\u{1f389}', '\u{feff}\u{4e2d}\n'];
const VALUES = [
  null,
  true,
  0.1,
  1.5,
  -0,
  2 ** 40,
  -7,
  1e300,
  '',
  { z: 1, a: [undefined, NaN, 5n] },
];

const choose = (draw, all) => all[draw(all.length)];

function content(draw) {
  return choose(draw, [
    () => choose(draw, VALUES),
    () => choose(draw, VALUES),
    () => Uint8Array.of(0, draw(256)),
    () => new Y.Map([['id', BigInt(draw(100))]]),
    () => Y.Array.from([1, 'two', 3]),
    () => new Y.Text(choose(draw, TEXTS)),
    () => new Y.Doc({ guid: `sub${draw(9)}`, meta: { z: 1, a: 2 }, autoLoad: true, gc: false }),
  ])();
}

function xml(draw) {
  const kinds = [new Y.XmlElement('p'), new Y.XmlText('text'), new Y.XmlHook('hook')];
  return choose(draw, kinds);
}

const roots = (doc) => [
  doc.getText('t'),
  doc.getArray('a'),
  doc.getMap('m'),
  doc.getXmlFragment('x'),
];

function children(type) {
  if (type instanceof Y.Text) return type.toDelta().map(({ insert }) => insert);
  return type instanceof Y.Map ? [...type.values()] : type.toArray();
}

/** Makes one change in a random type of the document. */
function change(doc, draw) {
  let type = choose(draw, roots(doc));
  for (let depth = draw(4); depth > 0; depth -= 1) {
    type =
      choose(
        draw,
        children(type).filter((it) => it instanceof Y.AbstractType),
      ) ?? type;
  }
  if (type instanceof Y.Map) {
    return draw(4) ? type.set(`k${draw(3)}`, content(draw)) : type.delete(`k${draw(3)}`);
  }
  // Appends make runs that can be joined. Any other place may be inside a surrogate pair.
  const at = draw(2) ? type.length : draw(type.length + 1);
  const count = Math.min(1 + draw(4), type.length - at);
  if (count > 0 && draw(2)) return type.delete(at, count);
  if (type instanceof Y.Array)
    return type.insert(
      at,
      range(1 + draw(3)).map(() => content(draw)),
    );
  if (type instanceof Y.XmlElement && draw(2)) return type.setAttribute('class', `${draw(9)}`);
  if (type instanceof Y.XmlFragment) return type.insert(at, [xml(draw)]);
  const style = { link: { z: '\ud83c', a: 1e21 }, bold: draw(2) ? true : null };
  return choose(draw, [
    () => type.insert(at, choose(draw, TEXTS)),
    () => type.insert(at, choose(draw, TEXTS)),
    () => type.format(at, count, style),
    () => type.insertEmbed(at, draw(2) ? { z: 1, a: 0.1 } : new Y.Map([['in', 'text']])),
  ])();
}

/** Everything that a page can see, with the order of keys and the types of numbers. */
function describe(value) {
  if (value instanceof Y.Doc) return [value.guid, value.meta, value.autoLoad, value.gc];
  if (!(value instanceof Y.AbstractType)) return value;
  if (value instanceof Y.Text) {
    // Yjs decides by itself where it ends a piece of text.
    return value.toDelta().flatMap(({ insert, attributes }) => {
      const parts = typeof insert === 'string' ? insert.split('') : [describe(insert)];
      return parts.map((part) => [part, attributes]);
    });
  }
  if (value instanceof Y.Map) {
    return [value.hookName, [...value.keys()].sort().map((key) => [key, describe(value.get(key))])];
  }
  return [value.nodeName, value.getAttributes?.(), value.toArray().map(describe)];
}

function stateOf(updates) {
  const doc = new Y.Doc();
  // After a remote update, Yjs deletes marks of formats that seem redundant. Those are edits of its
  // own, which depend on how the updates are grouped.
  doc.on('beforeObserverCalls', (transaction) => (transaction.local = true));
  updates.forEach((update) => Y.applyUpdate(doc, update));
  const limitless = { depth: null, maxArrayLength: null };
  const clocks = Y.decodeStateVector(Y.encodeStateVector(doc));
  return { seen: inspect(roots(doc).map(describe), limitless), clocks };
}

/** The updates of three clients that work at the same time, and sometimes catch up or undo. */
function history(draw) {
  const [docs, updates] = [range(3).map(() => new Y.Doc()), []];
  const undoer = new Y.UndoManager(roots(docs[0]), { captureTimeout: 0 });
  docs.forEach((doc, place) => {
    doc.clientID = 3 * draw(2 ** 30) + place;
    doc.on('update', (update, origin) => origin === 'peer' || updates.push(update));
  });
  for (let steps = 20 + draw(150); steps > 0; steps -= 1) {
    const [doc, other, kind] = [choose(draw, docs), choose(draw, docs), draw(20)];
    if (kind < 3) Y.applyUpdate(doc, Y.encodeStateAsUpdate(other), 'peer');
    else if (kind === 3) updates.push(Y.encodeStateAsUpdate(doc, Y.encodeStateVector(other)));
    else if (kind === 4) undoer.undo();
    else range(1 + draw(3)).forEach(() => change(doc, draw));
  }
  return updates;
}

async function store(gateway, name, updates) {
  const socket = await openSocket(gateway, `/v1/yjs/${name}`);
  updates.forEach((update) => socket.send(updateMessage(update)));
  [syncMessage(1, Uint8Array.of(0, 0)), Uint8Array.of(102, 1)].forEach(socket.send);
  await socket.next(([type]) => type === 102);
  socket.close();
}

test('a merged document shows what its updates show, also merged again and in parts', async (t) => {
  const cluster = await Cluster.start('--nodes', 1);
  t.after(() => cluster.stop());
  const gateway = cluster.gateway(1);
  for (const seed of range(size(20, 3000))) {
    const draw = seeded(seed);
    const all = history(draw);
    const early = all.filter((_, place) => place < all.length / 2 && draw(20) > 0);
    await store(gateway, `early:${seed}`, early.toReversed());
    const { vector, update: merged } = await sync(gateway, `early:${seed}`);
    assert.deepEqual(Y.decodeStateVector(vector), stateOf([merged]).clocks, `seed ${seed}`);
    await store(gateway, `all:${seed}`, [merged, ...all.filter((it) => !early.includes(it))]);
    const expected = stateOf(all);
    assert.deepEqual(stateOf([await load(gateway, `all:${seed}`)]), expected, `seed ${seed}`);
    const start = all.slice(0, draw(all.length));
    const known = Y.encodeStateVector(stateOf(start).clocks);
    const { update: rest } = await sync(gateway, `all:${seed}`, known);
    assert.deepEqual(stateOf([...start, rest]), expected, `seed ${seed}`);
  }
});

test('with gateway.yjs_gc off, a snapshot finds deleted text after a compaction', async (t) => {
  const cluster = await Cluster.start('--gateway.yjs_gc', 'false');
  t.after(() => cluster.stop());
  const [doc, text] = [new Y.Doc({ gc: false }), 'x'.repeat(100_000)];
  doc.getText().insert(0, text);
  const snapshot = Y.snapshot(doc);
  doc.getText().delete(0, text.length);
  const socket = await openSocket(cluster.gateway(1), '/v1/yjs/history');
  socket.send(syncMessage(0, Uint8Array.of(0)));
  socket.send(updateMessage(Y.encodeStateAsUpdate(doc)));
  await eventually(async () => {
    socket.send(updateMessage(Y.encodeStateAsUpdate(doc, Y.encodeStateVector(doc))));
    // Updates that arrive during the merge stay in front of its result.
    const entries = await cluster.ask('XRANGE history - +');
    const withText = entries.filter((entry) => JSON.stringify(entry).length > text.length);
    assert.equal(withText.map(([, [kind]]) => kind).join(), 'merged');
  });
  socket.close();
  const loaded = new Y.Doc({ gc: false });
  Y.applyUpdate(loaded, await load(cluster.gateway(2), 'history'));
  assert.equal(Y.createDocFromSnapshot(loaded, snapshot).getText().toString(), text);
});
