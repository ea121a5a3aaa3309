"""A connection that many callers share. Replies come in the order of the requests.

No thread stands between a caller and the socket. Of the threads or greenlets that wait, one reads
for all, and passes that job on when it has its own reply. An event loop reads for its tasks.
Requests that are made during another caller's write leave together in the next one.
"""

import asyncio
import contextvars
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ..errors import Rejected
from .connection import Connection, silence
from .native import new_lock, now, poll
from .runtime import CHECK_INTERVAL, Asyncio, Runtime, Signal, resolve

# A socket that takes no more then holds a whole request, whose reply prompts the next write.
REQUEST_BYTES_MAX = 8 * 1024
# Further requests wait here. Otherwise a slow node would get them all again with each attempt.
UNANSWERED_MAX = 128


class Interrupted(ConnectionError):
    """An attempt has failed for a reason that is no fault of its node."""


class Exchange:
    """One request and its reply. After the deadline, the request is not sent any more."""

    __slots__ = ("deadline", "is_done", "is_withdrawn", "reply", "request", "sent_at", "wake")

    def __init__(self, request: bytes, deadline: float) -> None:
        self.request, self.deadline, self.sent_at = request, deadline, now()
        self.is_done = self.is_withdrawn = False
        self.reply: Any = None
        self.wake: Callable[[], object] | None = None


class Channel(ABC):
    """Its creator opens a connection for it, and then calls `start` or `fail`."""

    def __init__(self) -> None:
        self.connection: Connection | None = None
        self.failure: Exception | None = None
        self.opened = Signal()
        self._unsent: deque[Exchange] = deque()
        self._unanswered: deque[Exchange] = deque()
        # Nobody waits for these locks: who finds one taken leaves the work to its holder.
        self._sending, self._receiving = new_lock(), new_lock()
        self._is_retired = False

    def start(self, connection: Connection) -> None:
        self.connection = connection
        self.opened.notify()

    def is_opening(self) -> bool:
        return not (self.connection or self.failure)

    def check(self) -> None:
        """Finds out whether the node has closed an idle connection."""
        if self.connection and not self._unanswered and poll(self.connection.descriptor, 0):
            self.receive()

    async def exchange(self, runtime: Runtime, timeout: float, exchange: Exchange) -> Any:
        """The reply to one command. `timeout` seconds of silence fail the channel."""
        assert self.connection
        try:
            self._submit(exchange)
            while not exchange.is_done:
                if self.failure:
                    raise type(self.failure)(*self.failure.args)
                is_held_back = len(self._unanswered) >= UNANSWERED_MAX
                if is_held_back and now() > exchange.deadline and self._withdraw(exchange):
                    raise Interrupted("it has not answered the earlier commands of this client")
                if (left := self._silent_since(exchange) + timeout - now()) > 0:
                    await self._wait(runtime, exchange, left)
                    continue
                self.receive()  # This process may have been paused.
                if not exchange.is_done and self._silent_since(exchange) + timeout <= now():
                    self.fail(silence(timeout))
            return exchange.reply
        finally:
            self._leave(exchange)

    def receive(self) -> None:
        """Hands out the replies that have arrived."""
        if not self.connection or self.failure or not self._receiving.acquire(False):
            return
        try:
            for reply in self.connection.receive():
                if not self._unanswered:
                    raise ConnectionError("it sent a reply to no request")
                exchange = self._unanswered.popleft()
                exchange.reply, exchange.is_done = reply, True
                if wake := exchange.wake:
                    wake()
        except BaseException as error:  # noqa: BLE001
            return self._break(error)
        self._receiving.release()
        if self.connection.output or self._unsent:
            self._flush()
        if self._is_retired:
            self.retire()

    def retire(self) -> None:
        """Ends the channel once all its requests are answered. Any thread may call this."""
        self._is_retired = True
        if self.connection and not (self._unsent or self._unanswered):
            self.failure = self.failure or Interrupted("the connection was replaced")
            self.connection.shut_down()

    def fail(self, failure: Exception) -> None:
        # The copy has no traceback, which would keep the socket from being freed.
        self.failure = self.failure or type(failure)(*failure.args)
        if self.connection:
            self.connection.shut_down()
        self.opened.notify()
        for exchange in self._unsent.copy() + self._unanswered.copy():
            if wake := exchange.wake:
                wake()

    def _submit(self, exchange: Exchange) -> None:
        self._unsent.append(exchange)
        self._flush()

    @abstractmethod
    async def _wait(self, runtime: Runtime, exchange: Exchange, seconds: float) -> None:
        """Waits for the reply or a failure. May return early."""

    def _leave(self, exchange: Exchange) -> None:
        """Keeps a request from being sent after its caller has stopped waiting."""
        exchange.wake = None
        if not exchange.is_done:
            self._withdraw(exchange)

    def _withdraw(self, exchange: Exchange) -> bool:
        with suppress(ValueError):
            self._unsent.remove(exchange)
            exchange.is_withdrawn = True
        return exchange.is_withdrawn

    def _silent_since(self, exchange: Exchange) -> float:
        assert self.connection
        return max(exchange.sent_at, self.connection.heard_at)

    def _flush(self) -> None:
        assert self.connection
        while not self.failure and self._sending.acquire(False):
            try:
                requests, time = [], now()
                while self._unsent and len(self._unanswered) < UNANSWERED_MAX:
                    try:
                        exchange = self._unsent.popleft()
                    except IndexError:  # A caller has just withdrawn the last request.
                        break
                    exchange.sent_at = time
                    requests.append(exchange.request)
                    self._unanswered.append(exchange)
                if requests or self.connection.output:
                    self.connection.send(b"".join(requests))
            except BaseException as error:  # noqa: BLE001
                return self._break(error)
            self._sending.release()
            if not self._unsent or len(self._unanswered) >= UNANSWERED_MAX:
                return

    def _break(self, error: BaseException) -> None:
        """After Ctrl-C in a read or a write, replies may no longer match their requests."""
        if isinstance(error, OSError | Rejected):
            return self.fail(error)
        self.fail(Interrupted("another call was interrupted"))
        raise error


class ThreadChannel(Channel):
    """For threads, or for the greenlets of one thread."""

    def __init__(self) -> None:
        super().__init__()
        self._reader: dict[None, Exchange] = {}  # `setdefault` elects one in a single step.

    async def _wait(self, runtime: Runtime, exchange: Exchange, seconds: float) -> None:
        assert self.connection
        seconds = min(seconds, CHECK_INTERVAL)

        def has_work() -> object:
            return exchange.is_done or self.failure or not self._reader

        if self._reader.setdefault(None, exchange) is exchange:
            if not exchange.is_done and await runtime.ready(self.connection.descriptor, seconds):
                self.receive()
            return
        signal = Signal()
        exchange.wake = signal.notify
        await runtime.wait(signal, has_work, seconds)
        if not has_work():
            self.receive()  # A signal handler may be the caller, and have interrupted the reader.

    def _leave(self, exchange: Exchange) -> None:
        if self._reader.get(None) is exchange:
            del self._reader[None]
        super()._leave(exchange)
        if not self._reader and (self._unanswered or self._unsent):
            for other in self._unanswered.copy() + self._unsent.copy():
                if wake := other.wake:
                    wake()
                    return


class TaskChannel(Channel):
    """For the tasks of one event loop. It keeps no reference to the loop, which owns it."""

    def start(self, connection: Connection) -> None:
        loop = asyncio.get_running_loop()
        # The callback must not keep the context variables of the first caller alive.
        contextvars.Context().run(loop.add_reader, connection.descriptor, self._on_input)
        super().start(connection)

    def _on_input(self) -> None:
        self.receive()
        if self.failure and self.connection:
            asyncio.get_running_loop().remove_reader(self.connection.descriptor)

    def _submit(self, exchange: Exchange) -> None:
        if not (self._unsent or self._unanswered):
            return super()._submit(exchange)
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._flush)
        self._unsent.append(exchange)

    async def _wait(self, runtime: Runtime, exchange: Exchange, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        exchange.wake = wake = lambda: resolve(future)
        timer = loop.call_later(seconds, wake)
        try:
            await future
        finally:
            timer.cancel()


def new_channel(runtime: Runtime) -> Channel:
    return TaskChannel() if isinstance(runtime, Asyncio) else ThreadChannel()
