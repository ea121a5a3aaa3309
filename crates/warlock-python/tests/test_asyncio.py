"""What differs under asyncio."""

import asyncio
import inspect
from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Any

import pytest
from harness.cluster import STEADY, Cluster
from harness.waiting import PATIENCE

import warlock_client
from warlock_client.asyncio import Change, Leader, LockLost, LockTimeout, Warlock

pytestmark = pytest.mark.usefixtures("steady_waits")


def test_both_interfaces_have_the_same_members() -> None:
    def members(kind: type) -> dict[str, object]:
        return {
            name: inspect.isfunction(it) and inspect.signature(it).parameters
            for name, it in inspect.getmembers(kind)
            if not name.startswith("_")
        }

    assert warlock_client.__all__ == warlock_client.asyncio.__all__
    for name in warlock_client.__all__:
        blocking, other = getattr(warlock_client, name), getattr(warlock_client.asyncio, name)
        assert members(blocking) == members(other)


def test_tasks_exclude_each_other_in_one_loop_after_another(cluster: Cluster, name: str) -> None:
    warlock = Warlock(cluster.address, **STEADY)
    lock = warlock.lock(name)

    @lock
    async def add() -> None:
        await lock.held.guarded.set(name, int(await lock.held.guarded.get(name) or 0) + 1)

    async def crowd() -> None:
        await asyncio.gather(*(add() for _ in range(50)))

    for step in (crowd, crowd, warlock.close):
        asyncio.run(step())
    assert cluster.call("GET", name) == "100"


def test_a_task_that_is_cancelled_anywhere_leaves_nothing(cluster: Cluster, name: str) -> None:
    async def work(warlock: Warlock) -> None:
        while True:
            async with warlock.lock(name) as lock:
                await lock.guarded.incr(name)

    async def main() -> None:
        async with Warlock(cluster.address, **STEADY) as warlock:
            for turn in range(20):
                tasks = [asyncio.create_task(work(warlock)) for _ in range(3)]
                await asyncio.sleep(turn / 1000)
                for task in tasks * (1 + turn % 2):  # A second one interrupts the cleaning up.
                    task.cancel()
                    await asyncio.sleep(0)
                for task in tasks:
                    with suppress(asyncio.CancelledError):
                        await task
                cluster.await_free(name)

    asyncio.run(main())


def test_a_block_that_ends_in_another_task_releases_its_own_grant(
    cluster: Cluster, name: str
) -> None:
    warlock = Warlock(cluster.address, **STEADY)
    permit = warlock.lock(name, permits=2)

    async def rows() -> AsyncGenerator[None]:
        async with permit:
            yield

    async def main() -> None:
        await asyncio.ensure_future(anext(generator := rows()))
        async with warlock, permit as own:
            await generator.aclose()
            assert [it["token"] for it in cluster.holders(name)] == [own.token]
            assert await asyncio.to_thread(lambda: permit.held) is own

    asyncio.run(main())


def test_a_grant_belongs_to_the_task_that_has_called(
    cluster: Cluster, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    warlock = Warlock(cluster.address, **STEADY)
    lock = warlock.lock(name, wait=0.01, reentrant=True)

    async def stranger() -> None:
        with pytest.raises(RuntimeError, match="does not hold"):
            await lock.release()
        with pytest.raises(LockTimeout):
            await lock.acquire()

    async def main() -> None:
        async with warlock:
            await asyncio.wait_for(lock.acquire(), PATIENCE)
            async with lock:
                await asyncio.create_task(stranger())
            assert "only the same task" in caplog.text
            assert await lock.locked()
            await asyncio.shield(lock.release())
            assert not await lock.locked()

    asyncio.run(main())


def test_every_feature_can_be_awaited(cluster: Cluster, name: str) -> None:
    async def main() -> None:
        async with Warlock(cluster.address, decode_responses=True, **STEADY) as warlock:
            watcher, election = await warlock.watch(name), warlock.election(name)
            await (await warlock.session()).set(name, 1)
            change = await anext(watcher)
            assert isinstance(change, Change) and (change.key, change.value) == (name, "1")
            leaders = election.observe()
            assert await anext(leaders) is None
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(leaders), 0.01)
            lock = await election.campaign("me").acquire()
            assert await anext(leaders) == Leader("me", lock.token)
            async with lock.guarded.pipeline() as pipeline:
                await pipeline.incr(name)
                script: Any = lock.guarded.register_script(f"return '{name}'")
                await script(client=pipeline)
                assert await pipeline.execute() == [2, name]
            await lock.guarded.append(name, b"\xff")
            assert await watcher.state() == {name: "2\udcff"}
            with pytest.raises(LockTimeout):
                await warlock.lock(name, wait=0.01).acquire()
            cluster.call("LOCK.FORCE", name, "a test")
            assert await lock.lost.wait(PATIENCE)
            with pytest.raises(LockLost):
                await lock.release()

    asyncio.run(main())
