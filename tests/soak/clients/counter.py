"""Counts under a lock, and notes each step as ledgers.py describes. Usage: counter.py ADDRESSES"""

import json
import signal
import sys
import time
from threading import Event

from warlock_client import LockLost, OutcomeUnknown, Unavailable, Warlock


def note(**record: object) -> None:
    with open("counter.jsonl", "a") as ledger:
        ledger.write(json.dumps(record) + "\n")


def increment(warlock: Warlock) -> None:
    with warlock.lock("count:lock") as lock:
        since = time.monotonic()
        value = int(lock.guarded.get("count:value") or 0)
        time.sleep(0.05)
        until = time.monotonic()
        if not lock.lost.is_set():
            note(token=lock.token, since=since, until=until, read=value)
            lock.guarded.set("count:value", value + 1)
            note(wrote=lock.token, by="python")


def main() -> None:
    stopping = Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    with Warlock(sys.argv[1], credentials="python.credentials") as warlock:
        while not stopping.is_set():
            time.sleep(0.3)
            try:
                increment(warlock)
            except (LockLost, OutcomeUnknown, Unavailable) as error:
                print(time.strftime("%T"), repr(error), flush=True)


main()
