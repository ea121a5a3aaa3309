"""The ways of `section.py` whose tasks are threads."""

import os
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from typing import Any

from section_settings import TTL_SECONDS, WRITE_AND_RELEASE

Section = Callable[[], None]
# Makes the section of one task from its lock and its key.
Way = Callable[[str, str], Section]


def on_warlock(address: str, announces: bool = False) -> Way:
    from warlock_client import Warlock

    warlock = Warlock(address, ttl=TTL_SECONDS)

    def run(lock: str, key: str) -> None:
        with warlock.section(lock, reads=[key] if announces else ()) as section:
            section.set(key, int(section.get(key) or 0) + 1)

    return lambda lock, key: partial(run, lock, key)


def on_socket(address: str) -> Way:
    import socket

    import section_commands as commands
    from hiredis import Reader

    class Connection:
        def __init__(self) -> None:
            host, port = address.rsplit(":", 1)
            self.socket, self.reader = socket.create_connection((host, int(port))), Reader()
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        def ask(self, request: bytes, count: int = 1) -> Any:
            self.socket.sendall(request)
            replies: list[Any] = []
            while len(replies) < count:
                if not (data := self.socket.recv(65536)):
                    raise ConnectionError("the node has closed the connection")
                self.reader.feed(data)
                commands.take_replies(self.reader, replies)
            return replies[-1]

    unused = [Connection()]
    session = unused[0].ask(commands.OPEN_SESSION)

    def run(connection: Connection, lock: str, key: str) -> None:
        token = connection.ask(commands.acquire(lock, session))
        value = int(connection.ask(commands.read(lock, token, key)) or 0) + 1
        connection.ask(commands.write_and_release(lock, token, key, value), 4)

    return lambda lock, key: partial(run, unused.pop() if unused else Connection(), lock, key)


def on_valkey(address: str) -> Way:
    from redis import Redis

    def run(client: Redis, script: str, name: str, key: str) -> None:
        lock = client.lock(name, timeout=TTL_SECONDS)
        lock.acquire()
        pipeline = client.pipeline(transaction=False)
        pipeline.wait(1, 0)
        pipeline.get(key)
        value = int(pipeline.execute()[1] or 0) + 1
        pipeline.evalsha(script, 2, name, key, lock.local.token, value)
        pipeline.wait(1, 0)
        pipeline.execute()

    def section(lock: str, key: str) -> Section:
        # The pool of one task has one connection, so `WAIT` covers the writes of the lock too.
        client = Redis.from_url(f"redis://{address}")
        return partial(run, client, str(client.script_load(WRITE_AND_RELEASE)), lock, key)

    return section


WAYS: dict[str, Callable[[str], Way]] = {
    "warlock": on_warlock,
    "warlock-reads": partial(on_warlock, announces=True),
    "socket": on_socket,
    "valkey": on_valkey,
}


def work(section: Section, ends: SimpleQueue[float], counts: SimpleQueue[int]) -> None:
    while True:
        end, count = ends.get(), 0
        while not count or time.monotonic() < end:
            section()
            count += 1
        counts.put(count)


def fail(failure: threading.ExceptHookArgs) -> None:
    threading.__excepthook__(failure)
    os._exit(1)


def serve(way: str, address: str, tasks: list[tuple[str, str]]) -> None:
    section_of = WAYS[way](address)
    threading.excepthook = fail
    counts: SimpleQueue[int] = SimpleQueue()
    inputs: list[SimpleQueue[float]] = [SimpleQueue() for _ in tasks]
    for task, ends in zip(tasks, inputs, strict=True):
        threading.Thread(target=work, args=(section_of(*task), ends, counts), daemon=True).start()
    for line in sys.stdin:
        end = time.monotonic() + int(line) / 1000
        for ends in inputs:
            ends.put(end)
        print(sum(counts.get() for _ in tasks), flush=True)
