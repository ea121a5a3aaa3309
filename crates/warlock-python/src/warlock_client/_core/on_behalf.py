"""Async methods that know which task has called them.

`asyncio.wait_for`, `shield` and `gather` run a coroutine in a task of its own. A lock that is
acquired or released in that way is still that of the task that has made the call.
"""

import functools
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import Any, Generic, TypeVar

from .native import caller

T = TypeVar("T")

CALLER: ContextVar[object] = ContextVar("caller", default=None)


def calling_task() -> object:
    return CALLER.get() or caller()


class OnBehalf(Generic[T]):
    """Decorates a method that uses `calling_task`."""

    def __init__(self, method: Callable[[Any], Coroutine[Any, Any, T]]) -> None:
        self._method = method

    def __get__(self, instance: object, _: type) -> Callable[..., Coroutine[Any, Any, T]]:
        if instance is None:
            return self._method

        @functools.wraps(self._method)
        async def run(task: object) -> T:
            CALLER.set(task)
            try:
                return await self._method(instance)
            finally:
                CALLER.set(None)

        return lambda: run(caller())
