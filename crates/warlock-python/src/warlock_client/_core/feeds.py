"""Finds the feed for a watch, creates one, and drops those that watches have left behind.

The watchers of all clients check in as one consumer of a group on such a feed. The cluster then
knows for how long nobody has watched.
"""

import re
from typing import Any, NamedTuple
from urllib.parse import quote, unquote_to_bytes

from redis.exceptions import NoPermissionError

from . import arguments
from .client import Client
from .resp import DENIALS, checked, encode, is_error, pairs

OWN_NAMES = b"__watch__:"
WATCHERS = "watchers"
# How long a feed has had no watcher before it is dropped: as a rule, and when there are too many.
IDLE_MS_MAX = (3_600_000, 120_000)


class Position(NamedTuple):
    """A position in a feed. The numbers of a feed's entries are consecutive."""

    ms: int
    number: int
    feed: bytes

    @classmethod
    def parse(cls, text: arguments.Text, feed: bytes = b"") -> "Position":
        found = re.fullmatch(rb"(?:0|(\d+)-(\d+))(?:@(.+))?", arguments.text("after", text).strip())
        if not found:
            raise ValueError(f'after must be the position of a watcher or "0", not {text!r}')
        return cls(int(found[1] or 0), int(found[2] or 0), feed or unquote_to_bytes(found[3] or ""))

    def __str__(self) -> str:
        return f"{self.id}@{quote(self.feed, safe=':/')}" if self.feed else self.id

    @property
    def id(self) -> str:
        return f"{self.ms}-{self.number}"

    @property
    def is_oldest(self) -> bool:
        return self.ms == self.number == 0


class Feed(NamedTuple):
    """A feed at one moment. Of two feeds that cover a prefix, the greater one is the better."""

    has_values: bool
    prefix: bytes
    length: int
    end: Position

    @classmethod
    def of(cls, reply: list[Any]) -> "Feed":
        it = pairs(reply)
        end = Position.parse(it[b"last-id"], it[b"name"])
        return cls(bool(it[b"values"]), it[b"prefix"], it[b"length"], end)

    def reaches(self, position: Position) -> bool:
        """Whether it has all changes after the position."""
        end = self.end
        is_kept = position.ms <= end.ms and 1 <= end.number - position.number <= self.length
        return position.feed == end.feed and (position.is_oldest or position == end or is_kept)


class Feeds:
    """The feeds that cover one prefix."""

    def __init__(self, client: Client, prefix: bytes, needs_values: bool) -> None:
        self._client, self._prefix, self._needs_values = client, prefix, needs_values

    def suits(self, feed: Feed) -> bool:
        return self._prefix.startswith(feed.prefix) and (feed.has_values or not self._needs_values)

    async def suitable(self) -> list[Feed]:
        return list(filter(self.suits, await self._all()))

    async def present(self) -> Position:
        """The end of the best feed, which is created if there is none."""
        while not (feeds := await self.suitable()):
            await self._create()
        await self.check_in(max(feeds).end.feed)
        return max(feeds).end

    async def resume(self, after: Position) -> Position | None:
        """The position with the name of its feed, if a feed still has it."""
        meant = [it for it in await self.suitable() if after.feed in (b"", it.end.feed)]
        if len(meant) > 1:
            raise ValueError("several feeds cover the prefix: write the position as ID@FEED")
        if not meant or not meant[0].reaches(after := after._replace(feed=meant[0].end.feed)):
            return None
        return after if after.is_oldest or await self._is_of_this_history(after) else None

    async def check_in(self, feed: bytes) -> None:
        """Keeps a feed that watches have created from being dropped, if the user may."""
        read = ("XREADGROUP", "GROUP", WATCHERS, WATCHERS, "STREAMS", feed, 0)
        if feed.startswith(OWN_NAMES) and is_error(await self._send(*read), "NOGROUP"):
            await self._send("XGROUP", "CREATE", feed, WATCHERS, "$")
            await self._send(*read)

    async def _is_of_this_history(self, position: Position) -> bool:
        """A restored cluster uses numbers again, so the whole id must be found."""
        before = position._replace(number=max(position.number - 1, 0))
        # In this order, an entry that is trimmed between the two reads is found by one of them.
        match await self._send("XREAD", "COUNT", 1, "STREAMS", position.feed, before.id):
            case [[_, [[entry_id, _]]]] if entry_id.decode() == position.id:
                return True
        info = await self._send("XINFO", "STREAM", position.feed)
        if is_error(info) and not is_error(info, *DENIALS):
            return False
        return bool(pairs(checked(info))[b"max-deleted-entry-id"].decode() == position.id)

    async def _create(self) -> None:
        name = OWN_NAMES + self._prefix
        for idle_ms_max in IDLE_MS_MAX:
            for other in [feed.end.feed for feed in await self._all()]:
                if other.startswith(OWN_NAMES) and await self._idle_ms(other) > idle_ms_max:
                    await self._send("FEED.DROP", other)
            reply = await self._send("FEED.CREATE", name, "PREFIX", self._prefix, "VALUES")
            if is_error(reply, "NOPERM"):
                needs = "+@stream, ~__watch__:* and the right to read the prefix"
                raise NoPermissionError(f"creating the feed of a watch needs {needs}: {reply.text}")
            if not is_error(reply):
                break
        checked(reply)

    async def _idle_ms(self, feed: bytes) -> int:
        reply = await self._send("XINFO", "CONSUMERS", feed, WATCHERS)
        return 0 if is_error(reply) else min((pairs(it)[b"idle"] for it in reply), default=0)

    async def _all(self) -> list[Feed]:
        return [Feed.of(it) for it in checked(await self._send("FEED.LIST"))]

    async def _send(self, *command: bytes | str | int) -> Any:
        cluster = self._client.cluster
        return await cluster.send(self._client.runtime, encode(command), cluster.retry())
