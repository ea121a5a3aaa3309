"""Follows the changes of the keys under a prefix, by reading a feed."""

import math
from collections import deque
from dataclasses import dataclass
from typing import Any, Literal

from . import arguments
from .client import Client
from .cluster import Batch
from .feeds import Feed, Feeds, Position
from .native import now
from .resp import DENIALS, Command, checked, encode, is_error, pairs

# Neither a node that hangs nor a feed that was dropped tells anything, so reads are short.
BLOCK_MAX = 1.0
CHECK_IN_EVERY = 30
COUNT_MAX = 256

Kind = Literal["written", "ttl", "deleted", "expired", "evicted"]
KINDS: dict[str, Kind] = {
    "expire": "ttl",
    "persist": "ttl",
    "del": "deleted",
    "rename_from": "deleted",
    "move_from": "deleted",
    "expired": "expired",
    "evicted": "evicted",
}
# These events leave a string, which may be too long for a feed.
STRING_EVENTS = ("set", "append", "setrange", "setbit", "pfadd")
# These events leave a value of any type.
COPY_EVENTS = ("rename_to", "move_to", "copy_to", "restore")


@dataclass(frozen=True)
class Change:
    """A change of one key. A command may make several: SET with a TTL gives two."""

    key: bytes | str
    kind: Kind
    event: str  # Its name in keyspace notifications, such as "set".
    value: bytes | str | None  # Of a string. Without `values=True`, it may be missing.
    slot: int  # The position in the log. A transaction or a script has one slot.

    @property
    def is_removal(self) -> bool:
        return self.kind in ("deleted", "expired", "evicted")


@dataclass(frozen=True)
class Reset:
    """Any key may have changed. Discard what you know, and call `state`."""

    reason: Literal["flushed", "position-gone", "value-gone"]


class BaseWatcher:
    def __init__(
        self, client: Client, prefix: arguments.Text, after: arguments.Text | None, values: bool
    ) -> None:
        self._client, self._prefix = client, arguments.text("prefix", prefix)
        self._feeds, self._needs_values = Feeds(client, self._prefix, values), values
        self._after = None if after is None else Position.parse(after)
        self._position: Position | None = None
        # The fields of the entries behind the position. None stands for a gap.
        self._unread: deque[tuple[Position, dict[bytes, bytes] | None]] = deque()
        self._checked_in = -math.inf

    @property
    def position(self) -> str:
        """The position behind the last event or state. Pass it as `after` to go on from there."""
        if self._position is None:
            raise RuntimeError("the watch has not started: await it first")
        return str(self._position)

    async def _start(self) -> Position:
        """Finds the first position, unless that was done. Returns the present one."""
        if self._position:
            return self._position
        if self._after is None:
            self._position = await self._feeds.present()
        elif self._after.is_oldest and not self._after.feed:
            self._position = (await self._feeds.present())._replace(ms=0, number=0)
        elif resumed := await self._feeds.resume(self._after):
            self._position = resumed
        else:
            self._unread.append((await self._feeds.present(), None))
            # Until the caller is told, a position that it saves must be gone too.
            self._position = self._after
        return self._position

    async def _next(self, timeout: float | None) -> Change | Reset | None:
        deadline = now() + arguments.limit("timeout", timeout)
        try:
            await self._start()
            while not (event := await self._take()):
                await self._read(min(deadline - now(), BLOCK_MAX))
                if now() >= deadline:
                    return await self._take()
        except RuntimeError:
            if self._client.is_closed and timeout is None:
                return None
            raise
        return event

    async def _state(self) -> dict[Any, Any]:
        client, wanted = self._client, (await self._start()).feed
        step = [("MULTI",), ("KEY.PREFIX", self._prefix, "WITHVALUES"), ("FEED.LIST",), ("EXEC",)]
        while True:
            retry, batch = client.cluster.retry(), Batch(len(step))
            replies = await client.cluster.send(client.runtime, encode(*step), retry, batch)
            keys, listed = map(checked, checked(replies))
            feeds = {feed.end.feed: feed for feed in map(Feed.of, listed)}
            if wanted in feeds and self._feeds.suits(feeds[wanted]):
                break
            wanted = (await self._feeds.present()).feed
        self._position = feeds[wanted].end
        self._unread.clear()
        # No feed tells of the changes of a feed.
        return {
            self._text(key): self._text(it) for key, it in pairs(keys).items() if key not in feeds
        }

    def _text(self, data: bytes | None) -> Any:
        """One binary value that somebody has written must not stop the watch."""
        if data is None or not self._client.codec.encoder.decode_responses:
            return data
        return data.decode(errors="surrogateescape")

    async def _take(self) -> Change | Reset | None:
        while self._unread:
            position, fields = self._unread[0]
            # The entry stays unread if this raises.
            event = Reset("position-gone") if fields is None else await self._event(fields)
            self._position = position
            self._unread.popleft()
            if event:
                return event
        return None

    async def _event(self, fields: dict[bytes, bytes]) -> Change | Reset | None:
        if (event := fields[b"event"].decode()) == "reset":
            return Reset("flushed")
        if not (key := fields[b"key"]).startswith(self._prefix):
            return None
        value = fields.get(b"value")
        if value is None and self._needs_values and event in STRING_EVENTS + COPY_EVENTS:
            # A feed omits a long string. MGET gives nil for a key of another type.
            [value] = await self._client.cluster.query(self._client.runtime, "MGET", key)
            if value is None and event in STRING_EVENTS:
                return Reset("value-gone")
        kind = KINDS.get(event, "written")
        return Change(self._text(key), kind, event, self._text(value), int(fields[b"slot"]))

    async def _read(self, seconds: float) -> None:
        client, after = self._client, await self._start()
        if now() > self._checked_in + CHECK_IN_EVERY:
            await self._feeds.check_in(after.feed)
            self._checked_in = now()
        block = ("BLOCK", math.ceil(seconds * 1000)) if seconds > 0 else ()
        read: Command = ("XREAD", "COUNT", COUNT_MAX, *block, "STREAMS", after.feed, after.id)
        cluster, batch = client.cluster, Batch(blocks=seconds) if block else None
        retry = cluster.retry(cluster.timeout + max(seconds, 0))
        reply = await cluster.send(client.runtime, encode(read), retry, batch)
        if is_error(reply, *DENIALS):
            raise reply.exception()
        found = reply[0][1] if isinstance(reply, list) else []
        entries = [(Position.parse(entry_id, after.feed), pairs(it)) for entry_id, it in found]
        if entries:
            first, fields = entries[0]
            is_next = after.is_oldest or first.number == after.number + 1
            # The slot 0 marks the reset that stands for entries that are gone.
            is_gapless = is_next and fields.get(b"slot") != b"0"
        else:
            is_gapless = any(feed.reaches(after) for feed in await self._feeds.suitable())
        if is_gapless:
            checked(reply)
            self._unread.extend(entries)
        else:
            self._unread.append((await self._feeds.present(), None))
