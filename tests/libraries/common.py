"""What the drivers for Python share."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import redis

URLS = [f"redis://{address}" for address in sys.argv[2:]]


def clients(**settings):
    """One for each node."""
    return [redis.Redis.from_url(url, **settings) for url in URLS]


@contextmanager
def raises(kind, text=""):
    try:
        yield
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no {kind.__name__}")


def together(work, count=6):
    """Runs `work(url)` in so many threads, through all nodes, and returns the results."""
    with ThreadPoolExecutor(count) as pool:
        return list(pool.map(work, [URLS[number % len(URLS)] for number in range(count)]))


def count_under(lock):
    """Six threads count in a way that needs `with lock(client)` to exclude the others."""
    def work(url):
        client = redis.Redis.from_url(url)
        for _ in range(5):
            with lock(client):
                seen = int(client.get("counted") or 0)
                time.sleep(0.002)
                client.set("counted", seen + 1)

    together(work)
    assert (counted := clients()[0].get("counted")) == b"30", counted


def run_named(tests):
    tests[f"test_{sys.argv[1].replace('-', '_')}"]()
