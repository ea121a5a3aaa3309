"""One RESP2 connection.

redis-py's connections are either blocking or bound to one event loop. This one has a non-blocking
socket, so threads and tasks share one pool and one implementation. TLS works on buffers, because
gevent and eventlet would tie an `SSLSocket` to one thread.
"""

import _socket
import os
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

import redis

from ..errors import Rejected
from .login import Node
from .native import poll
from .runtime import Runtime, now

Command = Sequence[bytes | str | int]

CHUNK_BYTES = 64 * 1024
DENIALS = ("NOAUTH", "WRONGPASS", "NOPERM", "DENIED")


@dataclass(frozen=True)
class ErrorReply:
    text: str

    def exception(self) -> Exception:
        """What redis-py raises for it."""
        parser: Any = redis.connection.DefaultParser
        error: Exception = parser.parse_error(self.text)
        return error


def is_error(reply: Any, *starts: str) -> bool:
    """Whether this is an error, and one that begins in one of these ways if any are given."""
    return isinstance(reply, ErrorReply) and reply.text.startswith(starts or "")


def checked(reply: Any) -> Any:
    if isinstance(reply, ErrorReply):
        raise reply.exception()
    return reply


def pairs(reply: list[Any]) -> dict[Any, Any]:
    return dict(zip(reply[::2], reply[1::2], strict=True))


class Target(NamedTuple):
    """One address of a node's name."""

    family: int
    address: Any


async def targets_of(node: Node, runtime: Runtime) -> list[Target]:
    if node.port is None:
        return [Target(socket.AF_UNIX, node.host)]
    return [Target(it[0], it[4]) for it in await runtime.resolve(node.host, node.port)]


class Connection:
    """Whoever uses it sets `runtime`, and `patience`: the seconds of silence that are a failure."""

    def __init__(self, node: Node, target: Target, runtime: Runtime, patience: float) -> None:
        self.node, self.runtime, self.patience = node, runtime, patience
        self.target, self.began = target, now()
        self._pid = os.getpid()
        self._socket = _socket.socket(target.family)
        self._socket.setblocking(False)
        self._input = bytearray()
        self._tls: ssl.SSLObject | None = None
        self._received, self._unsent = ssl.MemoryBIO(), ssl.MemoryBIO()

    async def open(self) -> None:
        if self.node.port:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        try:
            self._socket.connect(self.target.address)
        except BlockingIOError:
            await self._wait(write=True)
        if code := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))

    async def start_tls(self, context: ssl.SSLContext) -> None:
        name = self.node.host if self.node.port else "localhost"
        self._tls = context.wrap_bio(self._received, self._unsent, server_hostname=name)
        while True:
            with suppress(ssl.SSLWantReadError):
                return self._tls.do_handshake()  # Its last message leaves with the first command.
            await self._send(self._unsent.read())
            self._received.write(await self._chunk())

    async def exchange(self, *commands: Command) -> list[Any]:
        """Sends the commands together, and returns their replies."""
        output = bytearray()
        for command in commands:
            output += b"*%d\r\n" % len(command)
            for word in command:
                encoded = word if isinstance(word, bytes) else str(word).encode()
                output += b"$%d\r\n%b\r\n" % (len(encoded), encoded)
        if self._tls:
            while output:
                del output[: self._tls.write(output)]
        await self._send(self._unsent.read() if self._tls else output)
        return [await self.read() for _ in commands]

    async def read(self) -> Any:
        while (end := self._input.find(b"\r\n")) < 0 and len(self._input) < CHUNK_BYTES:
            await self._receive()
        line = self._take(end)
        kind, rest = line[:1], line[1:]
        if kind == b"+":
            return rest
        if kind == b"-":
            return ErrorReply(rest.decode(errors="replace"))
        if kind not in b":$*" or not rest.removeprefix(b"-").isdigit():
            raise Rejected(f"{self.node} does not speak the Redis protocol: use the client port")
        number = int(rest)
        if kind == b":":
            return number
        if number < 0:
            return None
        if kind == b"*":
            return [await self.read() for _ in range(number)]
        while len(self._input) < number + 2:
            await self._receive()
        return self._take(number)

    def has_input(self, seconds: float = 0) -> bool:
        """Blocks until there is something to read, which may be the end of the connection."""
        return bool(self._input) or poll(self._socket.fileno(), seconds)

    def close(self) -> None:
        self._socket.close()

    async def _send(self, data: bytes | bytearray) -> None:
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[self._socket.send(rest) :]
            except BlockingIOError:
                await self._wait(write=True)

    async def _receive(self) -> None:
        chunk = await self._chunk()
        if not self._tls:
            self._input += chunk
            return
        self._received.write(chunk)
        # All whole records are taken, so no input is left where a poll would miss it.
        with suppress(ssl.SSLWantReadError):
            while plain := self._tls.read(CHUNK_BYTES):
                self._input += plain

    async def _chunk(self) -> bytes:
        while True:
            await self._wait(write=False)
            with suppress(BlockingIOError):
                if chunk := self._socket.recv(CHUNK_BYTES):
                    return chunk
                raise ConnectionResetError("it closed the connection")

    async def _wait(self, *, write: bool) -> None:
        if not await self.runtime.ready(self._socket.fileno(), self.patience, write=write):
            raise TimeoutError(f"no answer within {self.patience:.1f} s")
        # A greenlet that waited during a fork runs on in the child.
        if os.getpid() != self._pid:
            raise ConnectionError("the connection belongs to the parent process")

    def _take(self, length: int) -> bytes:
        """Removes so many bytes of the input, and the line end behind them."""
        taken = bytes(self._input[:length])
        del self._input[: length + 2]
        return taken
