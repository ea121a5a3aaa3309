"""The driver of the case `section` for Python. docs/internals/benchmarks.md has the protocol.

section.py warlock|valkey|valkey-script HOST:PORT CLIENTS
"""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import redis
from warlock_client import Warlock

TTL_SECONDS = 30
WRITE_AND_RELEASE = """
if redis.call('get', KEYS[1]) ~= ARGV[1] then return redis.error_reply('the lock was lost') end
redis.call('set', KEYS[2], ARGV[2])
return redis.call('del', KEYS[1])
"""

Section = Callable[[], None]


def on_warlock(address: str) -> Section:
    warlock = Warlock(address, ttl=TTL_SECONDS)

    def run() -> None:
        with warlock.section("lock") as section:
            section.set("counter", int(section.get("counter") or 0) + 1)

    return run


def on_valkey(address: str, *, joins: bool) -> Section:
    # The pool of one thread has one connection, so `WAIT` covers the writes of the lock too.
    client = redis.Redis.from_url(f"redis://{address}")
    script = str(client.script_load(WRITE_AND_RELEASE))

    def run() -> None:
        lock = client.lock("lock", timeout=TTL_SECONDS)
        lock.acquire()
        pipeline = client.pipeline(transaction=False)
        pipeline.wait(1, 0)
        pipeline.get("counter")
        value = int(pipeline.execute()[1] or 0) + 1
        if joins:
            pipeline.evalsha(script, 2, "lock", "counter", lock.local.token, value)
        else:
            pipeline.set("counter", value)
        pipeline.wait(1, 0)
        pipeline.execute()
        if not joins:
            lock.release()
            client.wait(1, 0)

    return run


def repeat(end: float, section: Section) -> int:
    count = 0
    while time.monotonic() < end:
        section()
        count += 1
    return count


def serve(sections: list[Section]) -> None:
    with ThreadPoolExecutor(len(sections)) as pool:
        for line in sys.stdin:
            end = time.monotonic() + int(line) / 1000
            print(sum(pool.map(partial(repeat, end), sections)), flush=True)


WAYS: dict[str, Callable[[str], Section]] = {
    "warlock": on_warlock,
    "valkey": partial(on_valkey, joins=False),
    "valkey-script": partial(on_valkey, joins=True),
}

if __name__ == "__main__":
    way, address, clients = sys.argv[1:]
    serve([WAYS[way](address) for _ in range(int(clients))])
