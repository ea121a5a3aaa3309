"""A RESP client for which every error reply is a failure."""

import asyncio
import ssl
from collections.abc import Sequence
from typing import Self

HOST = "127.0.0.1"

Reply = bytes | int | list["Reply"] | None
# The words of a string are separated by blanks.
Command = str | Sequence[str | bytes]


class Failure(Exception):
    """The cluster has not done what the training asked for."""


def expect(holds: object, what: str) -> None:
    if not holds:
        raise Failure(f"expected {what}")


def encode(command: Command) -> bytes:
    if isinstance(command, str):
        words = command.encode().split()
    else:
        words = [word.encode() if isinstance(word, str) else word for word in command]
    return b"*%d\r\n" % len(words) + b"".join([b"$%d\r\n%b\r\n" % (len(it), it) for it in words])


class Connection:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    @classmethod
    async def open(cls, host: str, port: int, tls: ssl.SSLContext | None = None) -> Self:
        return cls(*await asyncio.open_connection(host, port, ssl=tls))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.writer.close()


class Client(Connection):
    async def pipeline(self, commands: Sequence[Command]) -> list[Reply]:
        self.writer.write(b"".join(map(encode, commands)))
        replies: list[Reply] = []
        try:
            for _ in commands:
                replies.append(await self.read())
        except Failure as failure:
            raise Failure(f"{str(commands[len(replies)])[:100]}: {failure}") from None
        return replies

    async def ask(self, command: Command) -> Reply:
        return (await self.pipeline([command]))[0]

    async def text(self, command: Command) -> bytes:
        reply = await self.ask(command)
        if not isinstance(reply, bytes | int):
            raise Failure(f"{str(command)[:100]}: {reply} is no string or number")
        return reply if isinstance(reply, bytes) else b"%d" % reply

    async def word(self, command: Command) -> str:
        return (await self.text(command)).decode()

    async def read(self) -> Reply:
        line = await self.reader.readline()
        kind, rest = line[:1], line[1:-2]
        if not line or kind == b"-":
            raise Failure(rest.decode() or "the node has closed the connection")
        if kind in b"+,#":
            return rest
        if kind == b":":
            return int(rest)
        if kind == b"_" or rest == b"-1":
            return None
        if kind in b"$=":
            return (await self.reader.readexactly(int(rest) + 2))[:-2]
        return [await self.read() for _ in range(int(rest) * (2 if kind == b"%" else 1))]
