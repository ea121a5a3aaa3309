// The client on the client ports: the tests of client.test.js, RESP, serials and races.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Nodes } from '../dist/client/nodes.js';
import { decodeResp } from '../dist/client/resp/decoder.js';
import { Encoder } from '../dist/client/resp/encoder.js';
import { Serials } from '../dist/client/serials.js';
import './client.test.js?resp';
import { inTime, range, seeded } from './harness.js';

/** The replies and pushes in these bytes, which arrive in pieces of `size`. */
function decoded(text, size) {
  const [bytes, found] = [Buffer.from(text, 'latin1'), []];
  const state = {
    open: [],
    utf8: new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }),
    toError: (error) => ({ error }),
    onReply: (reply) => found.push(reply),
    onPush: (push) => found.push({ push }),
  };
  const buffer = Buffer.alloc(size + 1);
  for (let start = 0; start < bytes.length; start += size) {
    decodeResp(state, buffer, bytes.copy(buffer.fill(0), 0, start, start + size));
  }
  return found;
}

test('replies are decoded from pieces of any size', () => {
  const cases = [
    ['+OK\r\n', 'OK'],
    ['-ERR \xc3\xbc\r\n', { error: 'ERR \u{fc}' }],
    ['$0\r\n\r\n', ''],
    [':9007199254740991\r\n', 2 ** 53 - 1],
    [':-2\r\n', -2],
    [',3\r\n', 3],
    ['$-1\r\n', null],
    ['!5\r\nERR \xff\r\n', { error: 'ERR \u{fffd}' }],
    ['$5\r\n\xef\xbb\xbf\r\n\r\n', '\u{feff}\r\n'],
    ['$2\r\n\xff\x00\r\n', Uint8Array.of(255, 0)],
    ['=6\r\ntxt:hi\r\n', 'hi'],
    ['>2\r\n+session\r\n:1\r\n', { push: ['session', 1] }],
    [
      '*6\r\n:9007199254740993\r\n,-inf\r\n,0.5\r\n#t\r\n_\r\n*0\r\n',
      [2n ** 53n + 1n, '-inf', 0.5, true, null, []],
    ],
    ['%1\r\n+__proto__\r\n~1\r\n:1\r\n', JSON.parse('{"__proto__": [1]}')],
    ['%1\r\n:1\r\n%0\r\n', new Map([[1, {}]])],
  ];
  const [text, expected] = [cases.map((it) => it[0]).join(''), cases.map((it) => it[1])];
  for (const index of range(text.length)) assert.deepEqual(decoded(text, index + 1), expected);
});

test('bytes that are not RESP are refused', () => {
  const long = `+${'x'.repeat(2 ** 20)}`;
  for (const text of ['HTTP/1.1 400\r\n', '$x\r\n', '$9999999999\r\n', ':x\r\n', long]) {
    assert.throws(() => decoded(text, 4096));
  }
  assert.throws(() => decoded('*1\r\n'.repeat(2000), 4096), /nested/);
});

test('a later command changes no bytes that a socket may still hold', () => {
  const [encoder, draw] = [new Encoder(), seeded(0)];
  const argument = () => {
    const length = [0, 9, 10, 99, 100, 128, 129, draw(100), draw(9000)][draw(9)];
    const end = ['', '\u{fc}', '\u{100}', '\u{1f642}'][draw(4)];
    return draw(4) === 0 ? new Uint8Array(length).fill(draw(256)) : 'x'.repeat(length) + end;
  };
  const bulk = (it) => [`$${Buffer.byteLength(it)}\r\n`, it, '\r\n'];
  const writes = range(500).map(() => {
    const commands = range(1 + draw(4)).map(() => range(1 + draw(11)).map(argument));
    commands.forEach((it) => encoder.add(it));
    const parts = commands.flatMap((it) => [`*${it.length}\r\n`, ...it.flatMap(bulk)]);
    return [encoder.take(), Buffer.concat(parts.map((it) => Buffer.from(it)))];
  });
  for (const [taken, expected] of writes) assert.ok(expected.equals(taken));
});

test('a call beyond the window of serials waits for the oldest one', async () => {
  const serials = new Serials(1, () => assert.fail('no outcome is unknown'), new Set());
  assert.equal(await serials.take(4096, Infinity), 1);
  await serials.track(2, Promise.resolve([]));
  await assert.rejects(serials.take(1, performance.now()), { code: 'unreachable' });
  const later = serials.take(2, Infinity);
  await serials.track(1, Promise.resolve([]));
  assert.deepEqual([await later, serials.lowest], [4097, 3]);
});

test('races that share the timer each hedge and expire, in any order of their ends', async () => {
  const nodes = new Nodes(['redis://127.0.0.1:1', 'redis://127.0.0.1:2']);
  const silent = () => new Promise(() => undefined);
  const race = (ask, rules) => nodes.race(ask, { hedgeMs: 2 ** 30, timeoutMs: Infinity, ...rules });
  const ending = new AbortController();
  const endless = race(silent, { signal: ending.signal }).catch((error) => error.code);
  const ends = range(30).map((turn) => {
    let asked = 0;
    const second = async () => ((asked += 1) === 2 ? 'answered' : silent());
    const ms = 1 + ((turn * 7) % 30);
    if (turn % 2 === 0) return race(second, { hedgeMs: ms });
    return race(silent, { timeoutMs: ms }).catch((error) => error.outcome);
  });
  assert.deepEqual(
    await inTime('the races', Promise.all(ends)),
    range(30).map((turn) => (turn % 2 === 0 ? 'answered' : 'unknown')),
  );
  ending.abort();
  assert.deepEqual([await endless, nodes.races.all], ['aborted', []]);
});
