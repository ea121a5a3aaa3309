"""Addresses and credentials for a new connection, which must not depend on a name server or a disk.

Both are looked up on a thread of their own. If that is slow or fails, the last result is used.
"""

import _socket
import ipaddress
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Generic, TypeVar

from . import native
from .connection import Target
from .login import Node
from .native import Mutex, now
from .runtime import Runtime, Signal

T = TypeVar("T")

# Seconds that a look-up may take before the last result is used.
HEAD_START = 0.25
NAMES_MAX = 1024


class Lookup(Generic[T]):
    """A background look-up. Concurrent callers share one run of it."""

    def __init__(self, look_up: Callable[[], T], result: T | None = None) -> None:
        self.result, self.is_running = result, False
        self._look_up, self._started_at = look_up, 0.0
        self._failure: str | None = None
        self._done, self._mutex = Signal(), Mutex()

    def start(self) -> None:
        with self._mutex:
            if self.is_running:
                return
            try:
                self._started_at, self._failure, self.is_running = now(), None, True
                native.spawn(self._run)
            except BaseException as error:
                self._failure, self.is_running = str(error), False
                if not isinstance(error, RuntimeError):  # The process may have no thread to spare.
                    raise

    async def get(self, runtime: Runtime, timeout: float) -> T:
        """Waits for up to `timeout` seconds only if there has never been a result."""
        self.start()
        deadline = now() + timeout if self.result is None else self._started_at + HEAD_START
        await runtime.until(self._done, lambda: not self.is_running, deadline)
        if self.result is None:
            raise ConnectionError(self._failure or "no name server has answered yet")
        return self.result

    def _run(self) -> None:
        try:
            self.result = self._look_up()
        except (OSError, ValueError) as error:
            self._failure = str(error)
        finally:
            self.is_running = False
            self._done.notify()


class Resolver:
    def __init__(self) -> None:
        self._lookups: dict[Node, Lookup[list[Target]]] = {}

    async def targets(self, runtime: Runtime, node: Node, timeout: float) -> list[Target]:
        if not has_name(node):
            return targets_of(node)
        return await self._lookup(node).get(runtime, timeout)

    def prefetch(self, nodes: list[Node]) -> None:
        """Learns addresses before a failover needs them."""
        for node in nodes:
            if has_name(node) and (lookup := self._lookup(node)).result is None:
                lookup.start()

    def _lookup(self, node: Node) -> Lookup[list[Target]]:
        if node not in self._lookups and len(self._lookups) >= NAMES_MAX:
            self._lookups.pop(next(iter(self._lookups.copy())), None)
        return self._lookups.setdefault(node, Lookup(partial(targets_of, node)))


def has_name(node: Node) -> bool:
    with suppress(ValueError):
        ipaddress.ip_address(node.host)
        return False
    return node.port is not None


def targets_of(node: Node) -> list[Target]:
    if node.port is None:
        return [Target(socket.AF_UNIX, node.host)]
    resolver = _socket.getaddrinfo if native.patcher() else socket.getaddrinfo
    return [Target(it[0], it[4]) for it in resolver(node.host, node.port, 0, socket.SOCK_STREAM)]
