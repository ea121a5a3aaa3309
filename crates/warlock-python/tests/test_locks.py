"""The blocking interface on a healthy cluster."""

import asyncio
import contextlib
import functools
import gc
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import redis
from harness.cluster import STEADY, Cluster
from harness.waiting import PATIENCE, eventually

from warlock_client import Leader, Lock, LockLost, LockTimeout, Warlock
from warlock_client._core.client import close_clients

pytestmark = pytest.mark.usefixtures("steady_waits")


def token_of(lock: Lock) -> int:
    with lock as held:
        return held.token


def test_a_block_holds_the_lock_until_it_ends(
    cluster: Cluster, warlock: Warlock, name: str
) -> None:
    with warlock.lock(name) as lock:
        assert [it["token"] for it in cluster.holders(name)] == [lock.token]
        assert 0 < lock.remaining < STEADY["ttl"]
    assert not cluster.holders(name)
    assert not lock.lost.wait(0.01)
    with pytest.raises(LockLost, match="released"):
        lock.guarded.set(name, 1)
    with pytest.raises(KeyError), warlock.lock(name):
        raise KeyError
    cluster.await_free(name)


@pytest.mark.parametrize("wait", [0, 0.05])
def test_a_timeout_leaves_no_waiter(
    cluster: Cluster, warlock: Warlock, name: str, wait: float
) -> None:
    with warlock.lock(name):
        with pytest.raises(LockTimeout, match=name):
            token_of(warlock.lock(name, wait=wait))
        cluster.await_waiters(name, 0)


def test_a_timeout_names_the_holder(warlock: Warlock, name: str) -> None:
    def names_the_holder() -> bool:
        """After a stall, the message goes without it."""
        with pytest.raises(LockTimeout) as raised:
            token_of(warlock.lock(f"{name}:free", name, wait=0))
        return f"has held '{name}' for " in str(raised.value)

    with warlock.lock(name):
        eventually(names_the_holder)


def test_waiters_are_served_in_order(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    waiters = []
    with warlock.lock(name):
        for count in range(1, 6):
            waiters.append(threads.submit(token_of, warlock.lock(name)))
            cluster.await_waiters(name, count)
    tokens = [it.result(PATIENCE) for it in waiters]
    assert tokens == sorted(set(tokens))


def test_decorated_threads_exclude_each_other(
    warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    lock = warlock.lock(name)

    @lock
    def add(step: int) -> int:
        count = int(lock.held.guarded.get(name) or 0) + step
        lock.held.guarded.set(name, count)
        return count

    assert sorted(threads.map(add, [1] * 40)) == [*range(1, 41)]
    with lock, pytest.raises(RuntimeError, match="not reentrant"):
        add(1)


def test_release_frees_only_the_grant_of_its_thread(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    lock = warlock.lock(name, permits=2)
    assert not lock.locked()
    own = lock.acquire()
    assert "does not hold" in str(threads.submit(lock.release).exception(PATIENCE))
    other = threads.submit(lock.acquire).result(PATIENCE)
    assert lock.held is own
    lock.release()
    pytest.raises(RuntimeError, lock.release)
    assert lock.locked() and [it["token"] for it in cluster.holders(name)] == [other.token]
    try:
        raise KeyError
    except KeyError:
        other.release()
    assert other.lost.is_set() and not own.lost.is_set()


def test_a_reentrant_lock_ends_with_its_last_entry(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    with (lock := warlock.lock(name, wait=0, reentrant=True)) as outer:
        with pytest.raises(KeyError), lock, warlock.lock(name, reentrant=True) as inner:
            raise KeyError
        inner.release()
        pytest.raises(ValueError, warlock.lock(name, reentrant=True, max_hold=1).acquire)
        assert inner.token == lock.acquire().token == outer.token and not outer.lost
    assert isinstance(threads.submit(lock.acquire).exception(PATIENCE), LockTimeout)
    lock.release()
    assert not cluster.holders(name)


def test_waiting_for_an_own_lock_is_warned_of(
    warlock: Warlock, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    with warlock.lock(name, shared=True), warlock.lock(name, shared=True):
        assert "its own lock" not in caplog.text
        pytest.raises(LockTimeout, warlock.lock(name, wait=0.01).acquire)
    assert caplog.text.count("its own lock") == 1


def test_decorated_work_runs_under_the_lock_or_not_at_all(warlock: Warlock, name: str) -> None:
    lock = warlock.lock(name)

    async def coroutine() -> bool:
        return lock.locked()

    def generator() -> Iterator[None]:
        yield

    async def as_task() -> None:
        lock(functools.wraps(coroutine)(lambda: asyncio.create_task(coroutine())))()

    for late in (lambda: coroutine(), lambda: generator(), contextlib.contextmanager(generator)):
        pytest.raises(TypeError, lock(late)).match("after the lock is released")
    pytest.raises(TypeError, asyncio.run, as_task())
    assert lock(functools.wraps(coroutine)(lambda: asyncio.run(coroutine())))()


def test_a_block_can_end_in_another_thread(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    lock = warlock.lock(name)
    threads.submit(lock.__enter__).result(PATIENCE)
    lock.__exit__(None, None, None)
    assert not cluster.holders(name)


def test_modes_admit_the_right_holders(warlock: Warlock, name: str) -> None:
    with warlock.lock(name, shared=True), warlock.lock(name, shared=True, wait=0):
        pytest.raises(LockTimeout, warlock.lock(name, wait=0).acquire)
    with warlock.lock(name, permits=2), warlock.lock(name, permits=2, wait=0):
        pytest.raises(LockTimeout, warlock.lock(name, permits=2, wait=0).acquire)
    with warlock.lock(name, b"\xff b"):
        pytest.raises(LockTimeout, warlock.lock(f"{name}:c", b"\xff b", wait=0).acquire)
        assert token_of(warlock.lock(f"{name}:c", wait=0))


@pytest.mark.parametrize("decode", [False, True])
def test_guarded_commands_return_what_redis_py_does(name: str, decode: bool) -> None:
    def results(it: Any) -> list[Any]:
        text, table, ranks, tags, log = keys = [f"{name}:{n}" for n in range(5)]
        return [
            (it.set(text, "\u00e9\r\n" * 40_000), it.set(text, 1, nx=True), it.get(text)),
            (it.hset(table, mapping={"a": 1.5}), it.hgetall(table), it.dump(table)),
            (it.zadd(ranks, {"a": 2}), it.zrange(ranks, 0, -1, withscores=True)),
            (it.sadd(tags, "a", "b"), it.smembers(tags), sorted(it.sscan_iter(tags))),
            (it.xadd(log, {"a": "b"}, "1-1"), it.xread({log: 0}), it.mget([])),
            it.register_script(f"return {{ARGV[1], '{name}'}}")(args=[7]),
            it.pipeline().set(text, 1).incr(text).hgetall(table).execute(),
            repr(pytest.raises(redis.ResponseError, it.incr, table).value),
            it.delete(*keys),
        ]

    # One node by itself has no failover that redis-py would report.
    with Cluster(1) as alone:
        url = f"redis://{alone.address}/3"
        with Warlock(url, decode_responses=decode, **STEADY) as warlock, warlock.lock(name) as lock:
            guarded = results(lock.guarded)
            lock.guarded.set(name, 1)
        plain = redis.Redis.from_url(
            url, protocol=2, decode_responses=decode, socket_timeout=PATIENCE
        )
        assert guarded == results(plain)
        assert plain.exists(name)


def test_a_pipeline_brings_its_scripts_and_refuses_watch(warlock: Warlock, name: str) -> None:
    with warlock.lock(name) as lock:
        pipeline: Any = lock.guarded.pipeline()
        pipeline.incr(name)
        lock.guarded.register_script(f"return '{name}'")(client=pipeline)
        pytest.raises(redis.exceptions.NoScriptError, pipeline.evalsha, "0" * 40, 0)
        pytest.raises(TypeError, pipeline.watch, name)
        assert pipeline.execute() == [1, name.encode()]


def test_a_pipeline_that_keeps_its_lock_is_a_transaction_of_redis(
    warlock: Warlock, name: str
) -> None:
    with warlock.lock(name) as lock:
        pipeline: Any = lock.guarded.pipeline()
        first, failed, last = pipeline.incr(name).lpop(name).incr(name).execute(False)
        assert (first, type(failed), last) == (1, redis.ResponseError, 2)
        assert pipeline.execute() == []


def test_a_script_may_reply_like_a_cluster_that_fails(warlock: Warlock, name: str) -> None:
    script = "redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1])"
    codes = ["CLUSTERDOWN", "UNKNOWN", "NOSESSION", "FENCED"]
    with warlock.lock(name) as lock:
        for code in codes:
            with pytest.raises(redis.ResponseError, match="own"):
                lock.guarded.eval(script, 1, name, f"{code} of its own")
        assert lock.guarded.get(name) == b"4"


def test_a_pipeline_can_release_its_lock(cluster: Cluster, warlock: Warlock, name: str) -> None:
    def finish(lock: Any, *words: str) -> Any:
        return lock.guarded.pipeline().execute_command(*words).execute(release=True)

    with warlock.lock(name) as lock:
        assert finish(lock, "INCRBY", name, "2") == [2]
        assert not warlock.lock(name).locked() and not lock.remaining
        pytest.raises(LockLost, lock.guarded.incr, name)
    assert not lock.lost.is_set()
    for words in (["LPOP", name], ["INCR"]):
        with pytest.raises(redis.ResponseError), warlock.lock(name, wait=PATIENCE) as lock:
            pipeline: Any = lock.guarded.pipeline()
            pipeline.incr(name).execute_command(*words).execute(False, release=True)
        assert not warlock.lock(name).locked()
    with warlock.lock(name, shared=True) as lock:
        assert finish(lock, "GET", name) == [b"2"] and not warlock.lock(name).locked()
    with warlock.lock(name, shared=True) as lock:
        pytest.raises(redis.ResponseError, finish, lock, "INCR", name)
    with pytest.raises(LockLost, match="force"), warlock.lock(name) as lock:
        cluster.call("LOCK.FORCE", name, "a test")
        with pytest.raises(LockLost, match="force"):
            finish(lock, "INCR", name)
        assert lock.lost.is_set()
    with warlock.lock(name, reentrant=True) as lock:
        pytest.raises(ValueError, finish, lock, "INCR", name)
        assert lock.guarded.get(name) == b"2"


def test_a_forced_lock_fences_and_raises(cluster: Cluster, warlock: Warlock, name: str) -> None:
    with pytest.raises(LockLost, match="force"), warlock.lock(name) as lock:
        cluster.call("LOCK.FORCE", name, "a test")
        pipeline = lock.guarded.pipeline()
        pipeline.set(name, 1)
        pytest.raises(LockLost, pipeline.execute)
        assert lock.lost.is_set()
    assert cluster.call("GET", name) is None
    with pytest.raises(KeyError), warlock.lock(name) as lock:
        cluster.call("LOCK.FORCE", name, "a test")
        assert lock.lost.wait(PATIENCE)
        raise KeyError


def test_a_lost_session_is_replaced(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    session, lock = warlock.session(), warlock.lock(name).acquire()
    assert session.set(name, "here") and not session.set(name, "again", nx=True)
    assert cluster.call("GET", name) == "here"
    waiter = threads.submit(token_of, warlock.lock(name))
    cluster.await_waiters(name, 1)
    cluster.call("SESSION.CLOSE", session.id)
    assert session.lost.wait(PATIENCE) and lock.lost.is_set()
    assert waiter.result(PATIENCE) > lock.token
    pytest.raises(LockLost, session.set, name, "late")
    assert cluster.call("GET", name) is None


def test_closing_ends_locks_waits_and_sessions(
    cluster: Cluster, name: str, threads: ThreadPoolExecutor
) -> None:
    with Warlock(cluster.address, **STEADY) as warlock:
        session, lock = warlock.session(), warlock.lock(name).acquire()
        session.set(name, 1)
        waiter = threads.submit(token_of, warlock.lock(name))
        cluster.await_waiters(name, 1)
    assert lock.lost.is_set() and "closed" in str(waiter.exception(PATIENCE))
    assert session.id not in cluster.call("SESSION.LIST")
    assert not cluster.holders(name) and cluster.call("GET", name) is None


def test_a_dropped_client_ends_unless_it_holds_a_lock(cluster: Cluster, name: str) -> None:
    with Warlock(cluster.address, **STEADY).lock(name):
        session = cluster.holders(name)[0]["session"]
    token = Warlock(cluster.address, **STEADY).lock(name).acquire().token
    gc.collect()
    eventually(lambda: session not in cluster.call("SESSION.LIST"))
    assert cluster.holders(name)[0]["token"] == token
    close_clients()


def test_observers_follow_an_election(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    election = warlock.election(name)
    leaders = election.observe()
    assert next(leaders) is None
    with election.campaign("web#1") as first:
        assert next(leaders) == election.leader() == Leader("web#1", first.token)
        second = threads.submit(election.campaign("web2").acquire)
        cluster.await_waiters(name, 1)
    assert Leader("web2", second.result(PATIENCE).token) == next(leaders)
    warlock.close()
    assert not list(leaders)
