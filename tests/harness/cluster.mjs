// Real nodes, for all tests and benchmarks in JavaScript.

import assert from 'node:assert/strict';
import { execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';

/** How long a test waits for anything. It is no target: machines may be very slow. */
export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 60_000);

/** A size or duration: the first for every run, the second with FULL=1. */
export const size = (short, full) => (process.env.FULL ? full : short);

export const run = promisify(execFile);

export const adminPath = () => join(dirname(process.env.WARLOCKD), 'warlock-admin');

/** Calls `probe` until it no longer throws, and returns its result. */
export async function eventually(probe, patienceMs = PATIENCE_MS) {
  for (const end = Date.now() + patienceMs; ; await delay(50)) {
    try {
      return await probe();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** Starts a process that collects its `output`. `said` waits for a match in it, and returns it. */
export function start([program, ...words], variables = {}) {
  const child = spawn(program, words.map(String), { env: { ...process.env, ...variables } });
  child.output = '';
  for (const it of [child.stdout, child.stderr]) it.on('data', (text) => (child.output += text));
  child.said = (pattern) =>
    eventually(() => pattern.exec(child.output) ?? assert.fail(`no ${pattern} in ${child.output}`));
  return child;
}

export class Cluster {
  /** What flags do not set. With these, a busy machine causes no election and no timeout. */
  static settings = {
    WARLOCK_CONSENSUS_LEASE_MS: 2000,
    WARLOCK_CONSENSUS_HEARTBEAT_MS: 250,
    WARLOCK_CLIENT_REQUEST_TIMEOUT_MS: 5000,
    WARLOCK_CLIENT_POLLING_US: 0,
    WARLOCK_DURABILITY_MODE: 'os',
    WARLOCK_WAL_SEGMENT_BYTES: '4mb',
  };

  /** Gives further clusters the settings of production, for a benchmark. */
  static useDefaults() {
    // Without it, `warlockd dev` makes the log of a temporary cluster small.
    Cluster.settings = { WARLOCK_WAL_SEGMENT_BYTES: '64mb' };
  }

  /** Starts `warlockd dev` with these arguments. It reserves its ports while it runs. */
  static async start(...options) {
    const words = [process.env.WARLOCKD, 'dev', '--base-port', 0, ...options];
    const cluster = Object.assign(new Cluster(), { process: start(words, Cluster.settings) });
    process.on('exit', () => cluster.process.kill());
    const [, base, pids, url] = await cluster.process.said(
      /^ready .* clients=[\d.]+:(\d+).* pids=(\S+)[^]*^console (\S+)\/ui\/\n/m,
    );
    return Object.assign(cluster, { base: Number(base), pids: pids.split(','), console: url });
  }

  gateway(node) {
    return `http://127.0.0.1:${this.base + 299 + node}`;
  }

  /** Runs a command, or a list of them, over HTTP. `login` is `user:password`. */
  async send(body, { node = 1, login = this.login } = {}) {
    const response = await fetch(`${this.gateway(node)}/v1/command`, {
      method: 'POST',
      headers: login ? { Authorization: `Basic ${btoa(login)}` } : {},
      body: JSON.stringify(body),
    });
    const answer = await response.json();
    if (!response.ok || answer.error) throw new Error(JSON.stringify(answer));
    return answer.results ?? answer.result;
  }

  /** Runs the command with the words of `line`. */
  ask(line, options) {
    return this.send(line.split(' '), options);
  }

  /** A connection to the client port, whose replies are dropped. */
  async connect(node) {
    const socket = connect(this.base - 1 + node, '127.0.0.1');
    await once(socket, 'connect');
    return socket.on('error', () => {}).resume();
  }

  /** Runs `warlock-admin`, and returns its output. */
  admin(node, ...words) {
    const address = `127.0.0.1:${this.base - 1 + node}`;
    return execFileSync(adminPath(), ['--addr', address, ...words], { encoding: 'utf8' });
  }

  /** The id of the master, and then those of the followers. */
  roles(node = 1) {
    return eventually(async () => {
      const { master, nodes } = JSON.parse(await this.ask('WARLOCK STATUS', { node }));
      if (master === null) throw new Error('there is no master');
      return [master, ...nodes.map((it) => it.id).filter((id) => id !== master)];
    });
  }

  signal(node, signal) {
    const pattern = new RegExp(`node ${node} pid (\\d+) restarted`, 'g');
    const restarts = [...this.process.output.matchAll(pattern)];
    process.kill(Number(restarts.at(-1)?.[1] ?? this.pids[node - 1]), signal);
  }

  async stop() {
    if (this.process.kill()) await once(this.process, 'exit');
  }
}

/** @param {string} program */
export const which = (program) => spawnSync('which', [program], { encoding: 'utf8' }).stdout.trim();

/**
 * The options that launch Chromium. Its headless shell opens a page in a quarter of the processor
 * time, but has no windows, and so cannot hide a tab.
 * @returns {{ executablePath: string, args: string[] }}
 */
export function chromiumOptions({ hidesTabs = false } = {}) {
  const { CHROMIUM, CHROMIUM_SHELL = !CHROMIUM && which('chromium-headless-shell') } = process.env;
  const executablePath = (!hidesTabs && CHROMIUM_SHELL) || CHROMIUM || which('chromium');
  assert.ok(executablePath, 'there is no chromium: run scripts/setup, or set CHROMIUM');
  return { executablePath, args: ['--disable-gpu', '--disable-quic'] };
}
