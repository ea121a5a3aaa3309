"""A box office that sells each seat once, however many copies of it run at the same time.

One credentials file logs in both Warlock's client, for the lock, and redis-py, for the reads:

    warlock-admin user add tickets --prefix tickets: --out tickets.credentials
    export WARLOCK_ADDR=node1:6379,node2:6379,node3:6379 WARLOCK_CREDENTIALS=tickets.credentials
    python tickets.py ana    # sells ana a seat
    python tickets.py        # lists the seats that are sold
"""

import os
import sys
from typing import Any, cast

from redis import Redis, RedisError
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

from warlock_client import Warlock, redis_options

SEATS = ["A1", "A2", "B1", "B2"]


def connect(addresses: list[str], credentials: str) -> Redis:
    """A client of redis-py that finds the master. Every node answers as a Sentinel."""
    options: dict[str, Any] = redis_options(credentials) | {"socket_timeout": 5}
    nodes = [(host, int(port)) for host, port in (it.rsplit(":", 1) for it in addresses)]
    sentinel = Sentinel(nodes, sentinel_kwargs=options, **options)
    # It only reads, so it may repeat a command during a failover.
    retry = Retry(ConstantBackoff(0.1), 50)
    return cast(Redis, sentinel.master_for("mymaster", retry=retry, decode_responses=True))


def sold(redis: Redis) -> dict[str, str]:
    """The seat of each buyer."""
    return cast(dict[str, str], redis.hgetall("tickets:sold"))


def sell(warlock: Warlock, redis: Redis, buyer: str) -> str | None:
    """The buyer's seat, or None if none is left. After an error, it is safe to call this again."""
    with warlock.lock("tickets:sale", wait=30) as lock:
        seats = sold(redis)
        if buyer in seats:
            return seats[buyer]
        seat = next((it for it in SEATS if it not in seats.values()), None)
        if seat:
            # If the lock was lost since the read, this raises LockLost and writes nothing.
            lock.guarded.hset("tickets:sold", buyer, seat)
        return seat


def main(buyers: list[str]) -> None:
    addresses = os.environ["WARLOCK_ADDR"].split(",")
    credentials = os.environ["WARLOCK_CREDENTIALS"]
    with (
        Warlock(addresses, credentials=credentials) as warlock,
        connect(addresses, credentials) as redis,
    ):
        for buyer in buyers:
            if not (seat := sell(warlock, redis, buyer)):
                sys.exit("sold out")
            print(buyer, seat)
        if not buyers:
            for buyer, seat in sorted(sold(redis).items()):
                print(buyer, seat)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except RedisError as error:  # Warlock's errors are among these.
        sys.exit(f"tickets: {error}")
