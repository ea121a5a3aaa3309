// A browser on the console, for the tests, the screenshots and the benchmark.

import { chromium } from 'playwright-core';
import { chromiumOptions, PATIENCE_MS } from '../harness/cluster.mjs';

export * from '../harness/cluster.mjs';

export const launch = () => chromium.launch(chromiumOptions());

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
export const sees = (page, text) =>
  page.getByText(text).filter({ visible: true }).first().waitFor();

export const press = (page, name) => page.getByRole('button', { name }).first().click();

/** Presses a button of the open dialog. */
export const confirm = (page, name) =>
  page.getByRole('dialog').getByRole('button', { name, exact: true }).click();

/** The texts of the buttons on a page, once the node has said which commands its user may run. */
export async function buttons(on, view, ...commands) {
  const asked = commands.map((words) =>
    on.waitForResponse((it) => it.request().postData()?.includes(`"ALLOWED","${words}"`)),
  );
  await visit(on, view);
  for (const response of asked) await (await response).finished();
  await on.evaluate(() => new Promise((done) => setTimeout(done)));
  return on.locator('main section button, main .card button').allInnerTexts();
}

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
