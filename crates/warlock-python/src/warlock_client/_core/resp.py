"""The Redis protocol: RESP2, and the types of RESP3 that a session's stream uses."""

from collections.abc import Sequence
from typing import Any

import redis

Command = Sequence[bytes | str | int]

LINE_BYTES_MAX = 64 * 1024
DENIALS = ("NOAUTH", "WRONGPASS", "NOPERM", "DENIED")
BULK, INTEGER, STATUS, ERROR, ARRAY, MAP, PUSH, NULL = b"$:+-*%>_"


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


def encode(commands: Sequence[Command]) -> bytes:
    parts = []
    for command in commands:
        parts.append(b"*%d\r\n" % len(command))
        for argument in command:
            data = argument if isinstance(argument, bytes) else str(argument).encode()
            parts.append(b"$%d\r\n%b\r\n" % (len(data), data))
    return b"".join(parts)


class Parser:
    """Takes input in pieces of any size. A map becomes a flat list, as in RESP2."""

    def __init__(self) -> None:
        self._unparsed: list[bytes] = []
        self._missing = 0  # Bytes that an incomplete string still needs.
        self._open: list[tuple[list[Any], int]] = []  # Incomplete lists, with their final lengths.

    def feed(self, data: bytes) -> list[Any]:
        """The replies that the data completes. Raises `ValueError` for another protocol."""
        if self._unparsed:
            self._unparsed.append(data)
            self._missing -= len(data)
            if self._missing > 0:
                return []
            data, self._unparsed = b"".join(self._unparsed), []
        replies, open_lists, start = [], self._open, 0
        value: Any
        while (end := data.find(b"\r\n", start)) >= 0:
            kind, line, following = data[start], data[start + 1 : end], end + 2
            if kind == INTEGER:
                value = int(line)
            elif kind == STATUS:
                value = line
            elif kind == ERROR:
                value = ErrorReply(line.decode(errors="replace"))
            elif kind not in (BULK, ARRAY, MAP, PUSH, NULL):
                raise ValueError("unknown type of reply")
            elif kind == NULL or (length := int(line)) < 0:
                value = None
            elif kind == BULK:
                if (following := following + length + 2) > len(data):
                    self._missing = following - len(data)
                    break
                value = data[end + 2 : following - 2]
            else:
                value = Push() if kind == PUSH else []
                if length:
                    open_lists.append((value, 2 * length if kind == MAP else length))
                    start = following
                    continue
            start = following
            while open_lists:
                items, length = open_lists[-1]
                items.append(value)
                if len(items) < length:
                    break
                value = open_lists.pop()[0]
            else:
                replies.append(value)
        if start < len(data):
            if end < 0 and len(data) - start > LINE_BYTES_MAX:
                raise ValueError("a line is too long")
            self._unparsed.append(data[start:])
        return replies
