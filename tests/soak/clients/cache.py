"""Reads pages, and stores those that are missing. Usage: cache.py ADDRESSES"""

import hashlib
import json
import random
import re
import sys
import time
from itertools import cycle
from pathlib import Path

import redis

# Four times the memory limit.
PAGES, PAGE_BYTES = 24_000, 4096
# The replies of a node without a majority. Any other error reply ends the program.
OUTAGE = re.compile("UNKNOWN|TRYAGAIN|LOADING")


def content(key: str) -> bytes:
    """Its length depends on the key, so that the allocator sees many sizes."""
    digest = hashlib.shake_128(key.encode())
    return digest.digest(int.from_bytes(digest.digest(2)) % (2 * PAGE_BYTES) + 1)


def connect(address: str) -> redis.Redis:
    [password] = re.findall("password = (.*)", Path("cache.credentials").read_text())
    url = f"rediss://cache:{password}@{address}"
    return redis.Redis.from_url(url, ssl_ca_certs="ca.pem", socket_timeout=5)


def serve(client: redis.Redis, count: int) -> None:
    keys = [f"cache:{int(PAGES * random.random() ** 2)}" for _ in range(count)]
    pipeline = client.pipeline(transaction=False)
    for key, page in zip(keys, client.mget(keys), strict=True):
        if page is None:
            pipeline.set(key, content(key), ex=random.randint(60, 3600))
        else:
            assert page == content(key), f"{key} has the content of another page"
    misses = len(pipeline.execute())
    with open("cache.jsonl", "a") as ledger:
        ledger.write(json.dumps({"hits": count - misses, "misses": misses}) + "\n")


def main() -> None:
    began = time.monotonic()
    # It moves on after some seconds, like the processes of a web server.
    for address in cycle(sys.argv[1].split(",")):
        try:
            with connect(address) as client:
                for _ in range(10):
                    # It fills the memory in its first half minute.
                    serve(client, 400 if time.monotonic() - began < 30 else 100)
                    time.sleep(0.5)
        except redis.RedisError as error:
            is_outage = isinstance(error, redis.ConnectionError | redis.TimeoutError)
            is_outage |= isinstance(error, redis.exceptions.ClusterDownError)
            if isinstance(error, redis.AuthenticationError) or not (
                is_outage or OUTAGE.search(str(error))
            ):
                raise
            print(time.strftime("%T"), address, error, flush=True)
            time.sleep(0.2)


main()
