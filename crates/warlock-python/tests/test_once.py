"""What `test_contract_once.py` does not tell of jobs in Python."""

import asyncio
import math
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from typing import Any

import pytest
from harness.cluster import STEADY, Cluster
from harness.relay import Relay
from harness.waiting import PATIENCE, eventually

from warlock_client import LockLost, LockTimeout, Section, Warlock
from warlock_client.asyncio import Warlock as AsyncWarlock

HOUR = 3600


def nothing(_: object) -> None: ...


def generator(_: object) -> Iterator[None]:
    yield


async def coroutine(_: object) -> None: ...


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"period": 0.0009}, "period"),
        ({"period": math.inf}, "period"),
        ({"period": "20h"}, "period"),
        ({"work": None}, "function"),
        ({"name": ["a", "b"]}, "str or bytes"),
        ({"shared": True}, "shared"),
        ({"permits": 2}, "permits"),
        ({"reentrant": True}, "reentrant"),
    ],
)
def test_a_bad_job_names_its_cause(options: dict[str, Any], cause: str) -> None:
    usual: dict[str, Any] = {"name": "a", "period": HOUR, "work": nothing}
    with pytest.raises((TypeError, ValueError), match=cause):
        Warlock("./unused.sock").once(**usual | options)


@pytest.mark.parametrize("work", [generator, coroutine, lambda _: Future()])
def test_work_that_has_not_run_is_no_success(warlock: Warlock, name: str, work: Any) -> None:
    with pytest.raises(TypeError, match="has not run"):
        warlock.once(name, HOUR, work)
    assert warlock.once(name, HOUR, lambda section: section.incr(name))
    assert not warlock.once(name, HOUR, nothing)


def test_a_cancelled_or_unawaited_job_is_no_success(cluster: Cluster, name: str) -> None:
    async def main() -> None:
        begun = asyncio.Event()

        async def hang(section: Any) -> None:
            await section.incr(name)
            begun.set()
            await asyncio.sleep(PATIENCE)

        async def forget(section: Any) -> Any:
            return coroutine(section)

        async with AsyncWarlock(cluster.address, **STEADY) as warlock:
            job = asyncio.create_task(warlock.once(name, HOUR, hang))
            await begun.wait()
            job.cancel()
            with pytest.raises(asyncio.CancelledError):
                await job
            for work in forget, generator:
                with pytest.raises(TypeError, match="has not run"):
                    await warlock.once(name, HOUR, work)
            assert await warlock.once(name, HOUR, lambda section: section.incr(name))
            assert not await warlock.once(name, HOUR, coroutine)

    asyncio.run(main())
    assert cluster.call("GET", name) == "1"


@pytest.mark.usefixtures("steady_waits")
def test_a_reentrant_hold_is_no_success(warlock: Warlock, name: str) -> None:
    def commit_early(_: Section) -> None:
        with warlock.lock(name, reentrant=True) as inner:
            inner.guarded.pipeline().execute_command("INCR", name).execute(release=True)

    with warlock.lock(name, reentrant=True), pytest.raises(LockTimeout):
        warlock.once(name, HOUR, nothing, wait=0)
    with pytest.raises(ValueError, match="release=True"):
        warlock.once(name, HOUR, commit_early)
    assert warlock.once(name, HOUR, nothing)


def test_a_lost_job_is_no_success(cluster: Cluster, warlock: Warlock, name: str) -> None:
    with pytest.raises(LockLost, match="a test"):
        warlock.once(name, HOUR, lambda _: cluster.call("LOCK.FORCE", name, "a test"))
    with pytest.raises(LockLost, match="max_hold"):
        warlock.once(name, HOUR, lambda section: section.lost.wait(), max_hold=0.05)
    cluster.call("SET", name, "read")
    seen: list[object] = []
    assert warlock.once(name, HOUR, lambda it: seen.append(it.get(name)), reads=[name])
    assert seen == [b"read"]


def test_a_waiter_of_the_same_client_skips(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    waiters: list[Future[bool]] = []

    def work(_: Section) -> None:
        waiters.append(threads.submit(warlock.once, name, 0.001, nothing))
        cluster.await_waiters(name, 1)

    assert warlock.once(name, 0.001, work) and not waiters[0].result(PATIENCE)


def test_a_withdrawal_before_the_reply_is_a_skip(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    """The reply is lost, and the request is repeated only after the period."""
    waiters: list[Future[bool]] = []

    def work(_: Section) -> None:
        relay.is_down, relay.doomed = True, b"LOCK.ACQUIRE"
        waiters.append(threads.submit(other.once, name, 0.001, nothing))
        cluster.await_waiters(name, 1)

    with (
        closing(Relay(cluster.nodes[0])) as relay,
        Warlock(f"127.0.0.1:{relay.port}", discover=False, **STEADY) as other,
    ):
        assert not other.lock(name).locked()  # It connects while the relay allows that.
        assert warlock.once(name, 0.001, work)
        try:
            assert not waiters[0].result(PATIENCE)
        finally:
            relay.is_down = False
        eventually(lambda: not other.lock(name).locked())
