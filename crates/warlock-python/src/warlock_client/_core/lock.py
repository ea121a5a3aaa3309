"""What the blocking and the asyncio locks share."""

import traceback
import weakref
from contextvars import ContextVar
from types import FrameType
from typing import Any, Generic, TypeVar

from .client import Client
from .contender import Contender, Terms
from .ledger import Loss
from .runtime import now


class BaseHeldLock:
    def __init__(self, contender: Contender) -> None:
        self._contender = contender
        self._loss = Loss(contender.session.lease, contender.request.changed, contender.loss)

    def __repr__(self) -> str:
        return f"<HeldLock {self._contender.terms} token={self.token}>"

    @property
    def token(self) -> int:
        """The fencing token. A later grant has a greater one."""
        return self._contender.token

    @property
    def remaining(self) -> float:
        """Seconds until `lost` is set if no renewal succeeds; 0 after a loss or the release."""
        is_over = self._contender.is_released or self._contender.loss()
        return 0 if is_over else max(self._loss.lease.deadline - now(), 0)


Held = TypeVar("Held", bound=BaseHeldLock)

# The locks whose blocks this thread or task, or a task that has started it, has entered.
ENTERED: ContextVar[tuple[weakref.ref[Any], ...]] = ContextVar("entered", default=())


class BaseLock(Generic[Held]):
    """Pairs the ends of `with` blocks with their grants, so that many can use one object.

    A block is known by the frame of its statement, because a generator may leave it in another
    thread or task than the one that has entered.
    """

    def __init__(self, client: Client, terms: Terms) -> None:
        client.check_open()
        self._client, self._terms = client, terms
        self._blocks: dict[Held, FrameType] = {}

    def __repr__(self) -> str:
        return f"<Lock {self._terms}>"

    @property
    def held(self) -> Held:
        """The lock that this thread or task holds, in a `with` block or a decorated function."""
        for reference in reversed(ENTERED.get()):
            held: Held | None = reference()
            if held and held in self._blocks:
                return held
        raise RuntimeError(f"this thread or task is in no block of lock {self._terms}")

    def _check_entry(self, frame: FrameType) -> None:
        holders = {holder for held, holder in self._blocks.copy().items() if held.remaining}
        if holders and any(outer in holders for outer, _ in traceback.walk_stack(frame)):
            raise RuntimeError(f"lock {self._terms} is not reentrant, and the caller holds it")

    def _begin_block(self, held: Held, frame: FrameType) -> Held:
        outer = [it for it in ENTERED.get() if (lock := it()) and not lock._contender.is_released]
        ENTERED.set((*outer, weakref.ref(held)))
        self._blocks[held] = frame
        return held

    def _block_of(self, frame: FrameType) -> Held:
        blocks = self._blocks.copy()
        found = (held for held in reversed(blocks) if blocks[held] is frame or len(blocks) == 1)
        # A helper such as ExitStack enters and leaves in different frames.
        return next(found, None) or self.held

    def _end_block(self, held: Held) -> None:
        held._contender.abandon()
        del self._blocks[held]
