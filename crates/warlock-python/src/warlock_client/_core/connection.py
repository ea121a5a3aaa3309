"""One RESP2 connection.

redis-py's connections are either blocking or bound to one event loop. This one has a non-blocking
socket, so threads and tasks share one pool and one implementation.
"""

import os
import socket
import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

import redis

from ..errors import Rejected
from .login import Node
from .runtime import Runtime, poll

T = TypeVar("T")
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


class Connection:
    """Whoever uses it sets `runtime`, and `patience`: the seconds of silence that are a failure."""

    def __init__(self, node: Node, family: int, runtime: Runtime, patience: float) -> None:
        self.node, self.runtime, self.patience = node, runtime, patience
        self._socket = socket.socket(family)
        self._socket.setblocking(False)
        self._input = bytearray()

    @classmethod
    async def open(cls, node: Node, runtime: Runtime, patience: float) -> "Connection":
        if node.port is None:
            targets = [(socket.AF_UNIX, node.host)]
        else:
            targets = [(it[0], it[4]) for it in await runtime.resolve(node.host, node.port)]
        while True:
            family, target = targets.pop(0)
            try:
                return await cls(node, family, runtime, patience)._connect(target)
            except OSError:
                if not targets:
                    raise

    async def start_tls(self, context: ssl.SSLContext) -> None:
        name = self.node.host if self.node.port else "localhost"
        self._socket = secured = context.wrap_socket(
            self._socket, server_hostname=name, do_handshake_on_connect=False
        )
        await self._complete(secured.do_handshake)

    async def exchange(self, *commands: Command) -> list[Any]:
        """Sends the commands together, and returns their replies."""
        output = bytearray()
        for command in commands:
            output += b"*%d\r\n" % len(command)
            for word in command:
                encoded = word if isinstance(word, bytes) else str(word).encode()
                output += b"$%d\r\n%b\r\n" % (len(encoded), encoded)
        while output:
            del output[: await self._complete(lambda: self._socket.send(output), write=True)]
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
        return bool(self._input) or poll(self._socket, seconds)

    def close(self) -> None:
        self._socket.close()

    async def _connect(self, target: Any) -> "Connection":
        try:
            if self.node.port:
                self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            try:
                self._socket.connect(target)
            except BlockingIOError:
                await self._wait(write=True)
            if code := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                raise OSError(code, os.strerror(code))
        except BaseException:
            self.close()
            raise
        return self

    async def _receive(self) -> None:
        # A chunk is larger than a TLS record, so no input is left where a poll would miss it.
        await self._wait(write=False)
        if not (chunk := await self._complete(lambda: self._socket.recv(CHUNK_BYTES))):
            raise ConnectionResetError("it closed the connection")
        self._input += chunk

    async def _complete(self, step: Callable[[], T], *, write: bool = False) -> T:
        while True:
            try:
                return step()
            except BlockingIOError:
                needs_write = write
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as want:
                needs_write = isinstance(want, ssl.SSLWantWriteError)
            await self._wait(write=needs_write)

    async def _wait(self, *, write: bool) -> None:
        if not await self.runtime.ready(self._socket, self.patience, write=write):
            raise TimeoutError(f"no answer within {self.patience:.1f} s")

    def _take(self, length: int) -> bytes:
        """Removes so many bytes of the input, and the line end behind them."""
        taken = bytes(self._input[:length])
        del self._input[: length + 2]
        return taken
