// A page that replays an operation in place gets the state of the page that runs it on a copy.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AppState } from '../dist/app/state.js';
import { toJson } from '../dist/util.js';
import { range, seeded, size } from './harness.js';

const VALUES = [
  () => 1,
  () => -0,
  () => NaN,
  () => undefined,
  () => new Date(0),
  () => new Map([[1, 2]]),
  () => () => 1,
  () => 1n,
  () => ({ b: [1, undefined], 2: {} }),
  () => [[], {}],
  () => 'x'.repeat(300_000),
];

const KEYS = ['a', 'b', '0', '2', '7', 'length', 'toJSON', '__proto__', 'constructor'];

/** A few random changes, which are the same whenever it runs. */
const operation = (seed) => (state) => {
  const draw = seeded(seed);
  const pick = (list) => list[draw(list.length)];
  const node = (from = state, depth = draw(4)) => {
    const inner = Object.values(from).filter((it) => typeof it === 'object' && it);
    return depth && inner.length ? node(pick(inner), depth - 1) : from;
  };
  const value = () => (draw(3) ? pick(VALUES)() : node());
  const list = (run) => (it) => Array.isArray(it) && run(it);
  const changes = [
    (it) => (it[pick(KEYS.slice(0, 8))] = value()),
    (it) => (it[pick(KEYS.slice(0, 5))] = value()),
    (it) => (it.a = { ...node() }),
    (it) => (it.b = structuredClone(node())),
    (it) => (it.b = [node() === it, node() === it.a, toJson(it)?.length]),
    (it) => delete it[pick(KEYS)],
    (it) => draw(8) || Object.freeze(it),
    list((it) => it.push(value())),
    list((it) => it.unshift(value(), value())),
    list((it) => it.splice(draw(3), 1)),
    list((it) => it.reverse()),
    list((it) => (it.length = draw(5))),
    () => draw(4) || assert.fail(),
  ];
  range(1 + draw(3)).forEach(() => pick(changes)(node()));
};

// It comes first, because it measures the peak memory of the process.
test('an operation that makes a cycle fails, and takes little memory', () => {
  const text = JSON.stringify({ notes: 'x'.repeat(20_000), tickets: [] });
  const cycles = [
    (it) => it.tickets.push(it),
    (it) => {
      const own = JSON.parse(text);
      own.tickets.push(own);
      it.tickets.push(own);
    },
  ];
  const before = process.resourceUsage().maxRSS;
  for (const step of cycles) {
    const state = new AppState(text);
    assert.throws(() => state.run('operation', step), /circular/);
    state.replay(step);
    assert.equal(state.text, text);
  }
  const grownKib = process.resourceUsage().maxRSS - before;
  assert.ok(grownKib < 100 * 1024, `${grownKib} KiB`);
});

test('random operations give the same state in place as on a copy', () => {
  for (const seed of range(size(20, 5000))) {
    const [copied, replayed] = range(2).map(() => new AppState('{"a":[{},[1]],"b":{"a":{}}}'));
    for (const step of range(40).map((it) => operation(seed * 40 + it))) {
      replayed.replay(step);
      try {
        copied.run('operation', step);
      } catch {
        // It has changed nothing.
      }
    }
    assert.ok(replayed.text === copied.text, `seed ${seed}`);
  }
});

test('replayed operations do not read what they leave alone', (t) => {
  const state = new AppState(JSON.stringify({ guests: range(1000).map((id) => ({ id })) }));
  const parse = t.mock.method(JSON, 'parse');
  range(400).forEach((id) => state.replay((it) => (it.guests[id].here = true)));
  assert.equal(parse.mock.calls.filter((call) => call.arguments[0].length > 100).length, 1);
  assert.equal(state.text.split('here').length, 401);
});
