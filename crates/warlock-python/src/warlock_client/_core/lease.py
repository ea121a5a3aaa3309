"""The time for which a session may be relied on, and the wait for a loss."""

import math
import os
from collections.abc import Callable
from typing import NamedTuple

from .native import Mutex, now
from .runtime import Runtime, Signal

# Clock rates may differ by 5 %. The other 5 % of the TTL are for the holder to stop.
TRUSTED_SHARE = 0.9


class Lease:
    """The lease of a session. Once it is over, it stays so."""

    def __init__(self, ttl: float) -> None:
        self.ttl = ttl
        self.deadline = math.inf  # Until the session is open.
        self.obstacle = ""  # Why the latest renewal has failed.
        self.ending = "outage"  # The kind of its end, for the history of the locks.
        self._loss: str | None = None
        self._pid = os.getpid()
        self._mutex = Mutex()

    @property
    def is_inherited(self) -> bool:
        return os.getpid() != self._pid

    def prolong(self, sent_at: float) -> None:
        """Counts the lease from the time at which a confirmed renewal was sent."""
        with self._mutex:
            if not self.loss():
                self.deadline, self.obstacle = sent_at + self.ttl * TRUSTED_SHARE, ""

    def end(self, ending: str, reason: str) -> None:
        if not self.loss():
            self.ending, self._loss = ending, reason

    def loss(self) -> str | None:
        """Why the lease is over. This reads the clock, so it is right at once after a pause."""
        # A fork may have copied the mutex while it was held.
        if os.getpid() != self._pid:
            return "it belongs to the parent process"
        if self._loss is None and now() >= self.deadline:
            with self._mutex:
                if now() >= self.deadline:
                    cause = self.obstacle or "this process was paused, or the reply is late"
                    self._loss = f"the session could not be renewed in time: {cause}"
        return self._loss


class Loss(NamedTuple):
    """The end of a lease or of a grant under it, as something to wait for."""

    lease: Lease
    changed: Signal
    reason: Callable[[], str | None]
    limit: float = math.inf  # The end of the longest hold.

    async def wait(self, runtime: Runtime, timeout: float | None) -> bool:
        deadline = math.inf if timeout is None else now() + timeout
        while not self.reason() and now() < deadline:
            # No thread announces the end of the lease: all may be waiting for the network.
            alarm = deadline if self.lease.loss() else min(deadline, self.lease.deadline)
            alarm = min(alarm, self.limit) if now() < self.limit else alarm
            await runtime.until(self.changed, self.reason, alarm)
        return self.reason() is not None
