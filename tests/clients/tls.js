// ioredis and node-redis over TLS as the user app, connected as in docs/using/secure-clients.md.
// Arguments: the modes and the host:port of each node, both with commas; the file of the CA; a file
// with a client certificate and its key. Prints "ok" at the end.
"use strict";

const assert = require("node:assert");
const { readFileSync } = require("node:fs");
const { Cluster, Redis } = require("ioredis");
const { createClient, createCluster, createSentinel } = require("redis");

const [modes, addresses, caFile, certificateFile] = process.argv.slice(2);
const nodes = addresses.split(",").map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const ca = readFileSync(caFile);
const login = { username: "app", password: "secret" };
const own = () => ({ cert: readFileSync(certificateFile), key: readFileSync(certificateFile) });

const ioredis = {
  plain: () => new Redis({ ...nodes[0], ...login, tls: { ca } }),
  certificate: () => new Redis({ ...nodes[0], tls: { ca, ...own() } }),
  sentinel: () =>
    new Redis({
      sentinels: nodes,
      name: "mymaster",
      ...login,
      tls: { ca },
      enableTLSForSentinelMode: true,
      sentinelUsername: login.username,
      sentinelPassword: login.password,
      sentinelTLS: { ca },
    }),
  cluster: () => new Cluster(nodes, { redisOptions: { ...login, tls: { ca } } }),
};

const options = { ...login, socket: { tls: true, ca } };
const nodeRedis = {
  plain: (RESP) => createClient({ RESP, ...login, socket: { ...nodes[0], tls: true, ca } }),
  certificate: (RESP) => createClient({ RESP, socket: { ...nodes[0], tls: true, ca, ...own() } }),
  sentinel: (RESP) =>
    createSentinel({
      RESP,
      name: "mymaster",
      sentinelRootNodes: nodes,
      nodeClientOptions: options,
      sentinelClientOptions: options,
    }),
  cluster: (RESP) =>
    createCluster({ RESP, rootNodes: nodes.map((socket) => ({ socket })), defaults: options }),
};

// Uses the user's keys, and is refused others. Any error of the connection ends the process.
async function converse(client, key) {
  const long = "x".repeat(300000);
  assert.equal(await client.set(key, long), "OK");
  assert.equal(await client.get(key), long);
  const numbers = Array.from({ length: 200 }, (_, number) => number + 1);
  const counts = await Promise.all(numbers.map(() => client.incr(`${key}:counter`)));
  assert.deepEqual(counts.sort((a, b) => a - b), numbers);
  await assert.rejects(client.get("other"), /NOPERM/);
}

function watched(client, name) {
  return client.on("error", (error) => {
    console.error(name, error);
    process.exit(1);
  });
}

async function main() {
  for (const mode of modes.split(",")) {
    const client = watched(ioredis[mode](), `ioredis ${mode}`);
    await converse(client, `app:io:${mode}`);
    client.disconnect();
    for (const RESP of [2, 3]) {
      const client = watched(nodeRedis[mode](RESP), `node-redis ${mode} ${RESP}`);
      await client.connect();
      await converse(client, `app:node:${mode}:${RESP}`);
      await client.close();
    }
  }
  console.log("ok");
}

setTimeout(() => assert.fail("the clients have not finished"), 60000).unref();
main();
