// The console of a cluster whose nodes have host names, and require TLS.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Cluster, adminPath, eventually, launch, logIn, open, run, start } from './harness.js';

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((it) => once(it, 'listening')));
  const ports = servers.map((it) => it.address().port);
  await Promise.all(servers.map((it) => once(it.close(), 'close')));
  return ports;
}

test('a link to another node has the name in its certificate, and keeps TLS', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'names-'));
  const [browser, ports] = await Promise.all([launch(), freePorts(12)]);
  const [clients, peers, pages, gateways] = [0, 3, 6, 9].map((first) =>
    ports.slice(first, first + 3),
  );
  const nodes = [0, 1, 2].map((place) => {
    const settings = join(folder, `${place}.toml`);
    writeFileSync(
      settings,
      `node_id = ${place + 1}
      data_dir = "${folder}/${place}"
      client = { listen = "127.0.0.1:${clients[place]}", advertise = "localhost:${clients[place]}" }
      peer = { listen = "127.0.0.1:${peers[place]}", advertise = "localhost:${peers[place]}" }
      http.listen = "127.0.0.1:${pages[place]}"
      gateway.listen = "127.0.0.1:${gateways[place]}"
      [cluster.initial_members]
      ${peers.map((port, other) => `${other + 1} = "localhost:${port}"`).join('\n')}`,
    );
    return start([process.env.WARLOCKD, '--config', settings], Cluster.settings);
  });
  t.after(async () => {
    await Promise.all(nodes.map((it) => it.kill('SIGKILL') && once(it, 'exit')));
    await browser.close();
    rmSync(folder, { recursive: true });
  });
  const credentials = join(folder, 'admin.credentials');
  const admin = (...words) => run(adminPath(), ['--addr', `localhost:${clients[0]}`, ...words]);
  await admin('wait-ready');
  await admin('secure', 'init', '--out', credentials);
  await admin('--credentials', credentials, 'secure', 'enforce');
  const ca = readFileSync(credentials, 'utf8');
  const [, password] = /^password = (.*)/m.exec(ca);

  const origin = `https://localhost:${gateways[0]}`;
  const page = await open(browser, origin, 'speed', { ignoreHTTPSErrors: true });
  await logIn(page, 'admin', password);
  await page.getByRole('link', { name: 'n2' }).waitFor();
  nodes[0].kill('SIGKILL');
  await page.getByRole('link', { name: 'Open n2' }).click();
  await page.waitForURL(`https://localhost:${gateways[1]}/ui/#/speed`);
  await page.getByLabel('Password').waitFor();
  const [response] = await eventually(() => once(get(page.url(), { ca, family: 4 }), 'response'));
  assert.equal(response.resume().statusCode, 200);
});
