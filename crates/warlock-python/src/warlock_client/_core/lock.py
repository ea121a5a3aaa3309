"""What the blocking and the asyncio locks share."""

from collections.abc import Hashable
from typing import Generic, TypeVar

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


class BaseLock(Generic[Held]):
    """Remembers which thread or task is in a `with` block, so that many can use one object."""

    def __init__(self, client: Client, terms: Terms) -> None:
        client.check_open()
        self._client, self._terms = client, terms
        self._blocks: dict[Hashable, Held] = {}

    def __repr__(self) -> str:
        return f"<Lock {self._terms}>"

    @property
    def held(self) -> Held:
        """The lock that this thread or task holds, in a `with` block or a decorated function."""
        if held := self._blocks.get(self._client.runtime.caller()):
            return held
        raise RuntimeError(f"this thread or task is in no block of lock {self._terms}")

    def _check_entry(self) -> None:
        held = self._blocks.get(self._client.runtime.caller())
        if held and not held._contender.is_released and not held._loss.lease.is_inherited:
            raise RuntimeError(f"lock {self._terms} is not reentrant, and the caller holds it")

    def _begin_block(self, held: Held) -> Held:
        self._blocks[self._client.runtime.caller()] = held
        return held

    async def _release_block(self, pending: BaseException | None) -> None:
        # Frameworks leave some blocks in another thread or task than the one that has entered.
        if self._client.runtime.caller() not in self._blocks and len(self._blocks) == 1:
            self._begin_block(self._blocks.popitem()[1])
        await self.held._contender.release(pending)

    def _end_block(self) -> None:
        if held := self._blocks.pop(self._client.runtime.caller(), None):
            held._contender.abandon()
