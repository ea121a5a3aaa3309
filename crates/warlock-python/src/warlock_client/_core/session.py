"""A session, as its callers see it. `keeper.py` has the thread that keeps it alive."""

import itertools
import math
from typing import Any

from redis import RedisError

from ..errors import LockLost, Unavailable
from .calls import Calls
from .cluster import Cluster
from .lease import Lease
from .native import Alarm, Mutex, now
from .requests import Grant, Leftover, Request, Requests
from .resp import Words, checked, is_error
from .runtime import Runtime, Signal

# Seconds after which a session that holds nothing ends, and its thread with it.
IDLE_MAX = 60.0
IDLE = "the session held nothing"
ENDED = "the session has expired or was closed"


class Session:
    id: int
    word: bytes  # The id, as an argument of a command.

    def __init__(self, cluster: Cluster, ttl: float) -> None:
        self.cluster, self.lease = cluster, Lease(ttl)
        self.calls, self.requests = Calls(cluster), Requests()
        self.changed, self.alarm = Signal(), Alarm()
        self.is_open = self.is_closing = self.is_closed = self.must_renew = False
        self.failure: RedisError | None = None  # Why the session could not be opened.
        # Of the latest renewal: when it was sent, its log time, and its lowest serial.
        self.renewed = (-math.inf, 0, 0)
        self.owners = itertools.count()
        self._mutex = Mutex()
        self._used_at, self._is_kept = now(), False

    def use(self, *, keep: bool = False) -> bool:
        """Postpones the idle timeout, for ever with `keep`. Returns whether the lease lasts."""
        with self._mutex:
            self._used_at, self._is_kept = now(), self._is_kept or keep
            return not self.lease.loss()

    def close_if_idle(self) -> None:
        with self._mutex:
            if self._is_kept or self.requests.active:
                self._used_at = now()
            elif now() > self._used_at + IDLE_MAX:
                self.close("shutdown", IDLE)

    async def opened(self, runtime: Runtime, deadline: float) -> None:
        """Waits until the session is open or lost."""
        if not await runtime.until(self.changed, self._is_open_or_lost, deadline):
            cause = self.lease.obstacle or f"{self.cluster.members.current}: no answer yet"
            raise Unavailable(f"no node serves: {cause}")
        if self.failure:
            raise type(self.failure)(*self.failure.args)

    def close(self, ending: str, reason: str) -> None:
        """Begins to close the session, without waiting."""
        self.is_closing = True
        self.end(reason, ending)

    async def closed(self, runtime: Runtime) -> None:
        if self.lease.deadline < math.inf:
            # Long enough to leave a node that hangs, and short enough for Ctrl-C in an outage.
            seconds = max(2 * self.cluster.attempt_timeout, self.cluster.timeout / 4)
            deadline = min(self.lease.deadline, now() + seconds)
            await runtime.until(self.changed, lambda: self.is_closed, deadline)

    def end(self, reason: str, ending: str = "outage") -> None:
        self.lease.end(ending, reason)
        self.changed.notify()
        self.requests.wake_all()
        self.alarm.ring()

    def is_ended_by(self, reply: Any) -> bool:
        if has_ended := is_error(reply, "NOSESSION"):
            self.end(ENDED)
        return has_ended

    def enter(self, request: Request) -> None:
        """Makes the stream report to a request. Call this before the request is sent."""
        with self._mutex:
            self._used_at, self.requests.active[request.owner] = now(), request

    def retire(self, request: Request, leftover: Leftover | None) -> None:
        """Ends the reports, and has the session's thread give back what is left."""
        if self.requests.retire(request, leftover) and not self.lease.is_inherited:
            self.alarm.ring()

    def hold_end(self, grant: Grant, max_hold: float) -> float:
        """The end of a longest hold on this process's clock, however late the grant was heard."""
        sent_at, log_time, _ = self.renewed
        return min(sent_at + (grant[1] - log_time) / 1000, now()) + max_hold

    async def catch_up(self, runtime: Runtime, deadline: float) -> bool:
        """Waits for a new renewal, and so for all earlier events. False if there is none."""
        start = now()
        self.must_renew = True
        self.alarm.ring()
        await runtime.until(
            self.changed, lambda: self.renewed[0] >= start or self.lease.loss(), deadline
        )
        return self.renewed[0] >= start

    def is_settled(self) -> bool:
        """Whether no call that was given up can take effect any more."""
        return self.calls.unknown < self.renewed[2]

    async def settle(self, runtime: Runtime) -> None:
        if not self.is_settled():
            serial, deadline = self.calls.unknown, now() + self.cluster.timeout
            await self.calls.await_lowest_above(runtime, serial, deadline)
            if not await self.catch_up(runtime, deadline):
                cause = self.lease.loss() or self.lease.obstacle
                raise Unavailable(f"an earlier command may still be executed: {cause}")

    async def call(self, runtime: Runtime, command: Words, before: Words = ()) -> Any:
        """The reply to one command, executed once. EXEC has its packed transaction `before` it."""
        head, tail = (b"SESSION.CALL", self.word), (b"0", *command)
        if self.is_ended_by(reply := await self.calls.call(runtime, head, tail, before)):
            raise LockLost(f"the session is lost: {self.lease.loss()}")
        return checked(reply)[0]

    async def set(self, runtime: Runtime, key: bytes, value: bytes, nx: bool) -> bool:
        if loss := self.lease.loss():
            raise LockLost(f"the session is lost: {loss}")
        command = (b"SET", key, value, b"SESSION", self.word, *([b"NX"] if nx else []))
        return checked(await self.call(runtime, command)) is not None

    def release_command(self, name: bytes, token: int, is_overdue: bool) -> Words:
        command = (b"LOCK.RELEASE", name, b"%d" % token, b"SESSION", self.word)
        return (*command, b"OVERDUE") if is_overdue else command

    def _is_open_or_lost(self) -> bool:
        return self.is_open or self.lease.loss() is not None
