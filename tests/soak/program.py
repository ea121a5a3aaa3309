"""What the soak asks of each program that uses the cluster."""

import threading
import traceback
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from .users import User

# What the threads have raised. The first entry ends the run.
FAILURES: list[str] = []


def describe(error: BaseException) -> str:
    is_finding = isinstance(error, AssertionError) and str(error)
    return str(error) if is_finding else "".join(traceback.format_exception(error))


def in_background(work: Callable[[], None]) -> threading.Thread:
    def guarded() -> None:
        try:
            work()
        except Exception as error:  # noqa: BLE001 The main thread reports it.
            FAILURES.append(describe(error))

    thread = threading.Thread(target=guarded, daemon=True)
    thread.start()
    return thread


class Program(ABC):
    """A violation is an AssertionError, or a process that ends by itself."""

    user: User
    # What `progress` counts.
    unit: str
    # Whether it can check the data of an earlier start.
    can_resume = True

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def progress(self) -> int:
        """Checks what the program has seen so far, and returns how much work it has done."""

    @abstractmethod
    def reload(self) -> None:
        """Makes the program use its new password or certificates."""

    def upgrade(self) -> None:
        """Replaces Warlock's package of the last release, when all nodes are upgraded."""

    @contextmanager
    def without_majority(self) -> Iterator[None]:
        """Surrounds a time in which the cluster does not serve. Most programs only wait."""
        yield

    @abstractmethod
    def finish(self) -> None:
        """Ends the work on a healthy cluster, and checks that nothing is lost."""
