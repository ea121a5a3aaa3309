// A client of follow.py, with ioredis or node-redis.
"use strict";

const assert = require("node:assert/strict");
const { existsSync } = require("node:fs");
const { setTimeout: pause } = require("node:timers/promises");

const [library, mode, port, ...hosts] = process.argv.slice(2);
const nodes = hosts.map((host) => ({ host, port: Number(port) }));

function make() {
  if (library === "ioredis") {
    const Redis = require("ioredis");
    if (mode === "plain") return new Redis(nodes[0]);
    if (mode === "sentinel") return new Redis({ sentinels: nodes, name: "mymaster" });
    return new Redis.Cluster(nodes);
  }
  const { createClient, createCluster, createSentinel } = require("redis");
  if (mode === "plain") return createClient({ socket: nodes[0] });
  if (mode === "sentinel") return createSentinel({ sentinelRootNodes: nodes, name: "mymaster" });
  return createCluster({ rootNodes: nodes.map((socket) => ({ socket })) });
}

// In Sentinel mode, node-redis destroys its connection when it learns of a new master, and sends
// the command in flight again. Only its trace shows that. Returns a function that counts the sends.
function countSends(client) {
  if (library !== "node-redis" || mode !== "sentinel") return undefined;
  const trace = [];
  client.setTracer(trace);
  return () => trace.filter((line) => line.includes("to send command to")).length;
}

// Outside Sentinel mode, node-redis repeats no command whose node has closed or is starting.
function isExpected(error) {
  if (library !== "node-redis" || mode === "sentinel") return false;
  return existsSync("restarts") && !(error instanceof assert.AssertionError);
}

async function main() {
  const client = make();
  // They may tell of a connection that ends, and connect again. What counts is a failed command.
  client.on("error", () => {});
  if (library === "node-redis") await client.connect();
  await client.get(mode);
  const sends = countSends(client);
  let [count, errors, unexpected, longest] = [0, 0, 0, 0];
  // A command that has failed may have been executed.
  let failed = 0;
  while (!existsSync("stop")) {
    const began = performance.now();
    try {
      const before = count;
      count = await client.incr(mode);
      const most = sends?.() ?? before + 1 + failed;
      failed = 0;
      assert.ok(before < count && count <= most, `${count} after ${before}, at most ${most}`);
    } catch (error) {
      console.log(`${mode}: ${error.constructor.name}: ${error.message}`);
      errors += 1;
      failed += 1;
      if (!isExpected(error)) unexpected += 1;
    }
    longest = Math.max(longest, performance.now() - began);
    await pause(5);
  }
  console.log(`result: ${mode} ${errors} errors in ${count}, longest ${Math.round(longest)} ms`);
  process.exit(unexpected > 0 ? 1 : 0);
}

main();
