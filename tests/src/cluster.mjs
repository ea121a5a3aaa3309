// A development cluster, for the tests and benchmarks in JavaScript.

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';

/** How long a test waits for anything. It is no target: machines may be very slow. */
export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 60_000);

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

async function isFree(port) {
  const server = createServer().listen(port, '127.0.0.1');
  const isListening = await once(server, 'listening').then(Boolean, () => false);
  if (isListening) await once(server.close(), 'close');
  return isListening;
}

/** A base port below those that the kernel gives to clients. */
export async function freeBasePort() {
  for (;;) {
    const base = 10_000 + Math.floor(Math.random() * 20_000);
    const ports = [0, 100, 200, 300, 400].flatMap((span) =>
      [0, 1, 2, 3].map((it) => base + span + it),
    );
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return base;
  }
}

export class Cluster {
  output = '';

  /** Starts `warlockd dev` with these arguments. */
  static async start(...options) {
    const cluster = new Cluster();
    cluster.base = await freeBasePort();
    cluster.directory = mkdtempSync(join(tmpdir(), 'warlock-dev-'));
    const words = ['dev', '--base-port', cluster.base, '--data-dir', cluster.directory, ...options];
    cluster.process = spawn(process.env.WARLOCKD, words.map(String));
    process.on('exit', () => cluster.process.kill());
    for (const stream of [cluster.process.stdout, cluster.process.stderr]) {
      stream.on('data', (bytes) => (cluster.output += bytes));
    }
    await eventually(() => {
      if (!/^console .*\n/m.test(cluster.output)) throw new Error(cluster.output);
    });
    return cluster;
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
    const program = join(dirname(process.env.WARLOCKD), 'warlock-admin');
    const address = `127.0.0.1:${this.base - 1 + node}`;
    return execFileSync(program, ['--addr', address, ...words], { encoding: 'utf8' });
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
    const restarts = this.output.matchAll(new RegExp(`node ${node} pid (\\d+) restarted`, 'g'));
    const first = /pids=(\S+)/.exec(this.output)[1].split(',')[node - 1];
    process.kill(Number([...restarts].at(-1)?.[1] ?? first), signal);
  }

  async stop() {
    if (this.process.exitCode === null) {
      this.process.kill();
      await once(this.process, 'exit');
    }
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** The path of the browser. */
export function chromiumPath() {
  return process.env.CHROMIUM ?? execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim();
}

/**
 * The path of the browser for tests that hide no tab. Chromium's headless shell has no windows, and
 * opens a page in a quarter of the processor time.
 * @returns {string}
 */
export function windowlessChromiumPath() {
  return process.env.CHROMIUM_SHELL || chromiumPath();
}
