"""The Redis protocol: RESP2, and the types of RESP3 that a session's stream uses."""

from collections.abc import Sequence
from io import BytesIO
from typing import Any

import redis

Command = Sequence[bytes | str | int]
Words = Sequence[bytes]

LINE_BYTES_MAX = 64 * 1024
DENIALS = ("NOAUTH", "WRONGPASS", "NOPERM", "DENIED")
BULK, INTEGER, STATUS, ERROR, ARRAY, MAP, PUSH, NULL, NEWLINE = b"$:+-*%>_\n"
LISTS = (ARRAY, MAP, PUSH)
format_bulk = b"$%d\r\n%b\r\n".__mod__


class ErrorReply:
    def __init__(self, text: str) -> None:
        self.text, self.code = text, text.partition(" ")[0]

    def exception(self) -> Exception:
        """The exception that redis-py raises for this reply."""
        parser: Any = redis.connection.DefaultParser
        error: Exception = parser.parse_error(self.text)
        return error


class Push(list[Any]):
    """A message that answers no request."""


def is_error(reply: Any, *codes: str) -> bool:
    """Whether the reply is an error, with one of the codes if any are given."""
    return type(reply) is ErrorReply and (not codes or reply.code in codes)


def checked(reply: Any) -> Any:
    if type(reply) is ErrorReply:
        raise reply.exception()
    return reply


def pairs(reply: list[Any]) -> dict[Any, Any]:
    return dict(zip(reply[::2], reply[1::2], strict=True))


def pack(words: Words) -> bytes:
    """Encodes one command. No bytecode runs per argument."""
    bulks = map(format_bulk, zip(map(len, words), words))  # noqa: B905
    return b"".join([b"*%d\r\n" % len(words), *bulks])


def encode(*commands: Command) -> bytes:
    return b"".join(
        pack([it if isinstance(it, bytes) else str(it).encode() for it in command])
        for command in commands
    )


class Parser:
    """Takes input in pieces of any size. A map becomes a flat list, as in RESP2."""

    def __init__(self) -> None:
        self._unparsed: list[bytes] = []
        self._missing = 0  # Bytes that an incomplete string still needs.
        self._replies: list[Any] = []  # Between two calls, at most an incomplete list.
        # The innermost incomplete list, the number of items that it lacks, and the outer ones.
        self._open: tuple[list[Any], int, Any] = (self._replies, -1, None)

    def feed(self, data: bytes) -> list[Any]:
        """The replies that the data completes. Raises `ValueError` for another protocol."""
        if self._unparsed:
            self._unparsed.append(data)
            self._missing -= len(data)
            if self._missing > 0:
                return []
            data, self._unparsed = b"".join(self._unparsed), []
        items, lacking, outer = self._open
        value: Any
        for line in (stream := BytesIO(data)):
            if line[-1] != NEWLINE:
                if len(line) > LINE_BYTES_MAX:
                    raise ValueError("a line is too long")
                self._unparsed.append(line)
                break
            if (kind := line[0]) == BULK and (length := int(line[1:])) >= 0:
                value = stream.read(length)
                if (end := stream.read(2)) != b"\r\n":
                    self._unparsed += (line, value, end)
                    self._missing = length + 2 - len(value) - len(end)
                    if not self._missing:
                        raise ValueError("a string is longer than announced")
                    break
            elif kind == INTEGER:
                value = int(line[1:])
            elif kind == STATUS:
                value = line[1:-2]
            elif kind in LISTS and (length := int(line[1:])) >= 0:
                value = Push() if kind == PUSH else []
                if length:
                    items.append(value)
                    outer = (items, lacking - 1, outer)
                    items, lacking = value, 2 * length if kind == MAP else length
                    continue
            elif kind == ERROR:
                value = ErrorReply(line[1:-2].decode(errors="replace"))
            elif kind in (BULK, ARRAY, NULL):
                value = None
            else:
                raise ValueError("unknown type of reply")
            items.append(value)
            lacking -= 1
            while not lacking:
                items, lacking, outer = outer
        self._open = items, lacking, outer
        complete = self._replies[: -1 if outer else None]
        del self._replies[: len(complete)]
        return complete
