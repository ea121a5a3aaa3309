"""The actor of `actors.py` for threads, asyncio, gevent and eventlet."""

import sys
from importlib import import_module

if __name__ == "__main__" and sys.argv[1] == "gevent":
    import_module("gevent.monkey").patch_all()
if __name__ == "__main__" and sys.argv[1] == "eventlet":
    import_module("eventlet").monkey_patch()

import asyncio
import json
import os
import select
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from redis.exceptions import NoPermissionError, RedisError

import warlock_client.asyncio
from warlock_client._core import session


class Actor:
    """Each method is an action."""

    def __init__(self, package: Any, name: str, max_hold: float | None, **options: Any) -> None:
        self.warlock, self.name = package.Warlock(**options), name
        self.lock = self.warlock.lock(name, max_hold=max_hold)
        self.close = self.warlock.close
        self.block = self.idle = lambda: None
        self.grant: Any = None
        self.waiter: Any = None

    def request(self) -> None:
        self.waiter = (pool := ThreadPoolExecutor()).submit(self.lock.acquire)
        pool.shutdown(wait=False)

    def token(self) -> Any:
        self.grant = self.waiter.result()
        return self.grant.token

    def count(self) -> Any:
        return self.grant.guarded.incr(self.name)

    def read(self) -> Any:
        return int(self.grant.guarded.get(self.name))

    def add(self) -> Any:
        with self.warlock.section(self.name) as section:
            count = int(section.get(self.name) or 0) + 1
            section.incr(self.name)
        return count

    def drop(self) -> None:
        session.IDLE_MAX = 0.5

    def misuse(self) -> Any:
        return self.grant.guarded.execute_command("LOCK.CHECK", self.name, 1)

    def held(self) -> str:
        return "false" if self.grant.lost.is_set() else "true"

    def release(self) -> Any:
        return self.grant.release()

    def fail(self) -> Any:
        with suppress(KeyboardInterrupt), self.lock as self.grant:
            raise KeyboardInterrupt

    def fork(self) -> None:
        if (child := os.fork()) == 0:
            assert self.grant.lost.is_set()
            self.grant.release()
            # This gives whatever the child has inherited the time to run.
            with suppress(warlock_client.LockTimeout):
                self.warlock.lock(self.name, wait=0.5).acquire()
            self.warlock.close()
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0


class AsyncActor(Actor):
    def request(self) -> None:
        self.waiter = asyncio.create_task(self.lock.acquire())

    async def token(self) -> Any:
        self.grant = await self.waiter
        return self.grant.token

    async def read(self) -> Any:
        return int(await self.grant.guarded.get(self.name))

    async def add(self) -> Any:
        async with self.warlock.section(self.name) as section:
            count = int(await section.get(self.name) or 0) + 1
            await section.incr(self.name)
        return count

    async def fail(self) -> None:
        with suppress(asyncio.CancelledError):
            async with self.lock as self.grant:
                raise asyncio.CancelledError


def describe(error: Exception) -> object:
    if isinstance(error, warlock_client.LockLost) or "client is closed" in str(error):
        return "lost"
    if isinstance(error, warlock_client.OutcomeUnknown):
        return "unknown"
    return "denied" if isinstance(error, NoPermissionError) else error


def read() -> str:
    return sys.stdin.readline().strip()


def serve(actor: Actor) -> None:
    # No patch makes reading a line yield to other greenlets.
    while line := read():
        try:
            result = getattr(actor, line)()
        except (RedisError, RuntimeError) as error:
            result = describe(error)
        print(result or "ok", flush=True)
        if line != "block":
            select.select([sys.stdin], [], [])


async def serve_async(actor: Actor) -> None:
    # While it waits for a line, the executor is full.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    line = ""
    while line := read() if line == "block" else await asyncio.to_thread(read):
        try:
            if asyncio.iscoroutine(result := getattr(actor, line)()):
                result = await result
        except (RedisError, RuntimeError) as error:
            result = describe(error)
        print(result or "ok", flush=True)


if __name__ == "__main__":
    settings = json.loads(sys.argv[2])
    if sys.argv[1] == "asyncio":
        asyncio.run(serve_async(AsyncActor(warlock_client.asyncio, **settings)))
    else:
        serve(Actor(warlock_client, **settings))
