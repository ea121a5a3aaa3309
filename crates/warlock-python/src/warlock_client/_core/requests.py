"""The lock requests of a session, as its stream reports them."""

from collections.abc import Callable
from typing import Any, NamedTuple

from .runtime import Signal

# How many requests with an unanswered attempt are remembered after their end.
LATE_REQUESTS_MAX = 10_000

CAUSES = {
    b"released": "it was released",
    b"overdue": "it was held for longer than max_hold",
    b"session-expired": "the session has expired",
    b"session-closed": "the session was closed",
}


# A token, and the time of its grant in milliseconds of log time.
Grant = tuple[int, int]


class End(NamedTuple):
    """No grant up to `token` holds any more. `cause` is empty if no event has told it."""

    token: int
    cause: bytes = b""
    by: bytes = b""
    reason: bytes = b""

    def __str__(self) -> str:
        cause, by, reason = (it.decode(errors="replace") for it in self[1:])
        text = f"it was force-released by {by}" if cause == "forced" else CAUSES.get(self.cause)
        text = text or f"the cluster has ended it ({cause or 'while the client was not connected'})"
        return f"{text}: {reason}" if reason else text


class Leftover(NamedTuple):
    """An abandoned request. Without a token it may wait, hold, or not exist."""

    name: bytes
    owner: bytes
    token: int | None = None
    is_overdue: bool = False


NO_GRANT, NO_END = (0, 0), End(0)


class Request:
    """The state of one owner. Tokens grow, so its latest grant and end are enough."""

    is_done = False  # Whether it has waited for a run of its job that has succeeded.
    # A weak reference to an unreleased result of `acquire`. Without that, nobody can release.
    entry: Callable[[], object] | None = None

    def __init__(self, name: bytes, owner: bytes, client: object) -> None:
        self.name, self.owner = name, owner
        self.client = client  # Keeps the garbage collector from ending the lock.
        self.changed = Signal()
        # The caller writes `replied`, and the session's thread `pushed` and `end`.
        self.replied: Grant = NO_GRANT
        self.pushed: Grant = NO_GRANT
        self.end = NO_END
        self.values: dict[int, list[Any]] = {}  # Keys and values that came with a token.
        self.must_send = True  # Whether it may be missing from the queue.
        self.may_be_late = False  # Whether an attempt without a reply may still be executed.
        self.held = 0  # The token that the application has.

    def grant(self) -> Grant | None:
        """The grant that is in force, as far as the client knows."""
        grant = max(self.replied, self.pushed) if self.pushed[0] else self.replied
        return grant if grant[0] > self.end.token else None


class Requests:
    """The session's thread applies the stream, and gives back what is in `leftovers`."""

    def __init__(self) -> None:
        self.active: dict[bytes, Request] = {}
        self.last_queued: dict[bytes, Request] = {}  # By name. A further request may queue too.
        self.leftovers: set[Leftover] = set()
        self._late: dict[bytes, bytes] = {}  # Owners and names.

    def expects_late_attempts(self) -> bool:
        """Whether an attempt may arrive late. Its grant goes unread, so NOLOOP would hide it."""
        return bool(self._late)

    def retire(self, request: Request, leftover: Leftover | None) -> bool:
        """Forgets a request, and returns whether there is something to give back."""
        if request.may_be_late:
            if len(self._late) >= LATE_REQUESTS_MAX:
                self._late.pop(next(iter(self._late.copy())), None)
            self._late[request.owner] = request.name
        if leftover:
            self.leftovers.add(leftover)
        self.active.pop(request.owner, None)
        request.client = None
        if self.last_queued and self.last_queued.get(request.name) is request:
            self.last_queued.pop(request.name, None)
        if request.may_be_late:
            self.leftovers.add(Leftover(request.name, request.owner))
            return True
        return leftover is not None

    def wake_all(self) -> None:
        for request in self.active.copy().values():
            request.changed.notify()

    def leaked(self) -> list[bytes]:
        """The names of the held locks that the program can no longer release."""
        return [it.name for it in self.active.copy().values() if it.entry and not it.entry()]

    def apply_snapshot(self, last_token: int, listed: list[list[Any]]) -> None:
        grants = {owner: (token, time) for owner, token, time in listed}
        for owner, request in self.active.copy().items():
            grant = grants.pop(owner, None)
            if grant and grant[0]:
                request.pushed = grant
                self._end(request, End(grant[0] - 1))
            else:
                request.must_send = request.must_send or grant is None
                self._end(request, End(last_token))
        for owner in grants:
            self._note_stray(owner)

    def apply_event(self, event: bytes, owner: bytes, token: int, time: int, *rest: Any) -> None:
        if not (request := self.active.get(owner)):
            if event == b"granted":
                self._note_stray(owner)
        elif event == b"granted":
            if len(rest) > 3:
                request.values[token] = rest[3]
            request.pushed = (token, time)
            request.changed.notify()
        elif event in (b"withdrawn", b"ended"):
            if rest[0] == b"done":
                request.is_done = True
            request.must_send = True
            self._end(request, End(token if event == b"ended" else 0, *rest[:3]))

    def _end(self, request: Request, end: End) -> None:
        has_lost_grant = 0 < request.held <= request.end.token
        if end.token > request.end.token and not has_lost_grant:
            request.end = end
            if 0 < request.held <= end.token:
                self.retire(request, None)  # A program need not release what it has lost.
        request.changed.notify()

    def _note_stray(self, owner: bytes) -> None:
        if name := self._late.get(owner):
            self.leftovers.add(Leftover(name, owner))
