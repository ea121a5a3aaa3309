"""The ways to wait, which are all that differs between threads and asyncio.

The protocol waits only through a `Runtime`. The methods of `Blocking` block their thread and never
suspend, so `run` completes a coroutine in the caller's thread, without an event loop.
"""

import _queue
import asyncio
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from typing import Any, TypeVar, cast

from . import greenlets, native
from .native import now

T = TypeVar("T")

# Timers stand still while the machine is suspended, so a wait reads the clock this often.
CHECK_INTERVAL = 0.25
# Enough for a wait of which there may be thousands, and whose end another thread announces.
LONG_INTERVAL = 2.0
# Tasks of one event loop that have a connection to themselves at a time.
TURNS_MAX = 32


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Completes a coroutine that waits only through a `Blocking`."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    except BaseException:
        coroutine.close()  # Ctrl-C may have come before its start.
        raise
    raise AssertionError("a blocking call has suspended")


def resolve(future: "asyncio.Future[None]") -> None:
    if not future.done():
        future.set_result(None)


class Signal:
    """Tells waiting threads and tasks to check their condition again."""

    def __init__(self) -> None:
        self.waiters: set[Callable[[], object]] = set()

    def notify(self) -> None:
        if self.waiters:
            for wake in self.waiters.copy():
                wake()


class Runtime(ABC):
    @abstractmethod
    def turn(self) -> AbstractAsyncContextManager[None]:
        """Limits how many callers have a connection to themselves."""

    @abstractmethod
    def scheduler(self) -> object:
        """What runs the caller. Callers with the same scheduler can share a connection."""

    @abstractmethod
    async def ready(self, descriptor: int, seconds: float, *, write: bool = False) -> bool:
        """As `native.poll`."""

    @abstractmethod
    async def wait(self, signal: Signal, is_met: Callable[[], object], seconds: float) -> None:
        """Waits for one notification, unless the condition is met already."""

    async def until(
        self,
        signal: Signal,
        is_met: Callable[[], object],
        deadline: float,
        interval: float = CHECK_INTERVAL,
    ) -> bool:
        """Waits for a condition. False if the deadline has passed first."""
        while not is_met():
            if (left := deadline - now()) <= 0:
                return False
            await self.wait(signal, is_met, min(left, interval))
        return True

    async def sleep(self, seconds: float) -> None:
        await self.until(Signal(), lambda: False, now() + seconds)


class Blocking(Runtime):
    def turn(self) -> AbstractAsyncContextManager[None]:
        return nullcontext()  # The number of threads is the limit.

    def scheduler(self) -> object:
        return self

    async def ready(self, descriptor: int, seconds: float, *, write: bool = False) -> bool:
        return native.poll(descriptor, seconds, write=write)

    async def wait(self, signal: Signal, is_met: Callable[[], object], seconds: float) -> None:
        # Unlike an event, this queue stays sound if Ctrl-C interrupts it.
        wakes: _queue.SimpleQueue[None] = _queue.SimpleQueue()
        signal.waiters.add(wake := lambda: wakes.put(None))
        try:
            if not is_met():
                with suppress(_queue.Empty):
                    wakes.get(timeout=seconds)
        finally:
            signal.waiters.discard(wake)


class Yielding(Blocking):
    """For the application's threads, which a patch may turn into greenlets at any time."""

    def scheduler(self) -> object:
        return greenlets.hub() if native.patcher() else self

    async def ready(self, descriptor: int, seconds: float, *, write: bool = False) -> bool:
        wait = greenlets.ready if native.patcher() else native.poll
        return wait(descriptor, seconds, write=write)

    async def wait(self, signal: Signal, is_met: Callable[[], object], seconds: float) -> None:
        if not native.patcher():
            return await super().wait(signal, is_met, seconds)
        with greenlets.bell() as (wake, wait):
            signal.waiters.add(wake)
            try:
                if not is_met():
                    wait(seconds)
            finally:
                signal.waiters.discard(wake)


class Asyncio(Runtime):
    def __init__(self) -> None:
        self._thread = threading.local()

    def turn(self) -> AbstractAsyncContextManager[None]:
        own, loop = self._thread, asyncio.get_running_loop()
        if getattr(own, "loop", None) is not loop:
            own.loop, own.turns = loop, asyncio.Semaphore(TURNS_MAX)
        return cast(asyncio.Semaphore, own.turns)

    scheduler = staticmethod(asyncio.get_running_loop)

    async def ready(self, descriptor: int, seconds: float, *, write: bool = False) -> bool:
        loop = asyncio.get_running_loop()
        woken = loop.create_future()
        timer = loop.call_later(seconds, resolve, woken)
        try:
            (loop.add_writer if write else loop.add_reader)(descriptor, resolve, woken)
            await woken
        finally:
            timer.cancel()
            (loop.remove_writer if write else loop.remove_reader)(descriptor)
        return native.poll(descriptor, 0, write=write)

    async def wait(self, signal: Signal, is_met: Callable[[], object], seconds: float) -> None:
        loop = asyncio.get_running_loop()
        woken = loop.create_future()

        def wake() -> None:
            with suppress(RuntimeError):  # The loop may have been closed.
                loop.call_soon_threadsafe(resolve, woken)

        # Before Python 3.12, `asyncio.wait_for` can swallow a cancellation.
        timer = loop.call_later(seconds, resolve, woken)
        try:
            signal.waiters.add(wake)
            if not is_met():
                await woken
        finally:
            signal.waiters.discard(wake)
            timer.cancel()


BLOCKING = Blocking()
