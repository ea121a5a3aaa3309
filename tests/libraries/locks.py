"""Lock libraries for Python, as they are. Holders and rivals ask different nodes."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import redis
from common import URLS, clients, count_under, raises, run_named, together
from harness.waiting import eventually


def test_redis_py():
    a, b, c = clients()
    lock, rival = a.lock("report", timeout=60), b.lock("report", timeout=60)
    assert lock.acquire(blocking=False) and not rival.acquire(blocking=False)
    assert lock.owned() and rival.locked() and not rival.owned()
    assert lock.extend(600) and c.ttl("report") > 500
    assert lock.reacquire() and 0 < c.ttl("report") <= 60
    # It runs out, the rival gets it, and the first holder can no longer take it away.
    assert lock.extend(0.05, replace_ttl=True) and rival.acquire(blocking_timeout=60)
    with raises(redis.exceptions.LockNotOwnedError):
        lock.release()
    rival.release()
    assert not c.exists("report")
    count_under(lambda client: client.lock("counter", timeout=60, sleep=0.01))


def test_redlock_py():
    from redlock import Redlock

    first, second = (Redlock([url], retry_count=1, retry_delay=0.01) for url in URLS[:2])
    lock = first.lock("report", 60_000)
    assert lock and not second.lock("report", 60_000)
    first.unlock(lock)
    assert second.lock("report", 60_000)
    first.unlock(lock)
    assert not first.lock("report", 60_000)
    # Three nodes are one store: only one of them can say yes, which is no majority.
    assert not Redlock(URLS, retry_count=1).lock("free", 60_000)

    @contextmanager
    def held(client):
        manager = Redlock([client], retry_count=5000, retry_delay=0.01)
        lock = manager.lock("counter", 60_000)
        yield
        manager.unlock(lock)

    count_under(held)


def test_pottery():
    import pottery

    a, b, c = clients()
    lock, rival = (pottery.Redlock(key="r", masters={it}, auto_release_time=60) for it in (a, b))
    assert lock.acquire(blocking=False) and not rival.acquire(blocking=False)
    assert lock.locked() and not rival.locked()
    lock.extend()
    with raises(pottery.ReleaseUnlockedLock):
        rival.release()
    lock.release()
    assert rival.acquire(blocking=False)
    count_under(lambda it: pottery.Redlock(key="counter", masters={it}, auto_release_time=60))
    ids = [next(pottery.NextID(key="ids", masters={it})) for it in (a, b, c, a)]
    assert ids == [1, 2, 3, 4], ids
    pottery.RedisDict({"one": 1, "two": [2]}, redis=a, key="dict")
    assert dict(pottery.RedisDict(redis=b, key="dict")) == {"one": 1, "two": [2]}
    pottery.RedisSimpleQueue(redis=a, key="queue").put("job")
    assert pottery.RedisSimpleQueue(redis=c, key="queue").get(timeout=60) == "job"


def test_python_redis_lock():
    import redis_lock

    a, b, c = clients(socket_timeout=None)
    lock, rival = redis_lock.Lock(a, "report", expire=600), redis_lock.Lock(c, "report")
    assert lock.acquire(blocking=False) and not rival.acquire(blocking=False)
    assert rival.get_owner_id() == lock.id
    lock.extend(6000)
    assert b.ttl("lock:report") > 600
    with raises(redis_lock.NotAcquired):
        rival.release()
    # The rival waits in BLPOP without a limit, and only the script that releases can wake it.
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(rival.acquire)
        eventually(lambda: c.info("clients")["blocked_clients"], "the rival to block")
        lock.release()
        assert waiting.result()
    redis_lock.reset_all(b)
    assert not rival.locked()
    count_under(lambda client: redis_lock.Lock(client, "counter", expire=60, auto_renewal=True))


def test_aioredlock():
    from aioredlock import Aioredlock, LockError

    async def exclude():
        first, second = (Aioredlock([url], retry_count=1) for url in URLS[:2])
        lock = await first.lock("report", lock_timeout=60)
        assert await second.is_locked("report")
        with raises(LockError):
            await second.lock("report", lock_timeout=60)
        await first.extend(lock, lock_timeout=600)
        assert clients()[2].ttl("report") > 60
        await first.unlock(lock)
        assert (await second.lock("report", lock_timeout=60)).valid
        await asyncio.gather(first.destroy(), second.destroy())

    async def count(url):
        manager = Aioredlock([url], retry_count=5000, retry_delay_min=0.01, retry_delay_max=0.03)
        client = redis.Redis.from_url(url)
        for _ in range(5):
            async with await manager.lock("counter", lock_timeout=60):
                client.set("counted", int(client.get("counted") or 0) + 1)
        await manager.destroy()

    asyncio.run(exclude())
    together(lambda url: asyncio.run(count(url)))
    assert clients()[0].get("counted") == b"30"


run_named(globals())
