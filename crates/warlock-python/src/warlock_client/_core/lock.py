"""What the blocking and the asyncio locks share."""

import asyncio
import inspect
import sys
import traceback
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from types import CoroutineType, FrameType, GeneratorType
from typing import Any, Generic, TypeVar

from .client import Client
from .contender import Contender
from .lease import Loss
from .native import caller, now
from .resp import pairs
from .terms import Terms


class BaseHeldLock:
    """One entry into a lock. Those of a reentrant lock share a grant, which ends with the last."""

    def __init__(self, contender: Contender, lock: object, holds: dict[Any, Contender]) -> None:
        self._contender, self._lock, self._holds = contender, lock, holds
        self._handled = sys.exc_info()[1]
        holds[self] = contender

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
        return 0 if is_over else max(min(self._loss.lease.deadline, self._loss.limit) - now(), 0)

    @property
    def _loss(self) -> Loss:
        contender = self._contender
        lease, changed = contender.session.lease, contender.request.changed
        return Loss(lease, changed, contender.loss, contender.hold_end)

    async def _release(self, pending: BaseException | None = None) -> None:
        if self._is_last():
            # A new exception shows a release in `finally` or `except`.
            is_broken_off = pending is not None or sys.exc_info()[1] not in (None, self._handled)
            await self._contender.release(pending, is_broken_off=is_broken_off)
        elif pending is None and self in self._holds and not self._loss.lease.is_inherited:
            self._contender.check()

    def _abandon(self) -> None:
        self._holds.pop(self, None)
        if not self._holds or self._is_last():
            self._contender.abandon()
        else:
            self._contender.request.entry = None

    def _is_last(self) -> bool:
        return [*self._holds.values()].count(self._contender) <= (self in self._holds)


T = TypeVar("T")
Held = TypeVar("Held", bound=BaseHeldLock)

# The locks whose blocks this thread or task, or a task that has started it, has entered.
ENTERED: ContextVar[tuple[weakref.ref[Any], ...]] = ContextVar("entered", default=())


async def acquire(
    client: Client, terms: Terms, kind: type[Held], holder: object, lock: object = None
) -> Held:
    """Waits for a grant to a thread or task, or enters a reentrant lock of it again."""
    holds, must_warn = client.holds.setdefault(holder, {}), False
    if holds or terms.is_reentrant:
        related = sharing_a_name(terms, holds)
        if contender := find_reentry(terms, related):
            return kind(contender, lock, holds)
        # A task that a block has started, as by `gather`, may expect to enter again.
        outer = [it() for it in ENTERED.get()] if terms.is_reentrant else []
        own = {it._contender for it in [*related, *outer] if it and it.remaining}
        must_warn = bool(own) and terms.may_wait_for([it.terms for it in own])
    contender = Contender(client, terms, must_warn)
    try:
        await contender.acquire()
        return kind(contender, lock, holds)
    except BaseException:
        contender.abandon()
        for held in sharing_a_name(terms, holds):
            if held._contender is contender:
                holds.pop(held, None)
        raise


def sharing_a_name(terms: Terms, holds: dict[Any, Contender]) -> list[Any]:
    is_unrelated = {*terms.names}.isdisjoint
    return [held for held, it in holds.copy().items() if not is_unrelated(it.terms.names)]


def find_reentry(terms: Terms, holds: list[BaseHeldLock]) -> Contender | None:
    for held in reversed(holds):
        contender = held._contender
        if not terms.is_same_lock(contender.terms):
            continue
        if terms.is_reentrant and not contender.session.lease.is_inherited:
            contender.check()
            if terms.max_hold < contender.terms.max_hold:
                raise ValueError(f"give max_hold to the outermost entry into lock {terms}")
            return contender
        if not held.remaining:
            held._holds.pop(held, None)  # A program need not release what it has lost.
    return None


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
        """The lock that this thread or task holds, by a block, a decorator or `acquire`."""
        for reference in reversed(ENTERED.get()):
            held: Held | None = reference()
            if held and held in self._blocks:
                return held
        return self._own(caller())

    def _own(self, holder: object) -> Held:
        """The latest entry of a thread or task, if possible one by this object."""
        holds: list[Held] = sharing_a_name(self._terms, self._client.holds.get(holder, {}))
        if not (same := [it for it in holds if self._terms.is_same_lock(it._contender.terms)]):
            raise RuntimeError(f"this thread or task does not hold lock {self._terms}")
        return max(reversed(same), key=lambda it: it._lock is self)

    async def _acquire(self, kind: type[Held], holder: object, frame: FrameType | None) -> Held:
        """`frame` is that of a `with` statement."""
        if frame and self._blocks and not self._terms.is_reentrant:
            self._check_entry(frame)
        held = await acquire(self._client, self._terms, kind, holder, self)
        try:
            if frame:
                self._begin_block(held, frame)
            else:
                held._contender.request.entry = weakref.ref(held)
            return held
        except BaseException:
            held._abandon()
            raise

    async def _is_locked(self) -> bool:
        client = self._client
        for name in self._terms.names:
            if pairs(await client.cluster.query(client.runtime, "LOCK.INFO", name))[b"holders"]:
                return True
        return False

    def _check_entry(self, frame: FrameType) -> None:
        holders = {holder for held, holder in self._blocks.copy().items() if held.remaining}
        if holders and any(outer in holders for outer, _ in traceback.walk_stack(frame)):
            raise RuntimeError(f"lock {self._terms} is not reentrant, and the caller holds it")

    def _begin_block(self, held: Held, frame: FrameType) -> None:
        outer = [it for it in ENTERED.get() if (lock := it()) and lock in lock._lock._blocks]
        ENTERED.set((*outer, weakref.ref(held)))
        self._blocks[held] = frame

    def _block_of(self, frame: FrameType) -> Held:
        blocks = self._blocks.copy()
        found = (held for held in reversed(blocks) if blocks[held] is frame or len(blocks) == 1)
        # A helper such as ExitStack enters and leaves in different frames.
        return next(found, None) or self.held

    def _end_block(self, held: Held) -> None:
        held._abandon()
        del self._blocks[held]


def finished(function: Callable[..., object], result: T) -> T:
    """Refuses the result of a decorated function if its work would run after the release."""
    if is_deferred(function, result):
        raise TypeError(
            f"the decorated function returns a {type(result).__name__}, which would run after the "
            "lock is released: take the lock inside of the function"
        )
    return result


def is_deferred(function: Callable[..., object], result: object) -> bool:
    """Whether the result of a function is work that has yet to run. Such work is stopped."""
    # The context managers of contextlib keep their generator in `gen`.
    work = getattr(result, "gen", None) if type(result).__module__ == "contextlib" else result
    if isinstance(work, CoroutineType | GeneratorType):
        work.close()
    elif inspect.isawaitable(work) and is_wrapped_coroutine(function):
        if asyncio.isfuture(work):
            work.cancel()
    else:
        return inspect.isasyncgen(work)
    return True


def is_wrapped_coroutine(function: Callable[..., object]) -> bool:
    is_async = inspect.iscoroutinefunction
    return not is_async(function) and is_async(inspect.unwrap(function))
