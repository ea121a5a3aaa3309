"""Calls that are repeated until their outcome is known, and executed once.

Each call has a serial of the session, and names the lowest serial for which a caller still waits.
The cluster refuses all below it, so a call that was given up cannot take effect later.
"""

from heapq import heappop, heappush
from typing import Any

from redis import RedisError

from ..errors import OutcomeUnknown, Unavailable
from .cluster import Batch, Cluster
from .native import Mutex, now
from .resp import ErrorReply, Words, pack
from .retry import Retry
from .runtime import LONG_INTERVAL, Runtime, Signal

# A serial must be less than this above the lowest one.
WINDOW = 4096


class Calls:
    def __init__(self, cluster: Cluster) -> None:
        self.unknown = 0  # The highest serial that was given up with an unknown outcome.
        self._cluster = cluster
        self._pending: dict[int, Retry] = {}  # In ascending order.
        self._next = 1
        # A heap of the serials that callers need the lowest one to pass.
        self._awaited: list[tuple[int, int, Signal]] = []
        self._mutex = Mutex()

    def lowest(self) -> int:
        with self._mutex:
            return next(iter(self._pending), self._next)

    async def call(self, runtime: Runtime, head: Words, tail: Words, before: Words = ()) -> Any:
        """Sends a command with a serial and the lowest one between `head` and `tail`.

        `before` has the packed commands of a transaction that this command ends. Returns the array
        of a decided call, or the error of one that was not executed.
        """
        cluster, pending = self._cluster, self._pending
        retry, serial, is_decided = Retry(now() + cluster.timeout), 0, False
        try:
            with self._mutex:
                serial, self._next = self._next, self._next + 1
                pending[serial] = retry
                lowest = next(iter(pending))
            # A late attempt of a call that was given up must not overtake this one.
            if lowest < serial and lowest <= (
                floor := max(min(self.unknown, serial - 1), serial - WINDOW)
            ):
                await self.await_lowest_above(runtime, floor, retry.deadline)
                lowest = min(self.lowest(), serial)
            request, batch = pack((*head, b"%d" % serial, b"%d" % lowest, *tail)), None
            if before:
                request, batch = b"".join((*before, request)), Batch(len(before) + 1)
            try:
                reply = await cluster.send(runtime, request, retry, batch)
            except RedisError as error:
                if retry.unknown:
                    raise OutcomeUnknown(f"the command may have been executed: {error}") from error
                raise
            is_decided = type(reply) is not ErrorReply
            if not is_decided and (retry.unknown or reply.code == "NOREPLY"):
                raise OutcomeUnknown(f"the command may have been executed: {reply.text}")
            return reply
        finally:
            self._end(serial, is_unknown=not is_decided and retry.unknown > 0)

    async def await_lowest_above(self, runtime: Runtime, serial: int, deadline: float) -> None:
        passed = Signal()
        with self._mutex:
            heappush(self._awaited, (serial, id(passed), passed))
        if not await runtime.until(passed, lambda: self.lowest() > serial, deadline, LONG_INTERVAL):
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
            while self._awaited and self._awaited[0][0] < self.lowest():
                heappop(self._awaited)[2].notify()
