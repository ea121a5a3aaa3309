"""The ways of `section.py` whose tasks are those of one event loop."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, cast

from section_settings import TTL_SECONDS, WRITE_AND_RELEASE

Section = Callable[[], Awaitable[None]]
# The lock and the key of each task.
Tasks = list[tuple[str, str]]


async def on_warlock(address: str, tasks: Tasks, announces: bool = False) -> list[Section]:
    from warlock_client.asyncio import Warlock

    warlock = Warlock(address, ttl=TTL_SECONDS)

    async def run(lock: str, key: str) -> None:
        async with warlock.section(lock, reads=[key] if announces else ()) as section:
            await section.set(key, int(await section.get(key) or 0) + 1)

    return [partial(run, *task) for task in tasks]


async def on_socket(address: str, tasks: Tasks) -> list[Section]:
    import section_commands as commands
    from hiredis import Reader, ReplyError

    loop, (host, port) = asyncio.get_running_loop(), address.rsplit(":", 1)

    class Connection(asyncio.BufferedProtocol):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            self.transport, self.reader = cast(asyncio.Transport, transport), Reader()
            self.buffer: Any = bytearray(65536)
            self.replies: list[Any] = []

        def ask(self, request: bytes, count: int = 1) -> asyncio.Future[Any]:
            self.count, self.answer = count, loop.create_future()
            self.transport.write(request)
            return self.answer

        def get_buffer(self, sizehint: int) -> Any:
            return self.buffer

        def buffer_updated(self, nbytes: int) -> None:
            self.reader.feed(self.buffer, 0, nbytes)
            try:
                commands.take_replies(self.reader, self.replies)
            except ReplyError as error:
                return self.answer.set_exception(error)
            if len(self.replies) == self.count:
                self.answer.set_result(self.replies[-1])
                self.replies.clear()

        def connection_lost(self, exc: Exception | None) -> None:
            if not self.answer.done():
                self.answer.set_exception(ConnectionError("the node has closed the connection"))

    connections = [(await loop.create_connection(Connection, host, int(port)))[1] for _ in tasks]
    session = await connections[0].ask(commands.OPEN_SESSION)

    async def run(connection: Connection, lock: str, key: str) -> None:
        token = await connection.ask(commands.acquire(lock, session))
        value = int(await connection.ask(commands.read(lock, token, key)) or 0) + 1
        await connection.ask(commands.write_and_release(lock, token, key, value), 4)

    return [partial(run, it, *task) for it, task in zip(connections, tasks, strict=True)]


async def on_valkey(address: str, tasks: Tasks) -> list[Section]:
    from redis.asyncio import Redis

    async def run(client: Redis, script: str, name: str, key: str) -> None:
        lock = client.lock(name, timeout=TTL_SECONDS)
        await lock.acquire()
        pipeline = client.pipeline(transaction=False)
        pipeline.wait(1, 0)
        pipeline.get(key)
        value = int((await pipeline.execute())[1] or 0) + 1
        pipeline.evalsha(script, 2, name, key, lock.local.token, value)
        pipeline.wait(1, 0)
        await pipeline.execute()

    async def section(lock: str, key: str) -> Section:
        # The pool of one task has one connection, so `WAIT` covers the writes of the lock too.
        client = Redis.from_url(f"redis://{address}")
        return partial(run, client, str(await client.script_load(WRITE_AND_RELEASE)), lock, key)

    return [await section(*task) for task in tasks]


WAYS: dict[str, Callable[[str, Tasks], Awaitable[list[Section]]]] = {
    "warlock": on_warlock,
    "warlock-reads": partial(on_warlock, announces=True),
    "socket": on_socket,
    "valkey": on_valkey,
}


async def repeat(end: float, section: Section) -> int:
    count = 0
    while not count or time.monotonic() < end:
        await section()
        count += 1
    return count


async def main(way: str, address: str, tasks: Tasks) -> None:
    sections = await WAYS[way](address, tasks)
    for line in sys.stdin:  # This blocks the loop only while no task runs.
        end = time.monotonic() + int(line) / 1000
        print(sum(await asyncio.gather(*(repeat(end, it) for it in sections))), flush=True)


def serve(way: str, address: str, tasks: Tasks) -> None:
    asyncio.run(main(way, address, tasks))
