// What the tests of the web package share.

import { once } from 'node:events';
import WebSocket from 'ws';
import { eventually, PATIENCE_MS, run } from '../../../tests/harness/cluster.mjs';

export * from '../../../tests/harness/cluster.mjs';
export * from '../../../tests/harness/network.mjs';

/** It is added to every seed. scripts/web.sh prints it after a failure. */
const FIRST_SEED = Number(process.env.WARLOCK_SEED ?? 0);

export const range = (count) => Array.from({ length: count }, (_, index) => index);

export const urlsOf = (cluster) => [1, 2, 3].map((node) => cluster.gateway(node));

/** A function that draws a whole number below its argument, the same ones for the same seed. */
export function seeded(seed) {
  let state = Math.imul(FIRST_SEED + seed + 1, 0x9e3779b1);
  return (bound) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * bound);
  };
}

export const clientId = (number, lifeMs = 3_600_000) =>
  `${Date.now() + lifeMs}-${number.toString(16).padStart(16, '0')}`;

/** Runs redis-cli on a node, and returns the lines that it prints. */
export async function redisCli(cluster, node, ...words) {
  const { stdout } = await run('redis-cli', ['-e', '-p', `${cluster.base - 1 + node}`, ...words]);
  return stdout.split('\n').filter(Boolean);
}

/** Waits until all three nodes serve. */
export async function whole(cluster) {
  for (const node of [1, 2, 3]) await eventually(() => cluster.ask('GET any', { node }));
}

/** Kills the master of a cluster that restarts its nodes, and returns its id. */
export async function killMaster(cluster) {
  await whole(cluster);
  const [master] = await cluster.roles();
  cluster.signal(master, 'SIGKILL');
  return master;
}

/**
 * Fails with `what` if the promise does not settle in time.
 * @template T
 * @param {string} what
 * @param {Promise<T>} promise
 * @returns {Promise<T>}
 */
export function inTime(what, promise) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`timed out: ${what}`)), PATIENCE_MS);
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/**
 * A WebSocket that keeps what it gets. `login` is `user:password`.
 * @param {string} gateway
 * @param {string} path
 * @param {{ login?: string, protocols?: string[], origin?: string }} [settings]
 */
export async function openSocket(gateway, path, { login, protocols, ...options } = {}) {
  const url = gateway.replace('http', 'ws') + path;
  const socket = new WebSocket(url, protocols, { auth: login, ...options });
  const got = [];
  socket.on('message', (data, isBinary) => got.push(isBinary ? data : JSON.parse(data)));
  const closed = once(socket, 'close').then(([code, reason]) => `${code} ${reason}`, String);
  await once(socket, 'open');
  socket.on('error', () => {});
  const isRaw = (it) => typeof it === 'string' || it instanceof Uint8Array;
  return {
    got,
    closed,
    raw: socket,
    send: (message) => socket.send(isRaw(message) ? message : JSON.stringify(message)),
    close: () => socket.terminate(),
    /** Removes and returns the first message that fits: a `kind` or `type`, or a function. */
    async next(fits) {
      const test = typeof fits === 'string' ? (it) => (it.kind ?? it.type) === fits : fits;
      while (!got.some(test)) {
        const end = await Promise.race([once(socket, 'message').then(() => {}), closed]);
        if (end && !got.some(test)) throw new Error(`${end} after ${JSON.stringify(got)}`);
      }
      return got.splice(got.findIndex(test), 1)[0];
    },
  };
}
