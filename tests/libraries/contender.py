"""One contender of contest.py: takes the lock, reads, works, writes one more, and releases."""

import json
import logging
import os
import random
import sys
import time
from contextlib import suppress

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

TTL_SECONDS = 2
# Of the time to live, counted from before the request, so much is relied on.
TRUSTED_SECONDS = 1.5
# A write that a holder has given up on may arrive later, and must not set the counter back.
WRITE = """
if tonumber(ARGV[1]) > tonumber(redis.call('GET', KEYS[1]) or 0) then
    redis.call('SET', KEYS[1], ARGV[1])
end
"""

library, diary, sentinel_port, *ips = sys.argv[1:]
settings = {"socket_timeout": 1, "socket_connect_timeout": 0.3, "retry": Retry(NoBackoff(), 0)}
sentinels = [(ip, int(sentinel_port)) for ip in ips]
client = redis.Sentinel(sentinels, sentinel_kwargs=settings, **settings).master_for("mymaster")
logging.disable()


# Each of these tries once, and returns what releases the lock, or something false.
def redis_py():
    lock = client.lock("lock", timeout=TTL_SECONDS)
    return lock.acquire(blocking=False) and lock.release


def redlock_py():
    manager = redlock.Redlock([client], retry_count=1, retry_delay=0.001)
    lock = manager.lock("lock", TTL_SECONDS * 1000)
    return lock and (lambda: manager.unlock(lock))


def pottery_lock():
    lock = pottery.Redlock(key="lock", masters={client}, auto_release_time=TTL_SECONDS)
    return lock.acquire(blocking=False) and lock.release


def python_redis_lock():
    lock = redis_lock.Lock(client, "lock", expire=TTL_SECONDS)
    return lock.acquire(blocking=False) and lock.release


if library == "redis-py":
    take, errors = redis_py, (redis.RedisError,)
elif library == "redlock-py":
    import redlock

    take, errors = redlock_py, (redis.RedisError, redlock.MultipleRedlockException)
elif library == "pottery":
    import pottery

    take, errors = pottery_lock, (redis.RedisError, pottery.PrimitiveError)
else:
    import redis_lock

    take, errors = python_redis_lock, (redis.RedisError, redis_lock.NotAcquired)


def section(trusted_until):
    """All namespaces have the same monotonic clock, so that sections can be compared."""
    began, wrote, written = time.monotonic(), None, False
    if began >= trusted_until:
        return
    with suppress(redis.RedisError):
        wrote = int(client.get("counter") or 0) + 1
        time.sleep(0.005)
        client.eval(WRITE, 1, "counter", wrote)
        written = True
    ended = time.monotonic()
    entry = {"began": began, "ended": min(ended, trusted_until), "wrote": wrote}
    with open(diary, "a") as file:
        print(json.dumps({**entry, "acknowledged": written and ended < trusted_until}), file=file)


while not os.path.exists("stop"):
    with suppress(*errors):
        asked = time.monotonic()
        if release := take():
            section(asked + TRUSTED_SECONDS)
            release()
    time.sleep(random.uniform(0.01, 0.05))
