"""The commands of the ways `socket` and `socket-asyncio`."""

import itertools
from collections.abc import Callable
from typing import Any

import hiredis
from hiredis import Reader, ReplyError

# The type hints of hiredis allow only one argument.
pack_command: Callable[[Any], bytes] = hiredis.pack_command

OPEN_SESSION = pack_command(("SESSION.OPEN", 3_600_000))
MULTI, EXEC = pack_command(("MULTI",)), pack_command(("EXEC",))
OWNERS = itertools.count()


def acquire(lock: str, session: int) -> bytes:
    owner = f"{session}.{next(OWNERS)}"
    return pack_command(("LOCK.ACQUIRE", lock, owner, "SESSION", session, "BLOCK", 0))


def read(lock: str, token: int, key: str) -> bytes:
    return pack_command(("LOCK.GUARD", lock, token, "GET", key))


def write_and_release(lock: str, token: int, key: str, value: int) -> bytes:
    """A transaction, which has four replies."""
    write = pack_command(("LOCK.GUARD", lock, token, "SET", key, value))
    return MULTI + write + pack_command(("LOCK.RELEASE", lock, token)) + EXEC


def take_replies(reader: Reader, replies: list[Any]) -> None:
    """Appends the complete replies, and raises if one is an error."""
    while (reply := reader.gets()) is not False:
        for part in reply if type(reply) is list else (reply,):
            if type(part) is ReplyError:
                raise part
        replies.append(reply)
