// Unchanged y-websocket and y-webrtc clients. See docs/internals/shared-objects.md.
/* global doc, provider */

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import WebSocket from 'ws';
import { WebsocketProvider } from 'y-websocket';
import * as Y from 'yjs';
import { connect } from 'warlock-web';
import { documentStatus, openDocument, saved } from 'warlock-web/yjs';
import { Stage, visit } from './browser.js';
import {
  Cluster,
  eventually,
  killMaster,
  openSocket,
  PATIENCE_MS,
  range,
  Relay,
  seeded,
  size,
  whole,
} from './harness.js';
import { load, updateMessage } from './yjs-wire.js';

let stage, cluster;
const providers = [];

before(async () => ({ cluster } = stage = await Stage.start()));
afterEach(async () => {
  providers.splice(0).forEach((it) => (it.destroy(), it.doc.destroy()));
  assert.deepEqual(await stage.clear(), []);
});
after(() => stage.stop());

const url = (node, path, of = cluster) => of.gateway(node).replace('http', 'ws') + path;

async function edit(name, node = 1, { protocols = [], of } = {}) {
  const options = { WebSocketPolyfill: WebSocket, disableBc: true, protocols };
  const provider = new WebsocketProvider(url(node, '/v1/yjs', of), name, new Y.Doc(), options);
  providers.push(provider);
  await eventually(() => assert.ok(provider.synced));
  return Object.assign(provider, { text: provider.doc.getText() });
}

/** A provider from `openDocument`, and a function that waits for a status of it. */
async function openTracked(t, name, of = cluster) {
  const warlock = await connect(of.gateway(1), { timeout: PATIENCE_MS, discover: false });
  t.after(() => warlock.close());
  const provider = await openDocument(warlock, WebsocketProvider, name, new Y.Doc());
  providers.push(provider);
  // Otherwise the other providers of this process would get the changes without a gateway.
  provider.disconnectBc();
  provider.disableBc = true;
  const has = (summary, reason = /^null$/) =>
    eventually(() => {
      const { status } = documentStatus(provider);
      assert.equal(status.summary, summary);
      assert.match(`${status.reason}`, reason);
    });
  await has('Saved');
  return { provider, has };
}

const shows = (provider, text) =>
  eventually(() => assert.equal(provider.doc.getText().toString(), text));

test('O8: clients on different nodes converge through kills, and so does a newcomer', async () => {
  // The second tab has both providers, and the third only y-webrtc.
  const tabs = await Promise.all(range(3).map(() => visit(stage.browser, stage.origin)));
  for (const [place, tab] of tabs.entries()) {
    const urls = [
      place < 2 && url(place + 1, '/v1/yjs'),
      place > 0 && url(place + 1, '/v1/signal'),
    ];
    await tab.evaluate(async ([server, signal]) => {
      window.doc = new window.Y.Doc();
      if (server) window.provider = new window.WebsocketProvider(server, 'o8', doc);
      const options = { signaling: [signal], peerOpts: { config: { iceServers: [] } } };
      if (!signal) return;
      window.webrtc = new window.WebrtcProvider('o8-room', doc, options);
      // If two tabs hear each other's announcement, both make an offer, and y-webrtc may never link
      // them. So the next tab joins after this one has heard its own.
      await new Promise((heard) => window.webrtc.signalingConns[0].once('message', heard));
    }, urls);
  }
  // y-webrtc does not repeat a signal that is lost with its node, so the kills wait for the link.
  await tabs[2].waitForFunction(() =>
    [...(window.webrtc.room?.webrtcConns.values() ?? [])].some((it) => it.connected),
  );
  const draw = seeded(8);
  let [length, isKilling] = [0, true];
  const killer = (async () => {
    for (let kills = size(2, 11); kills > 0; kills -= 1) await killMaster(cluster);
    await whole(cluster);
    isKilling = false;
  })();
  while (isKilling || length < 100_000 || (await cluster.ask('XLEN o8')) > length / 1000) {
    const [word, share] = [`${length}\u{1f642} `.padEnd(500, '.'), draw(100) / 100];
    await tabs[draw(3)].evaluate(
      ([word, share]) => {
        const text = doc.getText();
        text.insert(500 * Math.floor((share * text.length) / 500), word);
      },
      [word, share],
    );
    length += word.length;
    await delay(10);
  }
  await killer;
  const texts = await eventually(async () => {
    const all = await Promise.all(tabs.map((tab) => tab.evaluate(() => doc.getText().toString())));
    assert.deepEqual([new Set(all).size, all[0].length], [1, length]);
    return all;
  });
  for (const tab of tabs.slice(0, 2)) await tab.evaluate(() => window.saved(provider));
  await stage.clear();
  assert.ok((await cluster.ask('XRANGE o8 - +')).some(([, [field]]) => field === 'merged'));
  assert.equal((await edit('o8', 3)).text.toString(), texts[0]);
});

test('O8: a malformed or oversized update ends only its own connection', async () => {
  const editor = await edit('malformed', 2);
  const valid = new Y.Doc();
  valid.getText().insert(0, 'kept');
  const mistakes = [
    [updateMessage(Uint8Array.of(1, 1, 9, 0, 200)), /^4400 invalid-message/],
    [updateMessage(Uint8Array.of(255, 255, 255, 255, 15)), /^4400 invalid-message/],
    [Uint8Array.of(0, 0, 5, 255, 255, 255, 255, 15), /^4400 invalid-message/],
    [Uint8Array.of(1, 5, 1, 1, 1, 1, 123), /^4400 invalid-message/],
    [Uint8Array.of(0, 77, 0), /^4400 invalid-message/],
    [updateMessage(Buffer.alloc(25 << 20)), /^4413 message-too-large/],
  ];
  for (const [message, expected] of mistakes) {
    const socket = await openSocket(cluster.gateway(2), '/v1/yjs/malformed');
    socket.send(updateMessage(Y.encodeStateAsUpdate(valid)));
    socket.send(message);
    assert.match(await socket.closed, expected);
  }
  await shows(editor, 'kept');
  assert.equal(editor.wsUnsuccessfulReconnects, 0);
  await shows(await edit('malformed', 3), 'kept');
});

test('whatever mutated update the gateway stores, Yjs can load the document', async () => {
  const source = new Y.Doc();
  source.clientID = 7;
  source.getText().insert(0, 'gr\u{fc}\u{df}e \u{1f642}', { bold: true });
  source.getText().delete(1, 2);
  source
    .getMap('map')
    .set('list', Y.Array.from([1, 'two', { three: [3.5, null] }, Uint8Array.of(4)]));
  source.getMap('map').set('nested', new Y.Map([['key', new Y.Text('inner')]]));
  source.getXmlFragment('xml').insert(0, [new Y.XmlElement('p')]);
  const counts = { stored: 0, refused: 0 };
  for (const seed of range(size(60, 10_000))) {
    const [draw, update] = [seeded(seed), Y.encodeStateAsUpdate(source)];
    for (let flips = 1 + draw(2); flips > 0; flips -= 1) {
      update[draw(update.length)] = draw(2) ? draw(12) : draw(256);
    }
    const socket = await openSocket(cluster.gateway(1), `/v1/yjs/fuzz:${seed}`);
    socket.send(updateMessage(update));
    // The answer to the state vector that a gap would bring.
    socket.send(Uint8Array.of(0, 1, 2, 0, 0));
    socket.send(Uint8Array.of(102, 1));
    const isStored = await socket.next(([type]) => type === 102).then(Boolean, () => false);
    counts[isStored ? 'stored' : 'refused'] += 1;
    socket.close();
    if (!isStored) assert.match(await socket.closed, /^4400/, `seed ${seed}`);
    for (const it of isStored ? [update, await load(cluster.gateway(1), `fuzz:${seed}`)] : []) {
      assert.doesNotThrow(() => Y.applyUpdate(new Y.Doc(), it), `seed ${seed}`);
    }
  }
  assert.ok(counts.stored > 0 && counts.refused > 0, JSON.stringify(counts));
});

test('content is refused exactly if Yjs cannot read it', async () => {
  const [TYPE, XML_HOOK, SUBDOCUMENT, NULL, OBJECT] = [7, 5, 9, 126, 118];
  const cases = [
    [false, TYPE, XML_HOOK],
    [true, TYPE, XML_HOOK, 1, 104],
    [false, SUBDOCUMENT, 1, 103, NULL],
    [true, SUBDOCUMENT, 1, 103, OBJECT, 0],
  ];
  for (const [isValid, kind, ...content] of cases) {
    // One item in the root type "a", and no deletions.
    const update = Uint8Array.of(1, 1, 7, 0, kind, 1, 1, 97, ...content, 0);
    const load = () => Y.applyUpdate(new Y.Doc(), update);
    (isValid ? assert.doesNotThrow : assert.throws)(load);
    const socket = await openSocket(cluster.gateway(1), `/v1/yjs/odd:${content}`);
    socket.send(updateMessage(update));
    socket.send(Uint8Array.of(102, 1));
    assert.equal(await socket.next(([type]) => type === 102).then(Boolean, () => false), isValid);
    socket.close();
  }
});

test('a user without write permission can only read', async () => {
  await cluster.ask('ACL SETUSER viewer on >secret ~* +@read +@connection');
  const login = `warlock.basic.${Buffer.from('viewer:secret').toString('base64url')}`;
  const [editor, viewer] = [await edit('rights'), await edit('rights', 2, { protocols: [login] })];
  viewer.text.insert(0, 'forbidden');
  await assert.rejects(saved(viewer), { code: 'not-saved' });
  editor.text.insert(0, 'allowed');
  await saved(editor);
  await eventually(() => assert.match(viewer.text.toString(), /allowed/));
  await shows(await edit('rights', 3), 'allowed');
});

test('a reader who reconnects is refused only for deletions of its own', async () => {
  const login = `warlock.basic.${Buffer.from('viewer:secret').toString('base64url')}`;
  await cluster.ask('ACL SETUSER viewer on >secret ~* +@read +@connection');
  const [editor, viewer] = [await edit('draft'), await edit('draft', 2, { protocols: [login] })];
  editor.text.insert(0, 'first draft');
  editor.text.delete(0, 6);
  await shows(viewer, 'draft');
  viewer.disconnect();
  viewer.connect();
  await saved(viewer);
  viewer.disconnect();
  viewer.text.delete(0, 1);
  viewer.connect();
  await assert.rejects(saved(viewer), { code: 'not-saved' });
});

test('saved() fails for a destroyed document, and for a provider destroyed offline', async () => {
  const late = await edit('ended');
  late.doc.destroy();
  late.text.insert(0, 'never sent');
  await assert.rejects(saved(late), { code: 'not-saved' });
  const relay = await Relay.start(cluster.gateway(1));
  relay.cut();
  const address = `${relay.url.replace('http', 'ws')}/v1/yjs`;
  const options = { WebSocketPolyfill: WebSocket, disableBc: true };
  providers.push(new WebsocketProvider(address, 'ended', new Y.Doc(), options));
  const waiting = saved(providers.at(-1));
  await eventually(() => assert.equal(providers.at(-1).ws, null));
  providers.at(-1).destroy();
  await assert.rejects(waiting, { code: 'not-saved' });
});

test('awareness reaches a newcomer on another node, and ends with its client', async () => {
  const first = await edit('aware');
  first.awareness.setLocalStateField('name', 'ana');
  const second = await edit('aware', 2);
  const seen = () => second.awareness.getStates().get(first.doc.clientID);
  await eventually(() => assert.deepEqual(seen(), { name: 'ana' }));
  first.shouldConnect = false;
  first.ws.terminate();
  await eventually(() => assert.equal(seen(), undefined));
});

test('openDocument moves to another node', async () => {
  const relay = await Relay.start(cluster.gateway(1));
  const warlock = await connect([relay.url, cluster.gateway(2)], { discover: false });
  const provider = await openDocument(warlock, WebsocketProvider, 'a b/c?', new Y.Doc());
  await saved(provider);
  relay.cut();
  provider.doc.getText().insert(0, 'moved');
  await saved(provider);
  await warlock.close();
  provider.doc.destroy();
  await shows(await edit(encodeURIComponent('a b/c?')), 'moved');
});

test('a document with a refused update is saved after a change that removes it', async (t) => {
  const { provider, has } = await openTracked(t, 'deep');
  const root = provider.doc.getMap('values');
  root.set(
    'inner',
    range(1010).reduce((inner) => [inner], []),
  );
  await assert.rejects(saved(provider), { code: 'not-saved' });
  await has('Refused, 1 unsaved', /^Cannot use deep: the update is malformed/);
  root.set('inner', 'flat');
  await has('Saved');
  assert.equal((await edit('deep', 2)).doc.getMap('values').get('inner'), 'flat');
  provider.disconnect();
  await has('Offline', /disconnected/);
  assert.throws(() => documentStatus(providers.at(-1)), /takes the provider that openDocument/);
});

test('saved() also covers the update of another tab that the own ones build on', async () => {
  const [author, otherTab] = [await edit('gap'), new Y.Doc()];
  otherTab.getText().insert(0, 'A');
  // A provider does not upload what it gets over the BroadcastChannel.
  Y.applyUpdate(author.doc, Y.encodeStateAsUpdate(otherTab), author);
  author.text.insert(1, 'n hour of work');
  await saved(author);
  assert.equal((await edit('gap', 2)).text.toString(), 'An hour of work');
});

test('an update that nobody can show keeps no other client from saving', async () => {
  const [stranger, updates] = [new Y.Doc(), []];
  stranger.on('update', (update) => updates.push(update));
  ['lost', 'orphan'].forEach((word) => stranger.getText().insert(0, word));
  const socket = await openSocket(cluster.gateway(1), '/v1/yjs/orphan');
  socket.send(updateMessage(updates[1]));
  await socket.next(([type, step]) => type === 0 && step === 0);
  socket.close();
  const author = await edit('orphan');
  author.disconnect();
  author.text.insert(0, 'offline');
  author.connect();
  await saved(author);
  const before = await cluster.ask('XLEN orphan');
  author.text.insert(0, 'online ');
  await saved(author);
  assert.equal(await cluster.ask('XLEN orphan'), before + 1);
  assert.equal((await edit('orphan', 2)).text.toString(), 'online offline');
});

test('offline work of any size is uploaded, and a full document can be emptied', async (t) => {
  const of = await Cluster.start('--nodes', size(1, 3), '--client.request_timeout_ms', PATIENCE_MS);
  t.after(() => of.stop());
  const { provider: author, has } = await openTracked(t, 'album', of);
  const pictures = author.doc.getMap('pictures');
  author.disconnect();
  range(2).forEach((it) => pictures.set(`${it}`, new Uint8Array(11 << 20)));
  author.connect();
  await saved(author);
  pictures.set('too much', new Uint8Array(3 << 20));
  await assert.rejects(saved(author), { code: 'not-saved' });
  await has('Refused, 1 unsaved', /^Cannot use album: a document has at most/);
  pictures.delete('0');
  await saved(author);
  await has('Saved');
  const { doc: seen } = await edit('album', size(1, 2), { of });
  assert.deepEqual([...seen.getMap('pictures').keys()].sort(), ['1', 'too much']);
  // Only a write starts a compaction, and not while an earlier one runs.
  const deletions = Y.encodeStateAsUpdate(author.doc, Y.encodeStateVector(author.doc));
  await eventually(async () => {
    author.ws.send(updateMessage(deletions));
    assert.ok((await of.ask('MEMORY USAGE album')) < 20 << 20);
  });
});

test('parameters, messages and awareness meant for other servers end nothing', async () => {
  const [author, reader] = [await edit('habits?name=ana&x=%'), await edit('habits', 2)];
  const { ws } = author;
  ws.send(Uint8Array.of(77, 1, 2));
  author.awareness.setLocalState({ picture: 'A'.repeat(40_000) });
  author.text.insert(0, 'link', { title: 'Party \u{1f389}'.slice(0, 7) });
  await shows(reader, 'link');
  assert.equal(author.ws, ws);
});

test('a crowd joins with at most twice the messages of the reference server', async (test) => {
  const [crowd, count] = [[], size(12, 50)];
  // The reference server sends each state, and each renewal of it, once to every client.
  let [messages, reference] = [0, 0];
  class Counting extends WebSocket {
    constructor(...parameters) {
      super(...parameters);
      this.on('message', (data) => {
        const [type, , states] = new Uint8Array(data);
        messages += type === 1 && states > 0;
      });
    }
  }
  while (crowd.length < count) {
    const options = { WebSocketPolyfill: Counting, disableBc: true };
    const address = url(1 + (crowd.length % 3), '/v1/yjs');
    providers.push(new WebsocketProvider(address, 'crowd', new Y.Doc(), options));
    const { awareness } = providers.at(-1);
    awareness.setLocalState({ name: crowd.length });
    reference += crowd.push(awareness);
    awareness.on('update', (_, origin) => (reference += origin === 'local' ? crowd.length : 0));
    await eventually(() => assert.ok(crowd.every((it) => it.getStates().size === crowd.length)));
  }
  test.diagnostic(`${count} clients: ${messages} messages; the reference sends ${reference}`);
  assert.ok(messages <= 2 * reference);
});
