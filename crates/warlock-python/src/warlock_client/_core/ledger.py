"""What a session believes: how long it lasts, and what has become of each of its requests.

News comes by replies, by published events and by SESSION.INFO, in any order and more than once.
Every request has an owner of its own, an owner has one grant at a time, and tokens grow. So the
greatest token that was granted and the greatest that has ended say it all.
"""

import math
import os
from collections.abc import Callable
from typing import NamedTuple

from .native import Mutex
from .runtime import Runtime, Signal, now


class Claim(NamedTuple):
    """A holder of a lock, or a waiter, which has no token."""

    name: bytes
    owner: bytes
    token: int | None


class Lease:
    """The time for which a session may be relied on. Once it is over, it stays so."""

    def __init__(self) -> None:
        self.deadline = math.inf  # Until the session is open.
        self._loss: str | None = None
        self._pid = os.getpid()
        self._mutex = Mutex()

    @property
    def is_inherited(self) -> bool:
        return os.getpid() != self._pid

    def prolong(self, deadline: float) -> None:
        with self._mutex:
            if not self.loss():
                self.deadline = deadline

    def end(self, reason: str) -> None:
        self._loss = self.loss() or reason

    def loss(self) -> str | None:
        """Why it is over. This reads the clock, so it is right at once after a pause."""
        # A fork may have copied the mutex while it was held.
        if self.is_inherited:
            return "it belongs to the parent process"
        with self._mutex:
            is_late = now() >= self.deadline
        return self._loss or ("the session could not be renewed in time" if is_late else None)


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


class Request:
    """What is known of one owner."""

    def __init__(self, owner: bytes) -> None:
        self.owner = owner
        self.changed = Signal()
        self.taken: int | None = None  # The grant that the application has.
        self.must_ask = True  # Whether it may be missing from the queue.
        # When its longest hold is over, and what is then given back.
        self.limit: tuple[float, Claim] | None = None
        self.client: object = None  # Keeps the garbage collector from ending the lock.
        self._granted = self._ended = -1
        self._mutex = Mutex()

    @property
    def grant(self) -> int | None:
        """The grant that holds, for all that is known."""
        token = self.taken or self._granted
        return token if token > self._ended else None

    def note_grant(self, token: int) -> None:
        with self._mutex:
            self._granted = max(self._granted, token)
        self.changed.notify()

    def note_end(self, token: int | None) -> None:
        """A grant has ended, or without a token the wait."""
        with self._mutex:
            self._ended = max(self._ended, token or self._ended)
        self.must_ask = True
        self.changed.notify()


class Ledger:
    def __init__(self) -> None:
        self.requests: dict[bytes, Request] = {}

    def hear(self, message: bytes) -> bool:
        """Enters a published event. False if it calls for a comparison with the cluster."""
        match message.split(b" ", 3):
            case [b"granted", token, owner, _] if token.isdigit():
                return self._note_claim(owner, int(token))
            case [b"released" | b"expired" | b"forced" | b"withdrawn", token, owner, _]:
                if token.isdigit() and (request := self.requests.get(owner)):
                    request.note_end(int(token))
                return True
        return False

    def beliefs(self) -> dict[Request, int | None]:
        return {request: request.grant for request in self.requests.copy().values()}

    def compare(self, before: dict[Request, int | None], claims: list[Claim]) -> list[Claim]:
        """Compares the beliefs from before a question with its answer. Returns unwanted claims."""
        found = {claim.owner: claim.token for claim in claims}
        for request, token in before.items():
            if request.owner not in found or (token and found[request.owner] != token):
                request.note_end(token)
        return [claim for claim in claims if not self._note_claim(claim.owner, claim.token)]

    def _note_claim(self, owner: bytes, token: int | None) -> bool:
        """Returns whether somebody has a use for it."""
        request = self.requests.get(owner)
        if request and token:
            request.note_grant(token)
            return request.taken is None or token <= request.taken
        return request is not None
