"""Counts under a lock, and notes each step as ledgers.py describes.

It holds a second lock all the time. A lost lock or any other error ends the program.
Usage: counter.py NAME ADDRESSES
"""

import json
import signal
import sys
import time
from threading import Event

from warlock_client import Warlock

NAME, ADDRESSES = sys.argv[1:]


def note(**record: object) -> None:
    with open("counter.jsonl", "a") as ledger:
        ledger.write(json.dumps(record) + "\n")


def increment(warlock: Warlock) -> None:
    with warlock.lock("count:lock") as lock:
        since = time.monotonic()
        value = int(lock.guarded.get("count:value") or 0)
        time.sleep(0.05)
        note(token=lock.token, since=since, until=time.monotonic(), read=value)
        lock.guarded.set("count:value", value + 1)
        note(wrote=lock.token, by=NAME)


def main() -> None:
    stopping = Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    warlock = Warlock(ADDRESSES, credentials="python.credentials")
    with warlock, warlock.lock(f"count:{NAME}") as own:
        rounds = int(own.guarded.get(f"count:{NAME}:rounds") or 0)
        while not stopping.is_set():
            increment(warlock)
            rounds += 1
            counted = own.guarded.incr(f"count:{NAME}:rounds")
            assert counted == rounds, f"the cluster has counted {counted} of {rounds} rounds"
            time.sleep(0.3)


main()
