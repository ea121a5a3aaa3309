// All three clients accept and refuse the same credentials files.

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Credentials } from '../dist/client/credentials.js';

const LIST = new URL('../../../tests/clients/credentials.json', import.meta.url);

test('a credentials file means the same to every client', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'warlock-credentials-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const credentials = join(directory, 'app.credentials');
  for (const { text, login } of JSON.parse(readFileSync(LIST, 'utf8'))) {
    writeFileSync(credentials, text);
    const read = () => Credentials.read({ credentials });
    if (login === null) {
      assert.throws(read, TypeError, text);
    } else {
      const { user = null, password } = read().current();
      assert.deepEqual([user, password], login);
    }
  }
});
