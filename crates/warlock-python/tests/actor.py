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
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

from redis.exceptions import AuthenticationError, NoPermissionError, RedisError

import warlock_client.asyncio
from warlock_client._core import session


class JobFailed(Exception):
    pass


class Actor:
    """Each method is an action."""

    def __init__(self, package: Any, name: str, **options: Any) -> None:
        self.terms = {it: options.pop(it) for it in ("max_hold", "permits")}
        self.shared = options.pop("shared")
        self.reads = [name] if options.pop("reads", False) else []
        self.package, self.name = package, name
        self.options = {name: it for name, it in options.items() if it is not None}
        self.reported: list[warlock_client.LockEvent] = []
        self.warlock = package.Warlock(**self.options, on_event=self.reported.append)
        self.close = self.warlock.close
        self.block = self.idle = lambda: None
        self.grant: Any = None
        self.waiter: Any = None

    def lock(self, wait: str = "") -> Any:
        limit = float(wait) if wait else None
        return self.warlock.lock(self.name, wait=limit, shared=self.shared, **self.terms)

    def open_section(self) -> Any:
        if self.shared:
            raise ValueError("a section has no shared lock")
        return self.warlock.section(self.name, reads=self.reads, **self.terms)

    def second_client(self, path: str) -> Any:
        try:
            return self.package.Warlock(**self.options | {"credentials": path})
        except OSError as error:
            raise ValueError(error) from error

    def request(self, wait: str = "") -> None:
        self.waiter = (pool := ThreadPoolExecutor()).submit(self.lock(wait).acquire)
        pool.shutdown(wait=False)

    def token(self) -> Any:
        self.grant = self.waiter.result()
        return self.grant.token

    def count(self) -> Any:
        return self.grant.guarded.incr(self.name)

    def read(self) -> Any:
        return int(self.grant.guarded.get(self.name))

    def add(self) -> Any:
        with self.open_section() as section:
            count = int(section.get(self.name) or 0) + 1
            section.incr(self.name)
        return count

    def section(self, steps: str) -> Any:
        with self.open_section() as section:
            for step in parse_steps(steps):
                section.execute_command(*step)

    def run_job(self, period: str, work: Any) -> Any:
        max_hold = self.terms["max_hold"]
        return self.warlock.once(
            self.name, float(period), work, max_hold=max_hold, reads=self.reads
        )

    def obey(self, section: Any, verdict: str) -> None:
        if verdict == "fail":
            raise JobFailed
        if verdict != "succeed":
            section.incr(self.name)
        if verdict == "miswrite":
            section.execute_command("INCR", self.name, "further")

    def once(self, arguments: str) -> Any:
        def work(section: Any) -> None:
            while not (verdict := Path(path).read_text()):
                time.sleep(0.05)
            self.obey(section, verdict)

        period, path = arguments.split(" ", 1)
        return "ran" if self.run_job(period, work) else "skipped"

    def events(self) -> str:
        return ";".join(
            f"{it.kind} {it.token} {int(it.waited * 1000)} {int(it.held * 1000)}"
            for it in self.reported.copy()
        )

    def burst(self, count: str) -> Any:
        with ThreadPoolExecutor(min(int(count), 200)) as pool:
            calls = [pool.submit(self.count) for _ in range(int(count))]
        return str(sum(not it.exception() for it in calls))

    def why(self) -> Any:
        self.grant.lost.wait()
        return self.cause()

    def cause(self) -> Any:
        return self.grant._contender.loss()

    def login(self, path: str = "") -> Any:
        with self.second_client(path) as warlock, warlock.lock(self.name):
            pass

    def hog(self) -> None:
        if sys.argv[1] == "gevent":
            pool = import_module("gevent").get_hub().threadpool
            for _ in range(pool.maxsize - len(pool)):
                pool.spawn(import_module("gevent.monkey").get_original("time", "sleep"), 3600)

    def crash(self) -> None:
        def fail() -> None:
            raise MemoryError

        # The session's thread calls this at least every other second.
        self.warlock._client._process().session.close_if_idle = fail

    def drop(self) -> None:
        session.IDLE_MAX = 0.5

    def misuse(self) -> Any:
        return self.grant.guarded.execute_command("LOCK.CHECK", self.name, 1)

    def held(self) -> str:
        return "false" if self.grant.lost.is_set() else "true"

    def release(self) -> Any:
        return self.grant.release()

    def fail(self) -> Any:
        with suppress(KeyboardInterrupt), self.lock() as self.grant:
            raise KeyboardInterrupt

    def fork(self) -> None:
        if (child := os.fork()) == 0:
            assert self.grant.lost.is_set()
            self.grant.release()
            # This gives whatever the child has inherited the time to run.
            with suppress(warlock_client.LockTimeout, warlock_client.Unavailable):
                self.warlock.lock(self.name, wait=0.5).acquire()
            self.warlock.close()
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0


class AsyncActor(Actor):
    def request(self, wait: str = "") -> None:
        self.waiter = asyncio.create_task(self.lock(wait).acquire())

    async def token(self) -> Any:
        self.grant = await self.waiter
        return self.grant.token

    async def read(self) -> Any:
        return int(await self.grant.guarded.get(self.name))

    async def add(self) -> Any:
        async with self.open_section() as section:
            count = int(await section.get(self.name) or 0) + 1
            await section.incr(self.name)
        return count

    async def section(self, steps: str) -> None:
        async with self.open_section() as section:
            for step in parse_steps(steps):
                await section.execute_command(*step)

    async def once(self, arguments: str) -> str:
        async def work(section: Any) -> None:
            while not (verdict := Path(path).read_text()):
                await asyncio.sleep(0.05)
            self.obey(section, verdict)

        period, path = arguments.split(" ", 1)
        return "ran" if await self.run_job(period, work) else "skipped"

    async def burst(self, count: str) -> str:
        calls = (self.count() for _ in range(int(count)))
        results = await asyncio.gather(*calls, return_exceptions=True)
        return str(sum(isinstance(it, int) for it in results))

    async def why(self) -> Any:
        await self.grant.lost.wait()
        return self.cause()

    async def login(self, path: str = "") -> None:
        async with self.second_client(path) as warlock, warlock.lock(self.name):
            pass

    async def fail(self) -> None:
        with suppress(asyncio.CancelledError):
            async with self.lock() as self.grant:
                raise asyncio.CancelledError


def parse_steps(steps: str) -> list[list[object]]:
    """A section of this package tells reads from writes by itself."""
    return [
        [float(it[1:]) if it.startswith("#") else it for it in step.split()[1:]]
        for step in steps.split(";")
    ]


ANSWERS: dict[type, str] = {
    warlock_client.LockLost: "lost",
    warlock_client.OutcomeUnknown: "unknown",
    warlock_client.LockTimeout: "busy",
    warlock_client.Unavailable: "unavailable",
    JobFailed: "failed",
    NoPermissionError: "denied",
    AuthenticationError: "denied",
}
FAILURES = (RedisError, RuntimeError, ValueError, JobFailed)


def describe(error: Exception) -> object:
    if "client is closed" in str(error):
        return "lost"
    if isinstance(error, warlock_client.CommitFailed) and not error.executed:
        return f"aborted {error.write}"
    if isinstance(error, RuntimeError | ValueError):
        return f"invalid {error}"
    return ANSWERS.get(type(error), error)


def act(actor: Actor, line: str) -> Any:
    action, *arguments = line.split(" ", 1)
    return getattr(actor, action)(*arguments)


def read() -> str:
    return sys.stdin.readline().strip()


def serve(actor: Actor) -> None:
    # No patch makes reading a line yield to other greenlets.
    while line := read():
        try:
            result = act(actor, line)
        except FAILURES as error:
            result = describe(error)
        print(result if result == "" else result or "ok", flush=True)
        if line != "block":
            select.select([sys.stdin], [], [])
    actor.close()


async def serve_async(actor: Actor) -> None:
    # While it waits for a line, the executor is full.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    line = ""
    while line := read() if line == "block" else await asyncio.to_thread(read):
        try:
            if asyncio.iscoroutine(result := act(actor, line)):
                result = await result
        except FAILURES as error:
            result = describe(error)
        print(result if result == "" else result or "ok", flush=True)
    await actor.close()


if __name__ == "__main__":
    settings = json.loads(sys.argv[2])
    if sys.argv[1] == "asyncio":
        asyncio.run(serve_async(AsyncActor(warlock_client.asyncio, **settings)))
    else:
        serve(Actor(warlock_client, **settings))
