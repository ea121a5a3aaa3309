"""Reports grants, releases and losses to the hook of a client.

The hook runs on a thread of its own, so it delays neither a renewal nor a holder. Under gevent and
eventlet that is a greenlet, because the hook may use the locks and sockets of the application.
"""

import math
import os
import threading
from collections import deque
from collections.abc import Callable
from typing import Literal, NamedTuple

from .lease import Loss
from .native import log, new_lock, now
from .runtime import BLOCKING, CHECK_INTERVAL, Runtime, Signal, Yielding, run

# Seconds for which the thread waits for a further grant.
IDLE_MAX = 1.0
# The backlog of notes beyond which grants are not reported. A hook that hangs would otherwise fill
# the memory.
BACKLOG_MAX = 30_000
YIELDING = Yielding()


class LockEvent(NamedTuple):
    """A grant, or its end. Each grant is followed by one release or one loss."""

    kind: Literal["granted", "released", "lost"]
    name: str  # The first, if the lock has several.
    token: int
    waited: float  # Seconds from the request to the grant.
    held: float = 0.0  # Seconds since the grant.
    cause: str | None = None  # Of a loss.


Hook = Callable[[LockEvent], object]
Note = Literal["granted", "changed", "ended"]


class Hold:
    """A grant, as the reporter follows it."""

    def __init__(self, reporter: "Reporter", grant: LockEvent, loss: Loss) -> None:
        self._reporter, self.grant, self.loss, self.since = reporter, grant, loss, now()

    def deadline(self) -> float:
        """When the lock is lost without a renewal. No thread announces that."""
        return min(self.loss.lease.deadline, self.loss.limit)

    def wake(self) -> None:
        self._reporter.note(self, "changed")

    def end(self) -> None:
        """Notes that the holder has released the lock, and knows whether it was lost before."""
        self.loss.changed.waiters.discard(self.wake)
        self._reporter.note(self, "ended")


class Reporter:
    """Turns notes from any thread into events, in their order, on a thread of its own."""

    def __init__(self, hook: Hook) -> None:
        self._hook, self._pid = hook, os.getpid()
        self._notes: deque[tuple[Hold, Note, float]] = deque()
        self._pending: set[Hold] = set()  # The hook has not yet returned from their ends.
        self._open: set[Hold] = set()  # The hook has got their grants, and not their ends.
        self._due = math.inf  # No open hold has an earlier deadline.
        self._changed, self._running = Signal(), new_lock()
        self._thread: threading.Thread | None = None
        self._has_warned = False

    def begin(self, hold: Hold) -> None:
        if len(self._notes) < BACKLOG_MAX:
            self._pending.add(hold)
            self.note(hold, "granted")
            hold.loss.changed.waiters.add(hold.wake)
            if hold.loss.reason():
                hold.wake()
        elif not self._has_warned:
            self._has_warned = True
            log.warning("on_event is too slow, so some locks are not reported to it")
        if not self._running.locked():
            try:
                threading.Thread(target=self._run, name="warlock-events", daemon=True).start()
            except RuntimeError as error:
                log.warning("on_event is not called until a later grant: %s", error)

    def note(self, hold: Hold, note: Note) -> None:
        if hold in self._pending:
            self._notes.append((hold, note, now()))
            self._changed.notify()

    async def drain(self, runtime: Runtime, seconds: float) -> None:
        """Gives the hook time for the last events, as the program may be about to end."""
        if threading.current_thread() is not self._thread:
            runtime = YIELDING if runtime is BLOCKING else runtime
            await runtime.until(self._changed, lambda: not self._pending, now() + seconds)

    def _run(self) -> None:
        # A note may arrive while the thread decides to end, and two callers may start one each.
        while self._notes and self._is_own() and self._running.acquire(blocking=False):
            try:
                self._thread = threading.current_thread()
                run(self._serve())
            finally:
                self._running.release()

    def _is_own(self) -> bool:
        return os.getpid() == self._pid  # A greenlet runs on in a forked child.

    async def _serve(self) -> None:
        notes = self._notes
        while self._is_own():
            if now() >= self._due:
                self._check_deadlines()
            if notes:
                self._apply(*notes.popleft())
            elif self._open:
                await YIELDING.until(self._changed, lambda: notes, self._due)
            elif not await YIELDING.until(self._changed, lambda: notes, now() + IDLE_MAX):
                return

    def _check_deadlines(self) -> None:
        time, self._due = now(), math.inf
        for hold in self._open:
            if (deadline := hold.deadline()) <= time:
                self._notes.append((hold, "changed", max(deadline, hold.since)))
                deadline = time + CHECK_INTERVAL
            self._due = min(self._due, deadline)

    def _apply(self, hold: Hold, note: Note, time: float) -> None:
        if note == "granted":
            self._open.add(hold)
            self._due = min(self._due, hold.deadline())
            self._call(hold.grant)
        elif hold in self._open and ((cause := hold.loss.reason()) or note == "ended"):
            self._open.discard(hold)
            end = hold.grant._replace(held=time - hold.since, cause=cause)
            self._call(end._replace(kind="lost" if cause else "released"))
            self._pending.discard(hold)
            self._changed.notify()

    def _call(self, event: LockEvent) -> None:
        try:
            self._hook(event)
        except BaseException:  # noqa: BLE001
            log.exception("on_event has failed for %s", event)
