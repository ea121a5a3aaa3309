"""The writes of a critical section, which are committed together with the release."""

from collections.abc import Generator
from functools import cached_property
from typing import Any, Generic, NoReturn

from redis import RedisError

from ..errors import CommitFailed, WarlockError
from .codec import Call, Codec
from .guard import BasePipeline, operations
from .lock import Held

ABSENT = object()


class Collected:
    """Stands for the result of a write, which is known only after the block."""

    def __init__(self, codec: Codec, call: Call, replies: dict[int, Any], number: int) -> None:
        """The commit puts the reply into `replies`, under the number of the write."""
        self._codec, self._call, self._replies, self._number = codec, call, replies, number

    def __repr__(self) -> str:
        return f"<Collected {self.result!r}>" if self._number in self._replies else "<Collected>"

    def _refuse(self, *_: object) -> NoReturn:
        raise TypeError("a section collects its writes: use `.result` after the block")

    # By default these succeed, so the program would test or store the placeholder.
    __bool__ = __str__ = __format__ = __eq__ = _refuse
    __hash__ = object.__hash__

    def __await__(self) -> Generator[None, None, "Collected"]:
        yield from ()
        return self

    @cached_property
    def result(self) -> Any:
        """What redis-py returns for the command, or its error."""
        if self._number not in self._replies:
            raise RuntimeError("this write was not committed: use its result after the block")
        reply = self._replies[self._number]
        return reply if isinstance(reply, Exception) else self._codec.result(self._call, reply)


class BaseSection(BasePipeline, Generic[Held]):
    def __init__(self, held: Held) -> None:
        super().__init__(held._contender)
        self._held = held
        self._replies: dict[int, Any] = {}
        # The keys of the first `_resolved` writes. None stands for all keys.
        self._written: set[bytes | None] = set()
        self._resolved = 0
        # Under a semaphore, the cluster refuses a write to a key of these reads.
        self._reads: list[Call] = []

    @property
    def token(self) -> int:
        """The fencing token. A later grant has a greater one."""
        return self._contender.token

    def _write(self, call: Call) -> Collected:
        self._contender.check()
        self._collect(call)
        return Collected(self._codec, call, self._replies, len(self._calls))

    async def _read(self, call: Call) -> Any:
        if self._calls and await self._misses_write(call):
            raise RuntimeError(
                f"{call.name} would not see a write that this section has collected: "
                "read before you write"
            )
        if call.name == "EVALSHA_RO" and (source := self._scripts.get(call.arguments[1])):
            call.arguments[:2] = b"EVAL_RO", source
        if self._contender.terms.has_other_writers:
            self._reads.append(call)
        values, words = self._contender.values, call.arguments
        if values and call.verb == b"get" and len(words) == 2:
            self._contender.check()
            if (reply := values.pop(words[1], ABSENT)) is not ABSENT:
                return self._codec.result(call, reply)
        return await self._execute(call, is_read=True)

    async def _misses_write(self, read: Call) -> bool:
        client, count = self._contender.client, len(self._calls)
        calls = [*self._calls[self._resolved : count], read]
        self._contender.check()
        replies = await client.cluster.query_all(
            client.runtime, [("LOCK.GETKEYS", *it.arguments) for it in calls]
        )
        *written, keys = ({None} if it is None else {*it} for it in replies)
        self._written.update(*written)
        self._resolved = count
        return None in self._written or None in keys or not self._written.isdisjoint(keys)

    async def _finish(self) -> None:
        """Commits the writes with the release. Only a job commits without writes."""
        if not (calls := self._calls) and not self._contender.terms.period:
            return await self._held._release()
        self._calls = []
        words = operations(b"WRITE", calls)
        if self._reads:
            words += operations(b"READ", self._reads)
        try:
            status, *details = await self._contender.commit(words)
        except WarlockError:
            raise
        except RedisError as error:
            raise CommitFailed(f"nothing was written: {error}") from error
        if status != b"ABORTED":
            self._replies.update(enumerate(details[-1], 1))
        if status == b"COMMITTED":
            return
        number, executed = details[0], status == b"PARTIAL"
        cause = (details[1][number - 1] if executed else details[1]).exception()
        if not number:
            raise CommitFailed(f"nothing was written: {cause}") from cause
        self._replies[number] = cause
        outcome = "the others stay" if executed else "nothing was written"
        message = f"write {number}, {calls[number - 1].name}, has failed, and {outcome}: {cause}"
        raise CommitFailed(message, executed, number) from cause
