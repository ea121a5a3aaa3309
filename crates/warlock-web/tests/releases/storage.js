// @ts-check
// Records what a package leaves in localStorage and IndexedDB when a tab closes with unsaved
// changes, and gives that to a tab with another version of the package.

import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { launch, visit } from '../browser.js';
import { clientId, Cluster, inTime, PATIENCE_MS, Relay } from '../harness.js';

const SCRIPT = '/tests/releases/storage-page.js';

/** The expiry time with which the id of a client begins. */
const EXPIRY = /\d{13}(?=-[0-9a-f]{16})/g;

/**
 * @typedef {object} Tab
 * @property {Cluster} cluster
 * @property {Relay} relay The way from the tab to the cluster.
 * @property {import('playwright-core').JSHandle<typeof import('./storage-page.js')>} script
 */

/**
 * The cluster has ana, bob and 10. The tab removes bob, adds eve and adds 5, all offline.
 * @param {string} directory The package, with its `dist`.
 */
export function recordStorage(directory) {
  return withTab(directory, async (tab) => {
    const commands = [
      `SHARED.APPLY guests ${clientId(10)} 1 ADD ana - ADD bob -`,
      `SHARED.APPLY total ${clientId(10)} 1 INCRBY 10`,
    ];
    for (const command of commands) await tab.cluster.ask(command);
    const objects = await openObjects(tab);
    tab.relay.cut();
    await objects.evaluate(({ warlock, guests, total }) => {
      guests.remove('bob');
      guests.add('eve');
      total.increment(5);
      return warlock.close();
    });
    const stored = await tab.script.evaluate((script) => script.readStorage());
    const record = { date: Date.now(), gateway: tab.relay.url, commands, stored };
    return JSON.stringify(record, null, 1).split('\n');
  });
}

/**
 * Returns what a tab with the recorded storage shows offline, and what it then saves.
 * @param {string} directory The package, with its `dist`.
 * @param {string[]} recorded
 */
export function resumeFromStorage(directory, recorded) {
  return withTab(directory, async (tab) => {
    const text = recorded.join('\n');
    const { date, gateway } = JSON.parse(text);
    // Ids expire after a week, so they are moved as if the record had just been made.
    const age = Date.now() - date;
    const fresh = text.replace(EXPIRY, (expiry) => String(Number(expiry) + age));
    const { commands, stored } = JSON.parse(fresh.replaceAll(gateway, tab.relay.url));
    for (const command of commands) await tab.cluster.ask(command);
    await tab.script.evaluate((script, stored) => script.writeStorage(stored), stored);
    tab.relay.cut();
    const objects = await openObjects(tab);
    const offline = await objects.evaluate(({ guests, total }) => ({
      guests: guests.values().sort(),
      total: total.value,
    }));
    tab.relay.isCut = false;
    const saving = objects.evaluate((it) => Promise.all([it.guests.saved(), it.total.saved()]));
    await inTime('saving the changes', saving);
    const guests = (await tab.cluster.ask('SMEMBERS guests')).sort();
    const total = Number(await tab.cluster.ask('GET total'));
    return { offline, saved: { guests, total } };
  });
}

/** @param {Tab} tab */
function openObjects({ script, relay }) {
  const options = { url: relay.url, timeout: PATIENCE_MS };
  return script.evaluateHandle((it, { url, timeout }) => it.openObjects(url, timeout), options);
}

/**
 * @template T
 * @param {string} directory
 * @param {(tab: Tab) => Promise<T>} work
 */
async function withTab(directory, work) {
  const origin = await servePackage(directory);
  const cluster = await Cluster.start('--nodes', '1', '--gateway.origins', origin);
  let browser;
  try {
    browser = await launch();
    const page = await visit(browser, origin);
    const script = await page.evaluateHandle(`import('${SCRIPT}')`);
    return await work({ cluster, script, relay: await Relay.start(cluster.gateway(1)) });
  } finally {
    await Promise.all([browser?.close(), cluster.stop()]);
  }
}

/**
 * Serves an empty page, its script and the modules of a package. Returns their origin.
 * @param {string} directory
 */
async function servePackage(directory) {
  const site = createServer(async ({ url = '/' }, response) => {
    if (!url.endsWith('.js')) return response.setHeader('Content-Type', 'text/html').end();
    const file =
      url === SCRIPT ? new URL('storage-page.js', import.meta.url) : join(directory, url);
    response.setHeader('Content-Type', 'text/javascript').end(await readFile(file));
  });
  await once(site.listen(0, '127.0.0.1').unref(), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (site.address());
  return `http://127.0.0.1:${port}`;
}
