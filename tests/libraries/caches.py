"""A Django cache with ten times more pages than memory, beside locks of every kind."""

import random

from common import URLS, clients, run_named, together

MEMORY = 4 << 20
PAGE = 10_000
WORKERS = 6


def django_caches():
    import django
    from django.conf import settings

    backend = "django_redis.cache.RedisCache"
    aliases = {url: {"BACKEND": backend, "LOCATION": url} for url in URLS}
    settings.configure(SECRET_KEY="test", CACHES={"default": aliases[URLS[0]], **aliases})
    django.setup()
    from django.core.cache import caches

    return caches


def test_django_eviction():
    caches, client = django_caches(), clients()[0]
    client.config_set("maxmemory", MEMORY, "maxmemory-policy", "allkeys-lru")
    try:
        held = [caches["default"].lock(f"lock:{number}", timeout=600) for number in range(50)]
        assert all(lock.acquire(blocking=False) for lock in held)
        assert caches["default"].add("added-lock", "owner", 600)
        token = client.execute_command("LOCK.ACQUIRE", "native", "owner", "PX", 600_000)

        def serve(url):
            cache, name = caches[url], random.randbytes(4).hex()
            renders = 0

            def render():
                nonlocal renders
                renders += 1
                return random.randbytes(PAGE)

            pages = 10 * MEMORY // PAGE // WORKERS + 1
            for number in range(pages):
                assert len(cache.get_or_set(f"page:{name}:{number}", render, 3600)) == PAGE
                if number % 20 == 0:
                    with cache.lock(f"job:{name}", timeout=30, blocking_timeout=0):
                        cache.get_or_set("home", render, 3600)
            return renders - pages

        home_renders = sum(together(serve, WORKERS))
        assert all(lock.owned() for lock in held)
        assert caches["default"].get("added-lock") == "owner"
        assert client.execute_command("LOCK.CHECK", "native", token) > 0
        client.execute_command("LOCK.RELEASE", "native", token)
        info = client.info()
        assert MEMORY * 0.8 < info["used_memory"] <= MEMORY, info["used_memory"]
        assert info["evicted_keys"] > 8 * MEMORY // PAGE, info["evicted_keys"]
        evictions = info["evicted_keys"]
        print(f"result: {evictions} evictions, {home_renders} misses of the home page")
    finally:
        client.config_set("maxmemory", 0, "maxmemory-policy", "noeviction")


if __name__ == "__main__":
    run_named(globals())
