"""Calls that are repeated until their outcome is known, and executed once.

Each call in progress has a lane to itself: a session of the cluster, with its next serial. A lane
is used again only after a reply that proves that the serial was used. Otherwise it is closed before
the next call, so a late attempt cannot overtake that call.
"""

from contextlib import suppress
from typing import Any, NamedTuple

from ..errors import OutcomeUnknown
from .cluster import FINAL_UNKNOWN, Answer, Cluster
from .connection import DENIALS, Command, checked, is_error
from .runtime import Runtime, now

# For how long a lane takes new calls. The rest of its TTL is for their repeats.
LANE_SECONDS = 120
# These leave the serial unused, so they say nothing about an earlier attempt.
REFUSALS = (*DENIALS, "EXECABORT", "MISMATCH", "NOSCRIPT", "OOM", "SERIAL")


class Lane(NamedTuple):
    session: int
    serial: int
    usable_until: float


class Lanes:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._idle: list[Lane] = []
        self._spent: set[Lane] = set()

    async def call(self, runtime: Runtime, *commands: Command) -> Any:
        """The reply to one command, or to a transaction that ends with EXEC."""
        async with runtime.turn("lane"):
            reply, _, was_unknown = await self._send(runtime, commands)
            if not was_unknown and is_error(reply, f"{FINAL_UNKNOWN}: the session is over"):
                # Somebody has closed the lane, and no attempt can have reached it before.
                self._idle.clear()
                reply, _, was_unknown = await self._send(runtime, commands)
        if is_error(reply, FINAL_UNKNOWN) or (was_unknown and is_error(reply, *REFUSALS)):
            raise OutcomeUnknown(f"the command may have been executed: {reply.text}")
        return reply

    async def settle(self, runtime: Runtime) -> None:
        """After this, no call that has failed can take effect any more."""
        checked(await self._close_spent(runtime))

    async def close(self, runtime: Runtime) -> None:
        with suppress(IndexError):
            while True:
                self._spent.add(self._idle.pop())
        await self._close_spent(runtime)

    async def _send(self, runtime: Runtime, commands: tuple[Command, ...]) -> Answer:
        await self._close_spent(runtime)
        lane = await self._take(runtime)
        once = ("SESSION.ONCE", lane.session, lane.serial, *commands[-1])
        try:
            answer = await self._cluster.call(runtime, *commands[:-1], once, has_effect=True)
        except BaseException:
            self._spent.add(lane)
            raise
        if is_error(answer.reply):
            self._spent.add(lane)
        else:
            self._idle.append(lane._replace(serial=lane.serial + 1))
        return answer

    async def _take(self, runtime: Runtime) -> Lane:
        with suppress(IndexError):
            while (lane := self._idle.pop()).usable_until < now():
                pass  # It ends with its TTL.
            return lane
        ttl_ms = round((LANE_SECONDS + 2 * self._cluster.timeout) * 1000)
        command = ("SESSION.OPEN", ttl_ms, "NAME", f"once:{self._cluster.name}")
        reply, sent, _ = await self._cluster.call(runtime, command)
        return Lane(checked(reply), 1, sent + LANE_SECONDS)

    async def _close_spent(self, runtime: Runtime) -> Any:
        """Returns the cluster's refusal, if there is one."""
        for lane in self._spent.copy():
            reply, _, _ = await self._cluster.call(runtime, ("SESSION.CLOSE", lane.session))
            if is_error(reply) and not is_error(reply, "NOSESSION"):
                return reply
            self._spent.discard(lane)
        return None
