// Deploys apps and the built examples.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { get } from 'node:http';
import { fileURLToPath } from 'node:url';
import { eventually } from './harness.js';

export const exampleFiles = (name) =>
  fileURLToPath(new URL(`../examples/${name}/dist`, import.meta.url));

/** The address of an app at a gateway or a relay. */
export const appUrl = (gateway, name, domain = 'localhost') =>
  gateway.replace('127.0.0.1', `${name}.${domain}`);

/** Deploys an app, and waits until every node knows its name. */
export async function deployApp(cluster, name, directory = exampleFiles(name)) {
  cluster.admin(1, 'app', 'deploy', name, directory);
  for (let node = 1; node <= cluster.pids.length; node += 1) {
    const headers = { Host: new URL(appUrl(cluster.gateway(node), name)).host };
    await eventually(async () => {
      const [response] = await once(get(cluster.gateway(node), { headers }), 'response');
      assert.notEqual(response.resume().statusCode, 421);
    });
  }
}
