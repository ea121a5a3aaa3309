"""A client of follow.py, with redis-py."""

import os
import sys
import time

import redis

mode, port, *ips = sys.argv[1:]
nodes = [(ip, int(port)) for ip in ips]
if mode == "plain":
    client = redis.Redis(*nodes[0])
elif mode == "sentinel":
    client = redis.Sentinel(nodes).master_for("mymaster")
else:
    client = redis.RedisCluster(startup_nodes=[redis.cluster.ClusterNode(*it) for it in nodes])

client.ping()
count, errors, longest = 0, 0, 0
while not os.path.exists("stop"):
    began = time.monotonic()
    try:
        before, count = count, client.incr(mode)
        assert count == before + 1, f"{count} after {before}"
    except (AssertionError, redis.RedisError, redis.exceptions.RedisClusterException) as error:
        print(f"{mode}: {error!r}", flush=True)
        errors += 1
    longest = max(longest, time.monotonic() - began)
    time.sleep(0.005)
print(f"result: {mode} {errors} errors in {count}, longest {longest * 1000:.0f} ms", flush=True)
sys.exit(errors > 0)
