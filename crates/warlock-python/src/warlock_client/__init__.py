"""Fair, fenced locks on a Warlock cluster.

    with Warlock("127.0.0.1:7001", ttl=10) as warlock:
        with warlock.section("report", wait=30) as section:
            section.set("report:state", "done")

`warlock_client.asyncio` has the same interface for asyncio.
"""

from ._blocking import Election, HeldLock, Lock, Section, Session, Warlock, Watcher
from ._core.election import Leader
from ._core.events import LockEvent
from ._core.login import redis_options
from ._core.watch import Change, Reset
from .errors import (
    CommitFailed,
    LockLost,
    LockTimeout,
    OutcomeUnknown,
    Rejected,
    Unavailable,
    WarlockError,
)

__all__ = [
    "Change", "CommitFailed", "Election", "HeldLock", "Leader", "Lock", "LockEvent", "LockLost",
    "LockTimeout", "OutcomeUnknown", "Rejected", "Reset", "Section", "Session", "Unavailable",
    "Warlock", "WarlockError", "Watcher", "redis_options",
]  # fmt: skip
