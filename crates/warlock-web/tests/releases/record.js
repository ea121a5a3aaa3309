// @ts-check
// What `scripts/web.sh --record` runs. WARLOCKD names the program of the release.

import assert from 'node:assert/strict';
import { listExports } from './exports.js';
import { changedMessages, recordMessages } from './messages.js';
import { readList, writeList } from './records.js';
import { recordStorage } from './storage.js';

const [commit, directory] = process.argv.slice(2);
assert.ok(commit && directory, 'run this with scripts/web.sh --record COMMIT');

console.log('recording the exports');
writeList(commit, 'web-exports.list', await listExports(directory));

console.log('recording the WebSocket messages');
const messages = await recordMessages(readList('messages.list'));
assert.deepEqual(await changedMessages(messages), [], 'add the members that vary to VARYING');
writeList(commit, 'websockets.list', messages);

console.log('recording the storage of a browser');
writeList(commit, 'web-storage.list', await recordStorage(directory));
