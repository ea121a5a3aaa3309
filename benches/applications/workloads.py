"""What Python applications send, through their own libraries.

    workloads.py NAME HOST:PORT prepare    writes the data that the workload needs
    workloads.py NAME HOST:PORT SECONDS    runs it, and prints its operations per second

Each operation checks its result, so a server cannot win by a wrong answer.
"""

# The libraries are installed only for a run.
# mypy: disable-error-code="import-not-found"

import os
import random
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import django
import redis
from django.conf import settings

THREADS = 16
BACKLOG_BYTES = 100_000_000
JOB = os.urandom(1000)
PAGES = 200
PAGE = os.urandom(100_000)
WINDOW_SECONDS = 1


def prepare_stream(server: Any) -> None:
    for _ in range(BACKLOG_BYTES // len(JOB) // 1000):
        pipeline = server.pipeline(transaction=False)
        for _ in range(1000):
            pipeline.xadd("jobs", {"job": JOB})
        pipeline.execute()
    server.xgroup_create("jobs", "workers", 0)


def consume_stream(server: Any, worker: int) -> None:
    """Takes the oldest job and finishes it. A new job keeps the backlog as long as it is."""
    reply = server.xreadgroup("workers", f"worker-{worker}", {"jobs": ">"}, count=1)
    [(_, [(entry, fields)])] = reply
    pipeline = server.pipeline(transaction=False)
    pipeline.xack("jobs", "workers", entry).xdel("jobs", entry).xadd("jobs", fields)
    assert pipeline.execute()[:2] == [1, 1] and len(fields[b"job"]) == len(JOB)


def limit_rate(server: Any, worker: int) -> None:
    """The sliding window of the Redis manual: one sorted set for each user."""
    key, now = f"limit:{random.randrange(1000)}", time.time()
    transaction = server.pipeline(transaction=True)
    transaction.zremrangebyscore(key, 0, now - WINDOW_SECONDS)
    transaction.zadd(key, {f"{worker}:{now}": now}).zcard(key).expire(key, 10 * WINDOW_SECONDS)
    _, added, count, _ = transaction.execute()
    assert added == 1 and count >= 1


def visit_site(_server: Any, worker: int) -> None:
    """A login, three requests that change the session, and a logout."""
    from django.contrib.sessions.backends.cache import SessionStore

    session = SessionStore()
    session.update({"user": worker, "views": 0})
    session.create()
    for views in range(3):
        session = SessionStore(session.session_key)
        assert session["views"] == views
        session["views"] = views + 1
        session.save()
    session.flush()


def prepare_pages(server: Any) -> None:
    for page in range(PAGES):
        server.set(f"page:{page}", PAGE)


def serve_page(server: Any, _worker: int) -> None:
    """One request in ten renders its page anew."""
    key = f"page:{random.randrange(PAGES)}"
    if random.randrange(10) == 0:
        assert server.set(key, PAGE, ex=3600)
    else:
        assert len(server.get(key)) == len(PAGE)


PREPARATIONS = {"streams": prepare_stream, "pages": prepare_pages}
OPERATIONS = {
    "streams": consume_stream,
    "limiter": limit_rate,
    "sessions": visit_site,
    "pages": serve_page,
}


def measure(operation: Callable[[Any, int], None], server: Any, seconds: float) -> float:
    began = time.monotonic()

    def work(worker: int) -> int:
        count = 0
        while time.monotonic() - began < seconds:
            operation(server, worker)
            count += 1
        return count

    with ThreadPoolExecutor(THREADS) as threads:
        return sum(threads.map(work, range(THREADS))) / (time.monotonic() - began)


def main(name: str, address: str, action: str) -> None:
    url = f"redis://{address}"
    cache = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url}
    settings.configure(CACHES={"default": cache}, SECRET_KEY="benchmark")
    django.setup()
    server = redis.Redis.from_url(url, protocol=2)
    if action != "prepare":
        print(measure(OPERATIONS[name], server, float(action)))
    elif name in PREPARATIONS:
        PREPARATIONS[name](server)


if __name__ == "__main__":
    main(*sys.argv[1:])
