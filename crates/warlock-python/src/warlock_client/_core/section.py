"""The writes of a critical section, which are committed together with the release."""

from collections.abc import Generator
from typing import Any, NoReturn

from redis import RedisError

from ..errors import CommitFailed, WarlockError
from .codec import Call
from .commands import ON_ALL_KEYS
from .connection import is_error
from .contender import Contender
from .guard import BasePipeline


class Collected:
    """Stands for the result of a write, which is known only after the block."""

    def __init__(self) -> None:
        self._results: list[Any] = []

    def __repr__(self) -> str:
        return f"<Collected {self._results[0]!r}>" if self._results else "<Collected>"

    def _refuse(self, *_: object) -> NoReturn:
        raise TypeError("a section collects its writes: use `.result` after the block")

    # By default these succeed, so the program would test or store the placeholder.
    __bool__ = __str__ = __format__ = __eq__ = _refuse
    __hash__ = object.__hash__

    def __await__(self) -> Generator[None, None, "Collected"]:
        yield from ()
        return self

    @property
    def result(self) -> Any:
        """What redis-py returns for the command, or its error."""
        if not self._results:
            raise RuntimeError("this write was not committed: use its result after the block")
        return self._results[0]


class BaseSection(BasePipeline):
    def __init__(self, contender: Contender) -> None:
        super().__init__(contender)
        self._collected: list[Collected] = []
        # The arguments of all writes, and the keys of the first `_resolved`.
        self._words: set[bytes] = set()
        self._keys: set[bytes] = set()
        self._resolved = 0
        self._writes_all = False

    @property
    def token(self) -> int:
        """The fencing token. A later grant has a greater one."""
        return self._contender.token

    def _write(self, call: Call) -> Collected:
        self._contender.check()
        self._collect(call)
        self._words.update(call.words[1:])
        self._writes_all |= call.words[0].lower() in ON_ALL_KEYS
        self._collected.append(Collected())
        return self._collected[-1]

    async def _read(self, call: Call) -> Any:
        if self._calls and await self._misses_write(call):
            raise RuntimeError(
                f"{call.name} would not see a write that this section has collected: "
                "read before you write"
            )
        if call.name == "EVALSHA_RO" and (source := self._scripts.get(call.words[1])):
            call.words[:2] = b"EVAL_RO", source
        return await self._execute(call)

    async def _misses_write(self, read: Call) -> bool:
        if self._writes_all or read.words[0].lower() in ON_ALL_KEYS:
            return True
        if self._words.isdisjoint(read.words[1:]):
            return False
        count = len(self._calls)
        for write in self._calls[self._resolved : count]:
            self._keys.update(await self._keys_of(write))
        self._resolved = count
        return not self._keys.isdisjoint(await self._keys_of(read))

    async def _keys_of(self, call: Call) -> list[bytes]:
        """All its arguments if the cluster does not tell."""
        client = self._contender.client
        reply, _, _ = await client.cluster.call(client.runtime, ("COMMAND", "GETKEYS", *call.words))
        if is_error(reply, "ERR The command has no key"):
            return []
        return call.words[1:] if is_error(reply) else list(reply)

    async def _finish(self) -> None:
        if not (calls := self._calls):
            return
        try:
            results = await self._commit(raise_on_error=False, release=True)
        except WarlockError:
            raise
        except RedisError as error:
            raise CommitFailed(f"nothing was written: {error}", executed=False) from error
        for collected, result in zip(self._collected, results, strict=True):
            collected._results.append(result)
        for number, (call, result) in enumerate(zip(calls, results, strict=True), 1):
            if isinstance(result, Exception):
                message = f"write {number}, {call.name}, has failed, and the others stay: {result}"
                raise CommitFailed(message, executed=True) from result
