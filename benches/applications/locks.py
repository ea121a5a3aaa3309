"""The Python package on Warlock, and redis-py's own lock on Valkey.

    locks.py alone|crowd warlock|valkey HOST:PORT SECONDS

It prints milliseconds: the mean of an acquisition and its release by one process, or the 99th
percentile of the waits of 16 processes. Both locks have their default settings and a TTL of 10 s.
"""

import math
import multiprocessing
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial

import redis
from warlock_client import Warlock

PROCESSES = 16
WORK_SECONDS = 0.005
START_SECONDS = 1


@contextmanager
def locks(system: str, address: str) -> Iterator[Callable[[], AbstractContextManager[object]]]:
    if system == "warlock":
        with Warlock(address, ttl=10) as warlock:
            yield partial(warlock.lock, "bench")
    else:
        with redis.Redis.from_url(f"redis://{address}") as client:
            client.ping()
            yield partial(client.lock, "bench", timeout=10)


def alone(system: str, address: str, seconds: float) -> float:
    with locks(system, address) as lock:
        count, began = 0, time.monotonic()
        while (elapsed := time.monotonic() - began) < seconds:
            with lock():
                count += 1
    return elapsed / count


def contend(system: str, address: str, start: float, end: float) -> list[float]:
    """Works under the lock, and as long without it. Returns its waits."""
    waits = []
    with locks(system, address) as lock:
        time.sleep(max(start - time.monotonic(), 0))
        while (asked := time.monotonic()) < end:
            with lock():
                waits.append(time.monotonic() - asked)
                time.sleep(WORK_SECONDS)
            time.sleep(WORK_SECONDS)
    return waits


def crowd(system: str, address: str, seconds: float) -> float:
    with multiprocessing.get_context("fork").Pool(PROCESSES) as pool:
        start = time.monotonic() + START_SECONDS
        results = pool.starmap(contend, [(system, address, start, start + seconds)] * PROCESSES)
    waits = sorted(wait for result in results for wait in result)
    return waits[math.ceil(0.99 * len(waits)) - 1]


if __name__ == "__main__":
    workload, system, address, seconds = sys.argv[1:]
    print(1000 * {"alone": alone, "crowd": crowd}[workload](system, address, float(seconds)))
