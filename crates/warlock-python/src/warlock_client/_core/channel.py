"""A connection that many callers share. Replies come in the order of the requests.

No thread stands between a caller and the socket. Of the threads or greenlets that wait, one reads
for all, and passes that job on when it has its own reply. An event loop reads for its tasks.
Callers that get their replies together send their next requests in few writes.
"""

import asyncio
import contextvars
import math
from _queue import Empty, SimpleQueue
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from ..errors import Rejected
from . import greenlets
from .connection import Connection, silence
from .native import new_lock, now, poll, poller
from .runtime import CHECK_INTERVAL, Runtime, Signal, resolve

# A socket that takes no more then holds a whole request, whose reply prompts the next write.
REQUEST_BYTES_MAX = 8 * 1024
# Further requests wait here. Otherwise a slow node would get them all again with each attempt.
UNANSWERED_MAX = 128
# In place of a reply.
PENDING, WITHDRAWN = object(), object()


class Interrupted(ConnectionError):
    """An attempt has failed for a reason that is no fault of its node."""


class Exchange:
    """One request and its reply. After the deadline, the request is not sent any more."""

    __slots__ = ("deadline", "reply", "request", "sent_at", "wake")

    def __init__(self, request: bytes, time: float, deadline: float) -> None:
        self.request, self.sent_at, self.deadline = request, time, deadline
        self.reply: Any = PENDING
        self.wake: Callable[[], object] | None = None


class Channel(ABC):
    """Its creator opens a connection for it, and then calls `start` or `fail`."""

    connection: Connection

    def __init__(self) -> None:
        self.is_started = False
        self.failure: Exception | None = None
        self.opened = Signal()
        self._unsent: deque[Exchange] = deque()
        self._unanswered: deque[Exchange] = deque()
        # Nobody waits for these locks: who finds one taken leaves the work to its holder.
        self._sending, self._receiving = new_lock(), new_lock()
        self._is_retired = False

    def start(self, connection: Connection) -> None:
        self.connection, self.is_started = connection, True
        self.opened.notify()

    def is_opening(self) -> bool:
        return not (self.is_started or self.failure)

    def check(self) -> None:
        """Finds out whether the node has closed an idle connection."""
        if not self._unanswered and poll(self.connection.descriptor, 0):
            self.receive()

    @abstractmethod
    async def exchange(self, scheduler: Any, timeout: float, exchange: Exchange) -> Any:
        """The reply to one command. `timeout` seconds of silence fail the channel."""

    def receive(self) -> None:
        """Hands out the replies that have arrived."""
        if self.failure or not self._receiving.acquire(False):
            return
        try:
            for reply in self.connection.receive():
                if not self._unanswered:
                    raise ConnectionError("it sent a reply to no request")
                exchange = self._unanswered.popleft()
                exchange.reply = reply
                if exchange.wake:
                    self._deliver(exchange)
        except BaseException as error:  # noqa: BLE001
            return self._break(error)
        self._receiving.release()
        if self._unsent or self.connection.output:
            self._flush()
        if self._is_retired:
            self.retire()

    def retire(self) -> None:
        """Ends the channel once all its requests are answered. Any thread may call this."""
        self._is_retired = True
        if self.is_started and not (self._unsent or self._unanswered):
            self.failure = self.failure or Interrupted("the connection was replaced")
            self.connection.shut_down()

    def fail(self, failure: Exception) -> None:
        # The copy has no traceback, which would keep the socket from being freed.
        self.failure = self.failure or type(failure)(*failure.args)
        if self.is_started:
            self.connection.shut_down()
        self.opened.notify()
        self._wake_all()

    @abstractmethod
    def _deliver(self, exchange: Exchange) -> None:
        """Wakes a caller whose reply has arrived."""

    def _wake_all(self) -> None:
        for exchange in self._unsent.copy() + self._unanswered.copy():
            if wake := exchange.wake:
                wake()

    def _time_left(self, exchange: Exchange, timeout: float) -> float:
        """Seconds for which a caller without a reply may go on waiting. Raises after a failure."""
        is_held_back = len(self._unanswered) >= UNANSWERED_MAX and not self.failure
        if is_held_back and now() > exchange.deadline and self._withdraw(exchange):
            raise Interrupted("it has not answered the earlier commands of this client")
        if self._silence(exchange) >= timeout:
            self.receive()  # This process may have been paused.
            if exchange.reply is PENDING and self._silence(exchange) >= timeout:
                self.fail(silence(timeout))
        if self.failure and exchange.reply is PENDING:
            raise type(self.failure)(*self.failure.args)
        return max(timeout - self._silence(exchange), 0)

    def _silence(self, exchange: Exchange) -> float:
        return now() - max(exchange.sent_at, self.connection.heard_at)

    def _withdraw(self, exchange: Exchange) -> bool:
        """Keeps a request from being sent after its caller has stopped waiting."""
        with suppress(ValueError):
            self._unsent.remove(exchange)
            exchange.reply = WITHDRAWN
        return exchange.reply is WITHDRAWN

    def _flush(self) -> None:
        unsent, unanswered = self._unsent, self._unanswered
        while not self.failure and self._sending.acquire(False):
            try:
                requests, time = [], now()
                while unsent and len(unanswered) < UNANSWERED_MAX:
                    try:
                        exchange = unsent.popleft()
                    except IndexError:  # A caller has just withdrawn the last request.
                        break
                    exchange.sent_at = time
                    requests.append(exchange.request)
                    unanswered.append(exchange)
                self.connection.send(b"".join(requests))
            except BaseException as error:  # noqa: BLE001
                return self._break(error)
            self._sending.release()
            if not unsent or len(unanswered) >= UNANSWERED_MAX:
                return

    def _break(self, error: BaseException) -> None:
        """After Ctrl-C in a read or a write, replies may no longer match their requests."""
        if isinstance(error, OSError | Rejected):
            return self.fail(error)
        self.fail(Interrupted("another call was interrupted"))
        raise error


class ThreadChannel(Channel):
    """Callers that were woken for their replies are likely to send again.

    So a request waits until more requests are unsent than callers have yet to run. The last of
    those callers sends the rest, and finds a reader, before it returns to the application.
    """

    def __init__(self) -> None:
        super().__init__()
        self._reader: dict[None, Exchange] = {}  # `setdefault` elects one in a single step.
        self._woken: set[Exchange] = set()

    def start(self, connection: Connection) -> None:
        self._poll = self._poller(connection.descriptor)
        super().start(connection)

    async def exchange(self, scheduler: Any, timeout: float, exchange: Exchange) -> Any:
        reader, woken, unsent = self._reader, self._woken, self._unsent
        try:
            unsent.append(exchange)
            if not woken or len(unsent) > len(woken):
                self._flush()
            seconds = CHECK_INTERVAL  # No timeout is shorter.
            while exchange.reply is PENDING:
                if reader.setdefault(None, exchange) is not exchange:
                    if not self._follow(exchange, seconds):
                        self._take_over()
                elif exchange.reply is PENDING and not self.failure:
                    exchange.wake = None
                    if self._poll(seconds * 1000):
                        self.receive()
                    else:
                        self._take_over()
                if exchange.reply is not PENDING:
                    break
                seconds = min(self._time_left(exchange, timeout), CHECK_INTERVAL)
            return exchange.reply
        finally:
            if reader.get(None) is exchange:
                del reader[None]
            exchange.wake = None
            woken.discard(exchange)
            if exchange.reply is PENDING:
                self._withdraw(exchange)
            if not woken and (unsent or self._unanswered):
                self._hand_over()

    def _poller(self, descriptor: int) -> Callable[[float], object]:
        """A function that waits so many milliseconds for input, and tells if there is any."""
        return poller(descriptor)

    def _follow(self, exchange: Exchange, seconds: float) -> bool:
        """Waits while another caller reads. False if the time has passed first."""
        # Unlike an event, this queue stays sound if Ctrl-C interrupts it.
        wakes: SimpleQueue[None] = SimpleQueue()
        exchange.wake = partial(wakes.put, None)
        if exchange.reply is PENDING and self._reader and not self.failure:
            try:
                wakes.get(True, seconds)
            except Empty:
                return False
        return True

    def _deliver(self, exchange: Exchange) -> None:
        self._woken.add(exchange)
        if wake := exchange.wake:
            wake()
        else:  # The caller has just left, and others may have left their work to it.
            self._woken.discard(exchange)
            self._hand_over()

    def _hand_over(self) -> None:
        if self._unsent:
            self._flush()
        if not self._reader:
            # The reader with the latest request keeps its job longest.
            for other in reversed(self._unsent.copy() + self._unanswered.copy()):
                if wake := other.wake:
                    wake()
                    return

    def _take_over(self) -> None:
        """Does the work of callers that stand still, such as one that runs a signal handler."""
        self._woken.clear()
        self._flush()
        self.receive()


class GreenletChannel(ThreadChannel):
    """For the greenlets of one thread."""

    def _poller(self, descriptor: int) -> Callable[[float], object]:
        return lambda milliseconds: greenlets.ready(descriptor, milliseconds / 1000)

    def _follow(self, exchange: Exchange, seconds: float) -> bool:
        with greenlets.bell() as (exchange.wake, wait):
            is_needless = exchange.reply is not PENDING or not self._reader or self.failure
            return bool(is_needless or wait(seconds))


class TaskChannel(Channel):
    """For the tasks of one event loop. The channel keeps no reference to the loop, its owner."""

    def __init__(self) -> None:
        super().__init__()
        self._alarm_at = math.inf  # One timer serves all callers.

    def start(self, connection: Connection) -> None:
        loop = asyncio.get_running_loop()
        # The callback must not keep the context variables of the first caller alive.
        contextvars.Context().run(loop.add_reader, connection.descriptor, self._on_input)
        super().start(connection)

    async def exchange(self, scheduler: Any, timeout: float, exchange: Exchange) -> Any:
        loop: asyncio.AbstractEventLoop = scheduler
        unsent, seconds = self._unsent, timeout
        try:
            unsent.append(exchange)
            if not self._unanswered and len(unsent) == 1:
                self._flush()
            elif len(unsent) == 1:
                loop.call_soon(self._flush)
            while True:
                if not self.failure:
                    if (alarm_at := now() + seconds) < self._alarm_at:
                        self._alarm_at = alarm_at
                        loop.call_later(seconds, self._on_alarm, context=contextvars.Context())
                    future = loop.create_future()
                    exchange.wake = partial(resolve, future)
                    await future
                if exchange.reply is PENDING:
                    seconds = self._time_left(exchange, timeout)
                if exchange.reply is not PENDING:
                    return exchange.reply
        finally:
            exchange.wake = None
            if exchange.reply is PENDING:
                self._withdraw(exchange)

    def _deliver(self, exchange: Exchange) -> None:
        assert exchange.wake
        exchange.wake()

    def _on_input(self) -> None:
        self.receive()
        if self.failure:
            asyncio.get_running_loop().remove_reader(self.connection.descriptor)

    def _on_alarm(self) -> None:
        self._alarm_at = math.inf
        self._wake_all()


def new_channel(scheduler: object) -> Channel:
    if isinstance(scheduler, asyncio.AbstractEventLoop):
        return TaskChannel()
    return ThreadChannel() if isinstance(scheduler, Runtime) else GreenletChannel()
