// Chromium, and a page of another origin than the gateways that has the package.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { fileURLToPath } from 'node:url';
import { chromium } from 'playwright-core';
import {
  addDefaultRoute,
  chromiumOptions,
  Cluster,
  PATIENCE_MS,
  Relay,
  urlsOf,
} from './harness.js';

await addDefaultRoute();

export const launch = (options = chromiumOptions()) => chromium.launch(options);

/** Opens a URL on a device of its own. `page.faults` collects uncaught errors and dialogs. */
export async function visit(browser, url, options = {}) {
  const context = await browser.newContext(options);
  context.setDefaultTimeout(PATIENCE_MS);
  const page = Object.assign(await context.newPage(), { faults: [] });
  page.on('pageerror', (error) => page.faults.push(error.stack));
  page.on('dialog', (dialog) => dialog.dismiss().then(() => page.faults.push('a dialog')));
  await page.goto(url);
  return page;
}

/** The files of a site whose page runs this script. */
export async function siteFiles(page = 'page.js') {
  const { build } = await import('vite');
  const input = fileURLToPath(new URL(page, import.meta.url));
  const options = { write: false, minify: false, assetsDir: '', rollupOptions: { input } };
  const { output } = await build({ configFile: false, logLevel: 'silent', build: options });
  const script = `<script type="module" src="${output[0].fileName}"></script>`;
  const files = output.map(({ fileName, code, source }) => [fileName, code ?? source]);
  return { 'index.html': `<link rel="icon" href="data:,">${script}`, ...Object.fromEntries(files) };
}

/** Serves that site. */
export async function serveSite(page) {
  const files = await siteFiles(page);
  const site = createServer(({ url }, response) => {
    response.setHeader('Content-Type', url.endsWith('.js') ? 'text/javascript' : 'text/html');
    response.end(files[url.slice(1)] ?? files['index.html']);
  });
  await once(site.listen(0, '127.0.0.1'), 'listening');
  return Object.assign(site, { files, origin: `http://127.0.0.1:${site.address().port}` });
}

/** A cluster that restarts its nodes, the site, and a browser. */
export class Stage {
  static async start(...options) {
    const stage = new Stage();
    stage.site = await serveSite();
    stage.origin = stage.site.origin;
    const started = Cluster.start('--restart', '--gateway.origins', stage.origin, ...options);
    [stage.cluster, stage.browser] = await Promise.all([started, launch()]);
    return stage;
  }

  /** A tab with a client `warlock`, whose way to the cluster can be cut. It begins with `node`. */
  async tab(node, options = {}) {
    const urls = urlsOf(this.cluster);
    const relays = await Promise.all([0, 1, 2].map((it) => Relay.start(urls[(node - 1 + it) % 3])));
    const page = await visit(this.browser, this.origin);
    page.connect = () =>
      page.evaluate(
        async (words) => void (window.warlock = await window.connect(...words)),
        [relays.map(({ url }) => url), { timeout: PATIENCE_MS, ...options }],
      );
    page.loseCluster = () => relays.forEach((relay) => relay.cut());
    page.goOffline = () => (page.loseCluster(), page.evaluate(() => window.cutLinks()));
    page.comeBack = () => relays.forEach((relay) => (relay.isCut = false));
    await page.connect();
    return page;
  }

  /** Closes all tabs, and returns their faults. */
  async clear() {
    const faults = this.browser.contexts().flatMap((it) => it.pages().flatMap((it) => it.faults));
    await Promise.all(this.browser.contexts().map((context) => context.close()));
    return faults;
  }

  async stop() {
    await Promise.all([this.browser.close(), this.cluster.stop()]);
    this.site.close();
  }
}
