// A development cluster and a browser, for the tests, the screenshots and the benchmark.

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { chromium } from 'playwright-core';

/** How long a test waits for anything. It is no target: machines may be very slow. */
export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 60_000);

/** Calls `probe` until it no longer throws, and returns its result. */
export async function eventually(probe) {
  for (const end = Date.now() + PATIENCE_MS; ; await delay(50)) {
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
async function freeBasePort() {
  for (;;) {
    const base = 10_000 + Math.floor(Math.random() * 20_000);
    const ports = [0, 100, 200, 300].flatMap((span) => [0, 1, 2, 3].map((it) => base + span + it));
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return base;
  }
}

export class Cluster {
  output = '';

  /** Starts `warlockd dev` with these arguments. */
  static async start(...options) {
    const cluster = new Cluster();
    cluster.base = await freeBasePort();
    cluster.directory = mkdtempSync(join(tmpdir(), 'warlock-console-'));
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

export function launch() {
  const executablePath =
    process.env.CHROMIUM ?? execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim();
  return chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic'] });
}

/**
 * Opens a view in a new browser context. `page.faults` collects uncaught errors, violations of the
 * content security policy, dialogs of the browser, and requests to another origin.
 */
export async function open(browser, gateway, view, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 860 }, ...options });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = Object.assign(await context.newPage(), { faults: [] });
  page.on('pageerror', (error) => page.faults.push(error.stack));
  page.on('dialog', (dialog) => dialog.dismiss().then(() => page.faults.push('a dialog')));
  page.on('console', (message) => {
    if (/Content Security|Trusted/i.test(message.text())) page.faults.push(message.text());
  });
  page.on('request', (request) => {
    if (!request.url().startsWith(gateway)) page.faults.push(`a request to ${request.url()}`);
  });
  await page.goto(`${gateway}/ui/#/${view}`);
  return page;
}

/** Goes to another view, and waits until all its parts have loaded. */
export async function visit(page, view) {
  await page.evaluate(async (hash) => {
    if (location.hash === hash) return;
    const changed = new Promise((done) => addEventListener('hashchange', done, { once: true }));
    location.hash = hash;
    await changed;
  }, `#/${view}`);
  await page.waitForFunction(
    () => document.querySelector('h1') && !document.querySelector('main .loading'),
  );
}

/** Waits until the page shows this text. */
export const sees = (page, text) => page.getByText(text).first().waitFor();

export const press = (page, name) => page.getByRole('button', { name }).first().click();

/** Presses a button of the open dialog. */
export const confirm = (page, name) =>
  page.getByRole('dialog').getByRole('button', { name, exact: true }).click();

export async function logIn(page, user, password) {
  await page.getByLabel('User', { exact: true }).fill(user);
  await page.getByLabel('Password').fill(password);
  await page.keyboard.press('Enter');
}

/** Writes `keys` keys, takes `locks` locks, and makes a string `large` of so many MiB. */
export async function fill(cluster, { keys, locks, mebibytes }) {
  const script = (call) => `for i = ARGV[1], ARGV[2] do redis.call(${call}) end`;
  const parts = [
    [keys, script("'SET', 'user:' .. i % 100 .. ':' .. i, 'value'")],
    [locks, script("'LOCK.ACQUIRE', 'job:' .. i, 'worker-' .. i, 'PX', 3600000")],
  ];
  for (const [total, source] of parts) {
    for (let first = 1; first <= total; first += 2000) {
      await cluster.send(['EVAL', source, 0, first, Math.min(total, first + 1999)]);
    }
  }
  await cluster.send(['SETRANGE', 'large', mebibytes * 2 ** 20 - 3, 'end']);
}
