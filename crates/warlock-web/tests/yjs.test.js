// Unchanged y-websocket and y-webrtc clients: the check O8 of docs/internals/shared-objects.md.
/* global doc, provider */

import assert from 'node:assert/strict';
import { after, afterEach, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import WebSocket from 'ws';
import { WebsocketProvider } from 'y-websocket';
import * as Y from 'yjs';
import { connect } from '../dist/index.js';
import { openDocument, saved } from '../dist/yjs.js';
import { Stage, visit } from './browser.js';
import {
  eventually,
  killMaster,
  openSocket,
  range,
  Relay,
  seeded,
  size,
  whole,
} from './harness.js';

let stage, cluster;
const providers = [];

before(async () => ({ cluster } = stage = await Stage.start()));
afterEach(async () => {
  providers.splice(0).forEach((it) => (it.destroy(), it.doc.destroy()));
  assert.deepEqual(await stage.clear(), []);
});
after(() => stage.stop());

const url = (node, path) => cluster.gateway(node).replace('http', 'ws') + path;

async function edit(name, node = 1, protocols = []) {
  const options = { WebSocketPolyfill: WebSocket, disableBc: true, protocols };
  const provider = new WebsocketProvider(url(node, '/v1/yjs'), name, new Y.Doc(), options);
  providers.push(provider);
  await eventually(() => assert.ok(provider.synced));
  return Object.assign(provider, { text: provider.doc.getText() });
}

const shows = (provider, text) =>
  eventually(() => assert.equal(provider.doc.getText().toString(), text));

function updateMessage(update) {
  const length = [0, 7, 14, 21].map(
    (shift) => ((update.length >> shift) & 127) | (shift < 21 ? 128 : 0),
  );
  return Buffer.concat([Uint8Array.of(0, 2, ...length), update]);
}

test('O8: clients on different nodes converge through kills, and so does a newcomer', async () => {
  // The second tab has both providers, and the third only y-webrtc.
  const tabs = await Promise.all(range(3).map(() => visit(stage.browser, stage.origin)));
  for (const [place, tab] of tabs.entries()) {
    const urls = [
      place < 2 && url(place + 1, '/v1/yjs'),
      place > 0 && url(place + 1, '/v1/signal'),
    ];
    await tab.evaluate(([server, signal]) => {
      window.doc = new window.Y.Doc();
      if (server) window.provider = new window.WebsocketProvider(server, 'o8', doc);
      const options = { signaling: [signal], peerOpts: { config: { iceServers: [] } } };
      if (signal) window.webrtc = new window.WebrtcProvider('o8-room', doc, options);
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
    [Uint8Array.of(77), /^4400 invalid-message/],
    [updateMessage(Buffer.alloc(9 << 20)), /^4413 message-too-large/],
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
  for (const seed of range(size(200, 10_000))) {
    const [draw, update] = [seeded(seed), Y.encodeStateAsUpdate(source)];
    for (let flips = 1 + draw(2); flips > 0; flips -= 1) {
      update[draw(update.length)] = draw(2) ? draw(12) : draw(256);
    }
    const socket = await openSocket(cluster.gateway(1), `/v1/yjs/fuzz:${seed}`);
    socket.send(updateMessage(update));
    socket.send(Uint8Array.of(102, 1));
    const isStored = await socket.next(([type]) => type === 102).then(Boolean, () => false);
    counts[isStored ? 'stored' : 'refused'] += 1;
    socket.close();
    if (isStored) assert.doesNotThrow(() => Y.applyUpdate(new Y.Doc(), update), `seed ${seed}`);
    else assert.match(await socket.closed, /^4400/, `seed ${seed}`);
  }
  assert.ok(counts.stored > 0 && counts.refused > 0, JSON.stringify(counts));
});

test('what yrs reads differently from Yjs is refused, and a subdocument is not', async () => {
  const [TYPE, XML_HOOK, SUBDOCUMENT, NULL, OBJECT] = [7, 5, 9, 126, 118];
  const cases = [
    [false, TYPE, XML_HOOK],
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
  const [editor, viewer] = [await edit('rights'), await edit('rights', 2, [login])];
  viewer.text.insert(0, 'forbidden');
  await assert.rejects(saved(viewer), { code: 'not-saved' });
  editor.text.insert(0, 'allowed');
  await saved(editor);
  await eventually(() => assert.match(viewer.text.toString(), /allowed/));
  await shows(await edit('rights', 3), 'allowed');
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
  const warlock = await connect([relay.url, cluster.gateway(2)]);
  const provider = await openDocument(warlock, WebsocketProvider, 'a b/c?', new Y.Doc());
  await saved(provider);
  relay.cut();
  provider.doc.getText().insert(0, 'moved');
  await saved(provider);
  await warlock.close();
  provider.doc.destroy();
  await shows(await edit(encodeURIComponent('a b/c?')), 'moved');
});
