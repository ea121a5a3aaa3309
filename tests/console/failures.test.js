// The console while nodes fail and the membership changes.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Cluster, confirm, eventually, launch, open, press, sees, visit } from './harness.js';

let browser;
before(async () => (browser = await launch()));
after(() => browser.close());

async function start(t, ...options) {
  const cluster = await Cluster.start(...options);
  t.after(() => cluster.stop());
  return [cluster, ...(await cluster.roles())];
}

test('the successor of a killed master is shown, and Live loses nothing silently', async (t) => {
  const [cluster, master, node, other] = await start(t);
  const [page, live, own] = await Promise.all([
    open(browser, cluster.gateway(node), 'cluster'),
    open(browser, cluster.gateway(node), 'live?q=k*'),
    open(browser, cluster.gateway(master), 'speed'),
  ]);
  await own.getByRole('link', { name: `n${node}` }).waitFor();
  await visit(own, 'live');
  await Promise.all([
    sees(page, `n${master} is the master`),
    sees(live, /^Watching$/),
    sees(own, /^Watching$/),
  ]);
  const keys = Array.from({ length: 30 }, (_, place) => `k${place}`);
  for (const key of keys) {
    if (key === 'k10') {
      cluster.signal(master, 'SIGKILL');
      await eventually(async () => assert.notEqual((await cluster.roles(other))[0], master));
    }
    await cluster.ask(`SET ${key} v`, { node: other });
  }
  const [successor] = await cluster.roles(node);
  await sees(page, `n${successor} is the master. The cluster stops if one more voter fails.`);
  await sees(page, 'Start the node');
  await eventually(async () => {
    const rows = await live.locator('td[data-title="Name"]').allInnerTexts();
    if (!rows.includes('Gap')) assert.deepEqual(rows.reverse(), keys);
  });
  await Promise.all([sees(own, `n${master} does not answer`), sees(own, 'Changes may be missing')]);
  await own.getByRole('link', { name: `Open n${node}` }).waitFor();
  await press(live, 'Pause');
  await sees(live, 'Changes may be missing');

  cluster.signal(other, 'SIGKILL');
  await sees(page, 'The cluster serves no reads and writes');
  await page.reload();
  await sees(page, '2 of 3 voters are needed');
  await visit(page, 'locks');
  await sees(page, 'Waiting for a master');
  assert.deepEqual(
    [page, live, own].flatMap((it) => it.faults),
    [],
  );
  await Promise.all([page, live, own].map((it) => it.context().close()));
});

test('a change of the membership on any node shows its dry run, and names its view', async (t) => {
  const [cluster, master, node, third, fourth] = await start(t, '--nodes', 4);
  const page = await open(browser, cluster.gateway(node), 'cluster');
  await press(page, 'Take a snapshot');
  await confirm(page, 'Take it');
  await sees(page, 'is taking a snapshot');
  await press(page, `Remove: n${third}`);
  await sees(page, /Survives/);
  cluster.admin(master, 'remove', `n${fourth}`, '--yes');
  await confirm(page, 'Remove');
  await sees(page, /Refused: it has changed|Nothing was done/);
  await page.keyboard.press('Escape');
  // A master says this for a moment after each change.
  let refusals = 2;
  await page.route('**/v1/command', (route) =>
    route.request().postData().includes('DRYRUN') && refusals-- > 0
      ? route.fulfill({ status: 503, json: { code: 'master-not-ready', detail: 'just elected' } })
      : route.continue(),
  );
  await press(page, `Remove: n${third}`);
  await sees(page, '1 failure \u2192 0 failures');
  await confirm(page, 'Remove');
  await sees(page, 'The voters are now');
  await press(page, `Make master: n${node}`);
  await confirm(page, 'Transfer');
  await sees(page, `n${node} is the master`);
  await press(page, `Make master: n${master}`);
  await confirm(page, 'Transfer');
  await sees(page, `n${master} is the master`);
  await eventually(async () =>
    assert.match(
      JSON.stringify(await cluster.ask('WARLOCK AUDIT', { node })),
      /remove.*transfer|transfer.*remove/i,
    ),
  );
  await press(page, `Remove: n${node}`);
  await sees(page, 'This console stops with it');
  await confirm(page, 'Remove');
  await sees(page, new RegExp(`n${node} (is no member|does not answer)`));
  await sees(page, `Open n${master}`);
  assert.deepEqual(page.faults, []);
  await page.context().close();
});

test('the stuck lock of the demo is found and freed', async (t) => {
  const [cluster] = await start(t, '--demo');
  const page = await open(browser, cluster.console, 'cluster');
  await sees(page, 'Long waits for native locks');
  await page.getByRole('link', { name: 'demo:report' }).first().click();
  await sees(page, 'If the holder hangs, force it to release');
  await press(page, 'Force release: nightly-report');
  await page.getByLabel('Reason').fill('it hangs');
  await confirm(page, 'Force release');
  await sees(page, 'no longer holds demo:report');
  await page.getByRole('button', { name: 'Force release: report-' }).waitFor();
  assert.deepEqual(page.faults, []);
});
