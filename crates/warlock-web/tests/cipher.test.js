// The keys of a room are the same with `crypto.subtle`, without it, and in release 0.2.0.

import assert from 'node:assert/strict';
import { createHash, hkdfSync } from 'node:crypto';
import { test } from 'node:test';
import { keysOf, newSecret } from '../dist/room/invitation.js';

test('pages with and without crypto.subtle read each other', async (t) => {
  const [secret, text] = [newSecret(), new TextEncoder().encode('a line')];
  const native = await keysOf(secret);
  const mock = t.mock.getter(Object.getPrototypeOf(crypto), 'subtle', () => undefined);
  const plain = await keysOf(secret);
  mock.mock.restore();
  assert.ok(plain.entries.key instanceof Uint8Array && !(native.entries.key instanceof Uint8Array));
  const links = new Uint8Array(hkdfSync('sha256', secret, 'warlock room', 'links', 32));
  assert.deepEqual(plain.links, links);
  assert.equal(plain.name, createHash('sha256').update(links).digest('hex').slice(0, 32));
  for (const [from, to] of [
    [native, plain],
    [plain, native],
  ]) {
    const sealed = await from.entries.seal('entry', text);
    assert.deepEqual(await to.entries.open('entry', sealed), text);
    assert.equal(await to.entries.open('other', sealed), undefined);
    assert.equal(await to.entries.open('entry', sealed.subarray(0, 5)), undefined);
  }
});
