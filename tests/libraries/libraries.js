// Libraries for Node, as they are, through different nodes.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const { promisify } = require("node:util");

const [name, ...addresses] = process.argv.slice(2);
const urls = addresses.map((address) => `redis://${address}`);
const range = (length) => [...Array(length).keys()];
const ioredis = (settings = {}) => urls.map((url) => new (require("ioredis"))(url, settings));
const nodeRedis = (url) => require("redis").createClient({ url }).connect();

async function redlock() {
  const Redlock = require("redlock");
  const clients = ioredis();
  const [first, second] = clients.map((client) => new Redlock([client], { retryCount: 0 }));
  const lock = await first.lock(["report", "index"], 60_000);
  await assert.rejects(second.lock(["index"], 60_000), Redlock.LockError);
  await lock.extend(600_000);
  assert.ok((await clients[2].pttl("index")) > 60_000);
  await lock.unlock();
  await second.lock(["index"], 60_000);
  await assert.rejects(lock.extend(60_000), Redlock.LockError);

  const count = async (client) => {
    const manager = new Redlock([client], { retryCount: -1, retryDelay: 10, retryJitter: 10 });
    for (const _ of range(5)) {
      const held = await manager.lock("counter", 60_000);
      await client.set("counted", Number(await client.get("counted")) + 1);
      await held.unlock();
    }
  };
  await Promise.all([...clients, ...ioredis()].map(count));
  assert.equal(await clients[0].get("counted"), "30");
}

async function bullmq() {
  const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");
  const [a, b, c] = ioredis({ maxRetriesPerRequest: null }).map((connection) => ({ connection }));
  const [queue, events] = [new Queue("jobs", a), new QueueEvents("jobs", b)];
  await events.waitUntilReady();
  const done = [];
  const work = async (job) => {
    if (job.name === "fail" || (job.name === "again" && job.attemptsMade === 0)) {
      throw new Error("it fails");
    }
    done.push(job.id);
    if (job.name !== "total") return job.data.number ** 2;
    return Object.values(await job.getChildrenValues()).reduce((sum, it) => sum + it);
  };
  const workers = [b, c].map((it) => new Worker("jobs", work, { ...it, concurrency: 3 }));
  const square = (number) => ({ name: "square", queueName: "jobs", data: { number } });
  const jobs = await queue.addBulk(range(20).map(square));
  jobs.push(await queue.add("square", { number: 20 }, { delay: 200 }));
  jobs.push(await queue.add("square", { number: 21 }, { priority: 5 }));
  jobs.push(await queue.add("again", { number: 22 }, { attempts: 2, backoff: 50 }));
  const results = await Promise.all(jobs.map((job) => job.waitUntilFinished(events)));
  assert.deepEqual(results, range(23).map((number) => number ** 2));
  const tree = { name: "total", queueName: "jobs", children: [3, 4].map(square) };
  assert.equal(await (await new FlowProducer(a).add(tree)).job.waitUntilFinished(events), 25);
  await assert.rejects((await queue.add("fail", {})).waitUntilFinished(events), /it fails/);
  assert.deepEqual([done.length, new Set(done).size], [26, 26]);
  const counts = await queue.getJobCounts("completed", "failed", "active");
  assert.deepEqual(counts, { completed: 26, failed: 1, active: 0 });
  await Promise.all(workers.map((worker) => worker.close()));
  await queue.obliterate();
  assert.equal(await queue.getCompletedCount(), 0);
}

// Three web servers, each with a node of its own, count the visits of one browser.
async function connectRedis() {
  // By its name, the package can only be imported, and `import` ignores NODE_PATH.
  const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis`);
  const session = require("express-session");
  const serve = async (url) => {
    const store = new RedisStore({ client: await nodeRedis(url) });
    const sessions = session({ store, secret: "test", resave: false, saveUninitialized: false });
    const server = http.createServer((request, response) => {
      sessions(request, response, () => {
        if (request.url === "/logout") return request.session.destroy(() => response.end("bye"));
        if (request.url === "/visit") request.session.visits = (request.session.visits ?? 0) + 1;
        return response.end(String(request.session.visits));
      });
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    return { store, site: `http://127.0.0.1:${server.address().port}` };
  };
  const [a, b, c] = await Promise.all(urls.map(serve));
  let cookie = "";
  const get = async ({ site }, path) => {
    const response = await fetch(site + path, { headers: { cookie } });
    cookie = response.headers.get("set-cookie")?.split(";")[0] ?? cookie;
    return response.text();
  };
  for (const [before, server] of [a, b, c, a].entries()) {
    assert.equal(await get(server, "/visit"), String(before + 1));
  }
  assert.equal(await get(b, "/look"), "4");
  const all = await promisify(c.store.all).call(c.store);
  assert.deepEqual(all.map((it) => it.visits), [4]);
  assert.equal(await get(b, "/logout"), "bye");
  assert.equal(await get(c, "/look"), "undefined");
}

async function rateLimiterFlexible() {
  const { RateLimiterRedis, RateLimiterRes } = require("rate-limiter-flexible");
  const limit = { points: 25, duration: 3600 };
  const limiters = ioredis().map((storeClient) => new RateLimiterRedis({ storeClient, ...limit }));
  const storeClient = await nodeRedis(urls[0]);
  limiters.push(new RateLimiterRedis({ storeClient, useRedisPackage: true, ...limit }));
  const tries = await Promise.allSettled(range(60).map((it) => limiters[it % 4].consume("ada")));
  assert.equal(tries.filter((it) => it.status === "fulfilled").length, 25);
  assert.equal(tries.filter((it) => it.reason instanceof RateLimiterRes).length, 35);
  assert.equal((await limiters[1].get("ada")).consumedPoints, 60);
  assert.ok(await limiters[2].delete("ada"));
  assert.equal((await limiters[3].consume("ada")).remainingPoints, 24);
  await limiters[0].block("ada", 3600);
  await assert.rejects(limiters[2].consume("ada"), RateLimiterRes);
}

const tests = {
  "node-redlock": redlock,
  bullmq,
  "connect-redis": connectRedis,
  "rate-limiter-flexible": rateLimiterFlexible,
};
// Node also ends when a test waits for what can never come, and that is no success.
process.exitCode = 1;
tests[name]().then(() => process.exit(0));
