"""A connection to a node.

redis-py's connections are either blocking or bound to one event loop. This one has a non-blocking
socket, so threads and tasks share one implementation. TLS works on buffers, because gevent and
eventlet would tie an `SSLSocket` to one thread.
"""

import os
import socket
import ssl
from collections import deque
from contextlib import suppress
from typing import Any, NamedTuple

from ..errors import Rejected
from .login import Node
from .native import FORKS, Mutex, Socket, now
from .resp import Parser, Push
from .runtime import Runtime

CHUNK_BYTES = 64 * 1024


class Interrupted(ConnectionError):
    """An attempt has failed for a reason that is no fault of its node."""


class Target(NamedTuple):
    """One address of a node's name."""

    family: int
    address: Any


class Connection:
    """A connection. A `timeout` in its methods is the seconds of silence that count as failure."""

    def __init__(self, node: Node, target: Target) -> None:
        self.node, self.target = node, target
        self.opened_at = self.heard_at = now()
        self.pushes: deque[Push] = deque()
        self.output: bytes | memoryview = b""  # What the socket has not taken yet.
        self._pid, self._forks = os.getpid(), len(FORKS)
        self._parser = Parser()
        self._tls: ssl.SSLObject | None = None
        self._tls_mutex = Mutex()
        self._tls_input, self._tls_output = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._socket = Socket(target.family)
        self._socket.setblocking(False)
        self.descriptor = self._socket.fileno()

    async def open(self, runtime: Runtime, timeout: float) -> None:
        if self.node.port:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        try:
            self._socket.connect(self.target.address)
        except BlockingIOError:
            await self._wait(runtime, timeout, write=True)
        if code := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))

    async def start_tls(self, runtime: Runtime, timeout: float, context: ssl.SSLContext) -> None:
        # A certificate has its names without the final dot.
        name = self.node.host.removesuffix(".") if self.node.port else "localhost"
        self._tls = context.wrap_bio(self._tls_input, self._tls_output, server_hostname=name)
        while True:
            with suppress(ssl.SSLWantReadError):
                return self._tls.do_handshake()  # Its last message leaves with the first request.
            self.output = self._tls_output.read()
            await self._drain(runtime, timeout)
            await self._wait(runtime, timeout, write=False)
            self.receive(is_handshake=True)

    async def exchange(
        self, runtime: Runtime, timeout: float, request: bytes, count: int
    ) -> list[Any]:
        """Sends `count` commands and returns their replies. Nobody else may use the connection."""
        self.send(request)
        await self._drain(runtime, timeout)
        replies: list[Any] = []
        while len(replies) < count:
            await self._wait(runtime, timeout, write=False)
            replies += self.receive_replies()
        return replies

    def send(self, data: bytes | memoryview = b"") -> None:
        """Sends as much as the socket takes, and leaves the rest in `output`."""
        if len(FORKS) != self._forks:
            raise inherited()
        if self._tls and data:
            with self._tls_mutex:
                rest = memoryview(data)
                while rest:
                    rest = rest[self._tls.write(rest) :]
                data = self._tls_output.read()
        if self.output:
            data, self.output = bytes(self.output) + data if data else self.output, b""
        try:
            if data and (sent := self._socket.send(data)) < len(data):
                self.output = memoryview(data)[sent:]
        except BlockingIOError:
            self.output = data

    def receive(self, is_handshake: bool = False) -> list[Any]:
        """The replies and pushes that have arrived, without waiting."""
        if len(FORKS) != self._forks:
            raise inherited()
        try:
            if not (data := self._socket.recv(CHUNK_BYTES)):
                raise ConnectionResetError("it closed the connection")
        except BlockingIOError:
            return []
        self.heard_at = now()
        if self._tls:
            plain = []
            # All whole records are taken, so no input is left where a poll would miss it.
            with self._tls_mutex, suppress(ssl.SSLWantReadError):
                self._tls_input.write(data)
                while not is_handshake and (record := self._tls.read(CHUNK_BYTES)):
                    plain.append(record)
            data = b"".join(plain)
        try:
            return self._parser.feed(data)
        except ValueError:
            text = f"{self.node} does not speak the Redis protocol: use the client port"
            raise Rejected(text) from None

    def receive_replies(self) -> list[Any]:
        """Receives like `receive`, but appends pushes to `pushes`."""
        replies: list[Any] = []
        for message in self.receive():
            (self.pushes if type(message) is Push else replies).append(message)
        return replies

    def close(self) -> None:
        """Closes the socket. Nobody else may use the connection."""
        self._socket.close()

    def shut_down(self) -> None:
        """Wakes all who wait for the socket. The descriptor stays valid while they use it."""
        if os.getpid() == self._pid:
            with suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)

    async def _drain(self, runtime: Runtime, timeout: float) -> None:
        while self.output:
            await self._wait(runtime, timeout, write=True)
            self.send()

    async def _wait(self, runtime: Runtime, timeout: float, *, write: bool) -> None:
        if not await runtime.ready(self.descriptor, timeout, write=write):
            raise silence(timeout)


def inherited() -> ConnectionError:
    """The error for a greenlet that waited during a fork, and runs on in the child."""
    return ConnectionError("the connection belongs to the parent process")


def silence(seconds: float) -> TimeoutError:
    return TimeoutError(f"no answer within {seconds:.1f} s")
