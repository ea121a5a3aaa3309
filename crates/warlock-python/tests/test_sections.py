"""The block that commits its writes with the release."""

import asyncio
import math
from contextlib import closing
from decimal import Decimal
from fractions import Fraction
from http import HTTPStatus
from typing import Any, cast

import pytest
from harness.cluster import STEADY, Cluster
from harness.relay import Relay
from harness.waiting import PATIENCE, eventually
from redis import DataError

from warlock_client import CommitFailed, LockLost, Warlock
from warlock_client.asyncio import Warlock as AsyncWarlock


def test_writes_wait_for_the_end_of_the_block(
    cluster: Cluster, warlock: Warlock, name: str
) -> None:
    with warlock.section(name) as section:
        double = section.register_script("return 2 * redis.call('GET', KEYS[1])")
        count: Any = section.incr(name)
        doubled = double([name])
        assert cluster.call("GET", name) is None
        for use in bool, str, "job-{}".format, lambda it: it == 1, lambda it: it != 1:
            with pytest.raises(TypeError, match="result"):
                use(count)
    assert (count.result, doubled.result) == (1, 2) and not cluster.holders(name)
    with pytest.raises(LockLost, match="released"):
        section.incr(name)


def test_nothing_is_written_after_an_exception_or_a_loss(
    cluster: Cluster, warlock: Warlock, name: str
) -> None:
    with pytest.raises(KeyError), warlock.section(name) as section:
        section.incr(name)
        raise KeyError
    with pytest.raises(LockLost), warlock.section(name) as section:
        section.incr(name)
        cluster.call("LOCK.FORCE", name, "a test")
    assert cluster.call("GET", name) is None


def test_a_key_with_a_collected_write_is_not_read(warlock: Warlock, name: str) -> None:
    with warlock.section(name) as section:
        section.hset(f"{name}:a", "field", "value")
        section.mset({f"{name}:b": 1, f"{name}:c": 2})
        assert section.hget(f"{name}:other", "field") is None
        for read in ["HLEN {}:a", "MGET other {}:c", "KEYS {}*"]:
            with pytest.raises(RuntimeError, match="would not see"):
                section.execute_command(*read.format(name).split())


@pytest.mark.parametrize("mistake", ["LPOP {}", "SET {}", "NOSUCH {}", "EVAL error() 0"])
def test_a_failed_write_leaves_nothing(
    cluster: Cluster, warlock: Warlock, name: str, mistake: str
) -> None:
    with pytest.raises(CommitFailed, match="write 2") as failure, warlock.section(name) as section:
        count: Any = section.incr(name)
        failed = section.execute_command(*mistake.format(name).split())
    assert (failure.value.executed, failure.value.write) == (False, 2)
    assert failed.result is failure.value.__cause__
    pytest.raises(RuntimeError, lambda: count.result)
    assert cluster.call("GET", name) is None and not cluster.holders(name)


def test_results_are_those_of_redis_py(warlock: Warlock, name: str) -> None:
    with warlock.section(name) as section:
        writes: list[Any] = [
            section.zadd(name, {"a": 1.5, "b": 2}),
            section.zpopmin(name, 2),
            section.lpop(name, 2),
            section.set(name, "x" * 100_000),
        ]
    assert [it.result for it in writes] == [2, [(b"a", 1.5), (b"b", 2.0)], None, True]


def test_a_semaphore_does_not_write_what_it_has_read(
    cluster: Cluster, warlock: Warlock, name: str
) -> None:
    def add(permits: int, read: str) -> None:
        with warlock.section(name, permits=permits) as section:
            section.get(read)
            section.incr(name)

    add(1, name)
    add(2, f"{name}:other")
    pytest.raises(CommitFailed, add, 2, name)
    assert cluster.call("GET", name) == "2"


def test_a_value_of_the_grant_is_read_only_while_it_is_right(
    cluster: Cluster, warlock: Warlock, name: str
) -> None:
    with warlock.section(name, reads=[name]) as section:
        with warlock.lock(name, reentrant=True) as inner:
            inner.guarded.set(name, 1)
        assert section.get(name) == b"1"
    with pytest.raises(LockLost, match="force"), warlock.section(name, reads=[name]) as section:
        cluster.call("LOCK.FORCE", name, "a test")
        assert section.lost.wait(PATIENCE)
        section.get(name)
    for error, reads in (TypeError, name), (TypeError, [1]), (ValueError, [name] * 17):
        block = warlock.section(name, reads=cast(Any, reads))
        pytest.raises(error, block.__enter__).match("reads")


def test_no_value_of_a_grant_is_used_beside_a_call_of_unknown_outcome(
    cluster: Cluster, name: str
) -> None:
    """The call is given up before the first request for the lock, and during the second."""

    async def give_up(lock: Any) -> None:
        relay.withheld, relay.is_holding = b"INCR", False
        call = asyncio.ensure_future(lock.guarded.pipeline().incr(f"{name}:other").execute())
        await asyncio.to_thread(eventually, lambda: relay.is_holding)
        call.cancel()
        await asyncio.wait([call])

    async def is_asked_for() -> bool:
        relay.requests.clear()
        async with client.section(name, reads=[name]) as section:
            await section.get(name)
        return b"\nGET\r\n" in relay.requests

    async def main() -> None:
        async with client, client.lock(f"{name}:other") as lock:
            await give_up(lock)
            assert await is_asked_for()
            assert not await is_asked_for()
            async with client.lock(name):
                waiter = asyncio.create_task(is_asked_for())
                await asyncio.to_thread(cluster.await_waiters, name, 1)
                await give_up(lock)
            assert await waiter

    with closing(Relay(cluster.master())) as relay:
        client = AsyncWarlock(f"127.0.0.1:{relay.port}", discover=False, **STEADY)
        asyncio.run(main())


def test_numbers_are_sent_in_plain_digits(cluster: Cluster, warlock: Warlock, name: str) -> None:
    whole = [2.5e6, 1e16, Decimal("1E+3"), Decimal("5.00"), Fraction(4, 2), HTTPStatus.OK, -0.0]
    with warlock.section(name) as section:
        for number in whole:
            section.execute_command("INCRBY", name, number)
        section.execute_command("RPUSH", f"{name}:list", 1e-7, Decimal("1.50"), -math.inf)
        for bad in (True, Decimal("1E+999999"), Decimal("NaN")):
            pytest.raises(DataError, section.execute_command, "INCRBY", name, bad)
    assert cluster.call("GET", name) == "10000000002501207"
    assert cluster.call("LRANGE", f"{name}:list", 0, -1) == ["0.0000001", "1.50", "-inf"]
