"""The interface for threads. `asyncio.py` mirrors it, and the protocol is in `_core`."""

from __future__ import annotations

import contextlib
import functools
import inspect
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Literal, ParamSpec, TypeVar, cast

from redis.commands.core import (
    DataAccessCommands,
    FunctionCommands,
    PubSubCommands,
    Script,
    ScriptCommands,
)

from ._core import session
from ._core.arguments import Text
from ._core.client import BaseWarlock, Client
from ._core.codec import Call
from ._core.contender import Done
from ._core.election import BaseElection, BaseObserver, Leader
from ._core.guard import BaseGuarded, BasePipeline
from ._core.lease import Loss
from ._core.lock import BaseHeldLock, BaseLock, acquire, finished
from ._core.native import caller
from ._core.once import check_finished, job_terms
from ._core.runtime import Runtime, Yielding, run
from ._core.section import BaseSection
from ._core.terms import Terms
from ._core.watch import BaseWatcher, Change, Reset

if TYPE_CHECKING:
    from typing_extensions import Self

P = ParamSpec("P")
T = TypeVar("T")


class Warlock(BaseWarlock):
    """A client of one cluster. Threads share it, and a forked child gets a session of its own."""

    _runtime = Yielding

    def __enter__(self) -> Self:
        run(self._client.session())
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def lock(
        self,
        name: Text,
        *also: Text,
        wait: float | None = None,
        shared: bool = False,
        permits: int | None = None,
        reentrant: bool = False,
        max_hold: float | None = None,
    ) -> Lock:
        """A lock, to use in `with`, as a decorator, or by `acquire`. Nothing is sent yet.

        Args:
            also: More names. All are granted together, under one token.
            wait: Seconds in the queue before `LockTimeout`. None is no limit.
            shared: Takes a read lock, which any number of shared holders have together.
            permits: Takes one of so many permits of a semaphore.
            reentrant: A thread or task that holds this lock gets it again at once.
            max_hold: Seconds after the grant at which `lost` is set. The lock is then released.
        """
        return Lock(self._client, Terms(name, also, wait, max_hold, permits, shared, reentrant))

    @contextlib.contextmanager
    def section(
        self,
        name: Text,
        *also: Text,
        wait: float | None = None,
        permits: int | None = None,
        max_hold: float | None = None,
        reads: Iterable[Text] = (),
    ) -> Iterator[Section]:
        """A block that holds a lock, and commits its writes together with the release.

        If the block raises or a write fails, nothing is written. `reads` names up to 16 keys whose
        values come with the grant, for their first `get`. The other arguments are those of `lock`.
        """
        terms = Terms(name, also, wait, max_hold, permits, reads=reads)
        held = run(acquire(self._client, terms, HeldLock, caller()))
        try:
            section = Section(held)
            yield section
            run(section._finish())
        except BaseException as error:
            run(held._release(error))
            raise
        finally:
            held._abandon()

    def once(
        self,
        name: Text,
        period: float,
        work: Callable[[Section], object],
        *,
        wait: float | None = None,
        max_hold: float | None = None,
        reads: Iterable[Text] = (),
    ) -> bool:
        """Calls `work` with a section, unless a run that succeeded began within `period` seconds.

        Returns whether this caller did the work. It waits for a run that is under way, and skips
        if that succeeds. If `work` raises, nothing is written, and another caller runs the job.
        Choose a period that is shorter than the schedule's. The options are those of `section`.
        """
        terms = job_terms(name, period, work, wait, max_hold, reads)
        try:
            held = run(acquire(self._client, terms, HeldLock, caller()))
        except Done:
            return False
        try:
            section = Section(held)
            check_finished(work, work(section))
            run(section._finish())
        except BaseException as error:
            run(held._release(error))
            raise
        finally:
            held._abandon()
        return True

    def election(self, name: Text) -> Election:
        """The election of this name. Nothing is sent yet."""
        return Election(self._client, name)

    def session(self) -> Session:
        """The session that holds this client's locks. After its loss, this opens a new one."""
        return Session(self._client, run(self._client.session(keep=True)))

    def watch(self, prefix: Text, *, after: Text | None = None, values: bool = False) -> Watcher:
        """The changes of the keys under a prefix, from now on or `after` a saved position.

        With `values`, each change of a string has its value.
        """
        watcher = Watcher(self._client, prefix, after, values)
        run(watcher._start())
        return watcher

    def close(self) -> None:
        """Ends the session, which releases its locks and deletes its keys."""
        run(self._client.close(self._client.runtime))


class HeldLock(BaseHeldLock):
    """A lock that was granted. It is renewed in the background."""

    @functools.cached_property
    def lost(self) -> LossEvent:
        """Set when the lock must not be relied on any more, and before it can expire."""
        return LossEvent(self._contender.client.runtime, self._loss)

    @functools.cached_property
    def guarded(self) -> Guarded:
        """redis-py's commands. Each is executed once, and only while this lock is held."""
        return Guarded(self._contender)

    def release(self) -> None:
        """Releases the lock, and raises `LockLost` if it was lost. A second call does nothing."""
        try:
            run(self._release())
        finally:
            self._abandon()


class Lock(BaseLock[HeldLock]):
    """A lock that can be requested any number of times. Each request waits for its own turn."""

    def __enter__(self) -> HeldLock:
        return run(self._acquire(HeldLock, caller(), sys._getframe(1)))

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        held = None
        try:
            # Inside of `try`, because Ctrl-C may interrupt the search.
            held = self._block_of(sys._getframe(1))
            run(held._release(error))
        finally:
            self._end_block(held or self._block_of(sys._getframe(1)))

    if not TYPE_CHECKING:

        def __aenter__(self, *_: object) -> None:
            raise TypeError("`async with` needs a lock of warlock_client.asyncio")

        __aexit__ = __aenter__

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        """Decorates a function, so that each call holds the lock."""
        if inspect.iscoroutinefunction(function):
            raise TypeError("decorate an async function with a lock of warlock_client.asyncio")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("a generator runs after its call has returned: lock inside of it")

        @functools.wraps(function)
        def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            with self:
                return finished(function, function(*args, **kwargs))

        return locked

    def acquire(self) -> HeldLock:
        """Waits for the lock. It is held until the result is released, or the client is closed."""
        return run(self._acquire(HeldLock, caller(), None))

    def release(self) -> None:
        """Releases what the calling thread or task holds, or else raises `RuntimeError`."""
        self._own(caller()).release()

    def locked(self) -> bool:
        """Asks the cluster whether anybody holds one of the names."""
        return run(self._is_locked())


class LossEvent(threading.Event):
    """An event that only a loss sets. It reads the clock, so it is right at once after a pause."""

    def __init__(self, runtime: Runtime, loss: Loss) -> None:
        super().__init__()
        self._runtime, self._loss = runtime, loss

    def is_set(self) -> bool:
        return self._loss.reason() is not None

    __bool__ = is_set

    def wait(self, timeout: float | None = None) -> bool:
        return run(self._loss.wait(self._runtime, timeout))

    def set(self) -> None:
        raise TypeError("only the client changes this event")

    clear = set


class Commands(DataAccessCommands, ScriptCommands, FunctionCommands, PubSubCommands):
    """The commands that can be guarded."""

    # redis-py's type hints need these.
    _is_async_client: Literal[False] = False
    _event_dispatcher: Any = None

    def register_script(self, script: Text | memoryview) -> Script:
        return Script(cast(Any, self), script)


class Guarded(BaseGuarded, Commands):
    """Commands under the token of a lock. After its loss they raise `LockLost`."""

    def execute_command(self, *args: Any, **options: Any) -> Any:
        call = Call(self._codec, args, options)
        return run(self._execute(call, self._is_read(call)))

    def pipeline(self, transaction: bool = True) -> Pipeline:
        """Collects commands. They run as one transaction, also if that is not asked for."""
        return Pipeline(self._contender)


class Pipeline(BasePipeline, Commands):
    """Guarded commands that are executed together."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._calls.clear()

    def reset(self) -> None:
        """Drops the collected commands."""
        self._calls.clear()

    def script_load(self, script: Any) -> Any:
        return self._note_script(script)

    def execute(self, raise_on_error: bool = True, *, release: bool = False) -> list[Any]:
        """Executes the collected commands, and returns their results.

        With `release`, the same step releases the lock. If a command then fails, nothing is
        written, and its error is raised also without `raise_on_error`.
        """
        return run(self._execute_all(raise_on_error, release))


class Section(BaseSection[HeldLock], Commands):
    """redis-py's commands under a lock. Reads are executed at once, and writes are collected."""

    @property
    def lost(self) -> LossEvent:
        """Set when the lock must not be relied on any more. Nothing is written then."""
        return self._held.lost

    def execute_command(self, *args: Any, **options: Any) -> Any:
        call = Call(self._codec, args, options)
        return run(self._read(call)) if self._is_read(call) else self._write(call)

    def script_load(self, script: Any) -> Any:
        return self._note_script(script)


class Session:
    """Keeps keys for as long as this process runs and reaches the cluster, or until `lost`."""

    def __init__(self, client: Client, core: session.Session) -> None:
        self._client, self._core = client, core
        self.id = core.id
        self.lost = LossEvent(client.runtime, Loss(core.lease, core.changed, core.lease.loss))

    def set(self, key: Text, value: Text | float, *, nx: bool = False) -> bool:
        """Writes a key that ends with the session. With `nx`, returns False if the key exists."""
        encode = self._client.codec.encode
        return run(self._core.set(self._client.runtime, encode(key), encode(value), nx))


class Election(BaseElection):
    """Elects one leader among candidates, in the order of their arrival."""

    def campaign(
        self, candidate: str, *, wait: float | None = None, max_hold: float | None = None
    ) -> Lock:
        """The lock whose holder leads. `candidate` is what observers see, such as an address."""
        return Lock(self._client, self._terms(candidate, wait, max_hold))

    def leader(self) -> Leader | None:
        """The present leader."""
        return run(self._leader())

    def observe(self) -> Iterator[Leader | None]:
        """The present leader, and then each change. A very short term may be skipped."""
        return Observer(self)


class Observer(BaseObserver, Iterator[Leader | None]):
    """Unlike a generator, it can be read again after an error."""

    def __next__(self) -> Leader | None:
        if run(self._advance()):
            return self._leader
        raise StopIteration


class Watcher(BaseWatcher):
    """Yields each change once and in order, to one reader, until the client is closed."""

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change | Reset:
        if event := run(self._next(None)):
            return event
        raise StopIteration

    def next(self, timeout: float | None = None) -> Change | Reset | None:
        """The next event, or None after `timeout` seconds. No event is lost by an error."""
        return run(self._next(timeout))

    def state(self) -> dict[Any, Any]:
        """All keys under the prefix, with the values of strings. The next event follows it."""
        return run(self._state())
