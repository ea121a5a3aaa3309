// @ts-check
// Pages for the last release keep working, and what any release has stored in a browser opens: see
// docs/internals/releases.md.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { listExports } from './releases/exports.js';
import { changedMessages } from './releases/messages.js';
import { readList, releases } from './releases/records.js';
import { resumeFromStorage } from './releases/storage.js';

const PACKAGE = fileURLToPath(new URL('..', import.meta.url));

for (const commit of releases('web-exports.list')) {
  test(`the package has every export of ${commit}`, async () => {
    const current = await listExports(PACKAGE);
    const lost = readList(`${commit}/web-exports.list`).filter((fact) => !current.includes(fact));
    assert.deepEqual(lost, []);
  });

  test(`the gateway sends the WebSocket messages of ${commit}`, async () => {
    const changed = await changedMessages(readList(`${commit}/websockets.list`));
    assert.deepEqual(changed, []);
  });
}

for (const commit of releases('web-storage.list')) {
  test(`changes that ${commit} left in a browser are shown and saved`, async () => {
    const expected = { guests: ['ana', 'eve'], total: 15 };
    const found = await resumeFromStorage(PACKAGE, readList(`${commit}/web-storage.list`));
    assert.deepEqual(found, { offline: expected, saved: expected });
  });
}

test('a changed WebSocket message is reported with its step', async () => {
  const recorded = ['open /v1/signal\t{}', 'send {"type":"ping"}', 'receive pong\t{"gone":1}'];
  assert.deepEqual(await changedMessages(recorded), [
    'websocket step 3, receive pong: was {"gone":1}, is {"type":"pong"}',
  ]);
});
