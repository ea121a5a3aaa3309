"""Calls that are repeated until their outcome is known, and executed once.

Each call has a serial of the session, and names the lowest serial for which a caller still waits.
The cluster refuses all below it, so a call that was given up cannot take effect later.
"""

from collections.abc import Callable, Sequence
from typing import Any

from redis import RedisError

from ..errors import OutcomeUnknown, Unavailable
from .cluster import Cluster
from .native import Mutex, now
from .resp import Command, ErrorReply
from .retry import Retry
from .runtime import Runtime, Signal

# A serial must be less than this above the lowest one.
WINDOW = 4096


class Calls:
    def __init__(self, cluster: Cluster) -> None:
        self.unknown = 0  # The highest serial that was given up with an unknown outcome.
        self._cluster = cluster
        self._pending: dict[int, Retry] = {}  # In ascending order.
        self._next = 1
        self._mutex, self._ended = Mutex(), Signal()

    def lowest(self) -> int:
        with self._mutex:
            return next(iter(self._pending), self._next)

    async def call(self, runtime: Runtime, build: Callable[[int, int], Sequence[Command]]) -> Any:
        """Sends what `build` makes of a serial and the lowest one.

        Returns the array of a decided call, or the error of one that was not executed.
        """
        retry, serial, is_decided = self._cluster.retry(), 0, False
        try:
            with self._mutex:
                serial, self._next = self._next, self._next + 1
                self._pending[serial] = retry
                lowest = next(iter(self._pending))
            # A late attempt of a call that was given up must not overtake this one.
            if lowest <= (floor := max(min(self.unknown, serial - 1), serial - WINDOW)):
                await self.await_lowest_above(runtime, floor, retry.deadline)
                lowest = min(self.lowest(), serial)
            try:
                reply = await self._cluster.send(runtime, build(serial, lowest), retry)
            except RedisError as error:
                if retry.is_unknown:
                    raise OutcomeUnknown(f"the command may have been executed: {error}") from error
                raise
            is_decided = type(reply) is not ErrorReply
            if not is_decided and (retry.is_unknown or reply.code == "NOREPLY"):
                raise OutcomeUnknown(f"the command may have been executed: {reply.text}")
            return reply
        finally:
            self._end(serial, is_unknown=retry.is_unknown and not is_decided)

    async def await_lowest_above(self, runtime: Runtime, serial: int, deadline: float) -> None:
        if not await runtime.until(self._ended, lambda: self.lowest() > serial, deadline):
            raise Unavailable("no node has answered the earlier commands of this client")

    def expire(self) -> None:
        """Gives up calls whose callers will not, such as the tasks of a loop that has stopped."""
        for serial, retry in self._pending.copy().items():
            if now() > retry.deadline + self._cluster.timeout:
                self._end(serial, is_unknown=True)

    def _end(self, serial: int, *, is_unknown: bool) -> None:
        with self._mutex:
            if is_unknown:
                self.unknown = max(self.unknown, serial)
            self._pending.pop(serial, None)
        self._ended.notify()
