"""Fair, fenced locks on a Warlock cluster.

    with Warlock("127.0.0.1:7001", ttl=10) as warlock:
        with warlock.lock("report", wait=30) as lock:
            lock.guarded.set("report:state", "done")

`warlock_client.asyncio` has the same interface for asyncio.
"""

from ._blocking import Election, HeldLock, Lock, Session, Warlock, Watcher
from ._core.election import Leader
from ._core.login import redis_options
from ._core.watch import Change, Reset
from .errors import LockLost, LockTimeout, OutcomeUnknown, Rejected, Unavailable, WarlockError

__all__ = [
    "Change", "Election", "HeldLock", "Leader", "Lock", "LockLost", "LockTimeout", "OutcomeUnknown",
    "Rejected", "Reset", "Session", "Unavailable", "Warlock", "WarlockError", "Watcher",
    "redis_options",
]  # fmt: skip
