// The actor of this client, for both transports: see crates/warlock-python/tests/actors.py.

import { execFileSync, execSync } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { mock } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { connect, WarlockError } from 'warlock-web';

/** @typedef {import('warlock-web').Section} Section */

const settings = JSON.parse(process.argv[2]);
const { addresses, name } = settings;
const options = {
  ttl: 1000 * settings.ttl,
  maxHold: 1000 * (settings.max_hold ?? Infinity),
  shared: settings.shared,
  permits: settings.permits ?? undefined,
};

const ofSection = settings.reads ? { ...options, reads: [name] } : options;

/** @type {import('warlock-web').LockEvent[]} */
const events = [];

/** @param {string} credentials */
function open(credentials) {
  const [discover, timeout] = [settings.discover ?? undefined, 1000 * settings.timeout];
  return connect(addresses, { credentials, discover, timeout, onEvent: (it) => events.push(it) });
}

// The threads of libuv's pool start with its first job and never end, so tests must not count them.
await readFile(import.meta.filename);

let warlock = await open(settings.credentials).catch((error) => {
  console.log(String(error));
  process.exit(1);
});

/** @type {import('warlock-web').Lock} */
let lock;
/** @type {Promise<typeof lock>} */
let waiter;

/** @type {Record<string, (argument: string) => Promise<unknown>>} */
const actions = {
  async request(seconds) {
    waiter = warlock.lock(name, { ...options, wait: seconds ? 1000 * Number(seconds) : Infinity });
    waiter.catch(() => undefined);
  },
  token: async () => (lock = await waiter).token,
  held: async () => !lock.signal.aborted,
  async why() {
    if (!lock.signal.aborted) await once(lock.signal, 'abort');
    return lock.signal.reason.message;
  },
  count: () => lock.guard('INCR', name),
  async burst(count) {
    const calls = Array.from({ length: Number(count) }, () => lock.guard('INCR', name));
    return (await Promise.allSettled(calls)).filter((it) => it.status === 'fulfilled').length;
  },
  read: () => lock.guard('GET', name),
  add() {
    const work = async (/** @type {Section} */ section) => {
      const count = Number(await section.read('GET', name)) + 1;
      section.write('INCR', name);
      return count;
    };
    return warlock.section(name, work, ofSection);
  },
  section(steps) {
    const work = async (/** @type {Section} */ section) => {
      for (const [method, ...args] of steps.split(';').map((it) => it.split(' '))) {
        await section[method](...args.map((it) => (it[0] === '#' ? Number(it.slice(1)) : it)));
      }
    };
    return warlock.section(name, work, ofSection);
  },
  async once(argument) {
    const [seconds, path] = argument.split(' ');
    const failure = new Error('the work has failed');
    const work = async (/** @type {Section} */ section) => {
      let word;
      while (!(word = await readFile(path, 'utf8'))) await setTimeout(20);
      if (word === 'fail') throw failure;
      if (word !== 'succeed') section.write('INCR', name);
      if (word === 'miswrite') section.write('INCR', name, 'further');
    };
    const ofJob = { ttl: options.ttl, maxHold: options.maxHold, reads: ofSection.reads };
    return warlock.once(name, Math.round(1000 * Number(seconds)), work, ofJob).then(
      (hasRun) => (hasRun ? 'ran' : 'skipped'),
      (error) => (error === failure ? 'failed' : Promise.reject(error)),
    );
  },
  events: async () =>
    events.map((it) => `${it.kind} ${it.token} ${it.waited} ${it.held}`).join(';'),
  misuse: () => lock.guard('LOCK.CHECK', name, 1),
  release: () => lock.release(),
  async login(path) {
    const other = await open(path);
    await other.withLock(name, () => undefined, options).finally(() => other.close());
  },
  drop: async () => void (warlock = await warlock.close().then(() => open(settings.credentials))),
  close: () => warlock.close(),
  idle: async () => undefined,
  block: async () => void execSync('echo ok; read line', { stdio: 'inherit' }),
  async hog() {
    // Opening a pipe without a writer occupies a thread of libuv's pool.
    const pipe = `${settings.credentials}.${process.pid}.pipe`;
    execFileSync('mkfifo', [pipe]);
    for (let threads = 0; threads < 4; threads += 1) void readFile(pipe);
  },
  async crash() {
    // The task that renews a session calls this method before each renewal.
    const crashed = new Promise((resolve) => {
      const fail = () => {
        resolve(undefined);
        throw new Error('an unforeseen error');
      };
      mock.method(warlock.election(name).locker.locks.sessions.standby, 'cover', fail, {
        times: 1,
      });
    });
    await crashed;
  },
  async fail() {
    const work = (/** @type {typeof lock} */ it) => Promise.reject((lock = it));
    await warlock.withLock(name, work, options).catch(() => undefined);
  },
};

/** @param {unknown} error */
function describe(error) {
  if (error instanceof TypeError || error instanceof RangeError) return `invalid ${error.message}`;
  if (!(error instanceof WarlockError)) throw error;
  const { code, detail, outcome, failedWrite } = error;
  if (failedWrite !== undefined && outcome === 'not-executed') return `aborted ${failedWrite}`;
  if (['NOPERM', 'NOAUTH', 'WRONGPASS'].includes(code)) return 'denied';
  if (outcome === 'unknown') return 'unknown';
  if (code === 'lock-held') return 'busy';
  if (['unreachable', 'CLUSTERDOWN', 'LOADING', 'UNKNOWN'].includes(code)) return 'unavailable';
  const isLost = (code === 'FENCED' && !lock.isHeld) || ['lost', 'closed'].includes(code);
  return isLost ? 'lost' : `${code} ${detail}`;
}

for await (const line of createInterface({ input: process.stdin })) {
  const [action, ...rest] = line.split(' ');
  console.log(String((await actions[action](rest.join(' ')).catch(describe)) ?? 'ok'));
}
await warlock.close();
