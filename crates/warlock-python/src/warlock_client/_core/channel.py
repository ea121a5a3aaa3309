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
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from ..errors import Rejected
from . import greenlets
from .connection import Connection, Interrupted, silence
from .native import new_lock, now, poll, poller
from .retry import Retry
from .runtime import CHECK_INTERVAL, Runtime, Signal, resolve

# A socket that takes no more then holds a whole request, whose reply prompts the next write.
REQUEST_BYTES_MAX = 8 * 1024
# Further requests wait here. Otherwise a slow node would get them all again with each attempt.
UNANSWERED_MAX = 128
# If a woken caller takes longer to run, as beside a thread that computes, all others are woken.
PASS_SECONDS_MAX = 0.002
# The placeholder for a reply that has not arrived.
PENDING = object()


class Exchange:
    """A request and its reply."""

    __slots__ = ("reply", "request", "wake")

    def __init__(self, request: bytes) -> None:
        self.request = request
        self.reply: Any = PENDING
        self.wake: Callable[[], object] | None = None


def wake_all(exchanges: Iterable[Exchange]) -> None:
    for exchange in exchanges:
        if wake := exchange.wake:
            wake()


class Channel(ABC):
    """A shared connection. Its creator connects, and then calls `start` or `fail`."""

    connection: Connection

    def __init__(self, attempt_timeout: float) -> None:
        self._attempt_timeout = attempt_timeout
        self.is_started = False
        self.failure: Exception | None = None
        self.opened = Signal()
        self._unsent: deque[Exchange] = deque()
        self._unanswered: deque[Exchange] = deque()
        # Nobody waits for these locks: a caller that finds one taken leaves the work to its holder.
        self._sending, self._receiving = new_lock(), new_lock()
        self._busy_since = 0.0  # When a request was last sent to a node that owed no reply.
        self.is_retired = False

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
    async def exchange(self, scheduler: Any, request: bytes, retry: Retry, start: float) -> Any:
        """The reply to one attempt. Silence for the attempt's timeout fails the channel."""

    def receive(self) -> None:
        """Hands out the replies that have arrived."""
        if self.failure or not self._receiving.acquire(False):
            return
        try:
            waiting = []
            for reply in self.connection.receive():
                if not self._unanswered:
                    raise ConnectionError("it sent a reply to no request")
                exchange = self._unanswered.popleft()
                exchange.reply = reply
                if exchange.wake:
                    waiting.append(exchange)
            if waiting:
                self._deliver(waiting)
        except BaseException as error:  # noqa: BLE001
            return self._break(error)
        self._receiving.release()
        if self._unsent or self.connection.output:
            self._flush()
        if self.is_retired:
            self.retire()

    def retire(self) -> None:
        """Ends the channel once all its requests are answered. Any thread may call this."""
        self.is_retired = True
        if self.is_started and not (self._unsent or self._unanswered):
            self.failure = self.failure or Interrupted("the connection was replaced")
            self.connection.shut_down()

    def fail(self, failure: Exception) -> None:
        # The copy has no traceback, which would keep the socket from being freed.
        self.failure = self.failure or type(failure)(*failure.args)
        if self.is_started:
            self.connection.shut_down()
        self.opened.notify()
        wake_all(self._waiting())

    def _deliver(self, exchanges: list[Exchange]) -> None:
        """Wakes callers whose replies have arrived."""
        wake_all(exchanges)

    def _waiting(self) -> deque[Exchange]:
        """The exchanges without a reply, the latest last."""
        unsent = self._unsent.copy()  # First, so that a write in between hides none.
        return self._unanswered.copy() + unsent

    def _time_left(self, exchange: Exchange, retry: Retry, start: float) -> float:
        """Seconds for which a caller without a reply may go on waiting. Raises after a failure."""
        is_held_back = len(self._unanswered) >= UNANSWERED_MAX and not self.failure
        if is_held_back and now() > retry.deadline and self._withdraw(exchange, retry):
            raise Interrupted("it has not answered the earlier commands of this client")
        timeout = retry.timeout(self._attempt_timeout, start)
        if self._silence(start) >= timeout:
            self.receive()  # This process may have been paused.
            if exchange.reply is PENDING and self._silence(start) >= timeout:
                self.fail(silence(timeout))
        if self.failure and exchange.reply is PENDING:
            raise type(self.failure)(*self.failure.args)
        return max(timeout - self._silence(start), 0)

    def _silence(self, start: float) -> float:
        return now() - max(start, self.connection.heard_at, self._busy_since)

    def _withdraw(self, exchange: Exchange, retry: Retry) -> bool:
        """Keeps a request from being sent after its caller has stopped waiting."""
        try:
            self._unsent.remove(exchange)
        except ValueError:
            return False
        retry.unknown -= 1
        return True

    def _flush(self) -> None:
        unsent, unanswered = self._unsent, self._unanswered
        while not self.failure and self._sending.acquire(False):
            try:
                requests = []
                if not unanswered:
                    self._busy_since = now()
                while unsent and len(unanswered) < UNANSWERED_MAX:
                    try:
                        exchange = unsent.popleft()
                    except IndexError:  # A caller has just withdrawn the last request.
                        break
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
    """Threads that are woken together would queue for the interpreter, at a high cost.

    So each caller with a reply wakes the next, before it returns to the application. Their next
    requests wait until they outnumber the callers that still sleep. The last caller sends the rest,
    and finds a reader.
    """

    def __init__(self, attempt_timeout: float) -> None:
        super().__init__(attempt_timeout)
        self._reader: dict[None, Exchange] = {}  # `setdefault` elects one in a single step.
        self._answered: deque[Exchange] = deque()  # Their callers have yet to be woken.
        self._passed_at = 0.0

    def start(self, connection: Connection) -> None:
        self._poll = self._poller(connection.descriptor)
        super().start(connection)

    async def exchange(self, scheduler: Any, request: bytes, retry: Retry, start: float) -> Any:
        reader, answered, unsent = self._reader, self._answered, self._unsent
        exchange, seconds = Exchange(request), CHECK_INTERVAL  # No timeout is shorter.
        retry.unknown += 1
        try:
            unsent.append(exchange)
            if not answered or len(unsent) > len(answered):
                self._flush()
            while True:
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
                    retry.unknown -= 1
                    return exchange.reply
                seconds = min(self._time_left(exchange, retry, start), CHECK_INTERVAL)
        finally:
            if reader.get(None) is exchange:
                del reader[None]
            exchange.wake = None
            if exchange.reply is PENDING:
                self._withdraw(exchange, retry)
            if answered or unsent or self._unanswered:
                self._pass_on()

    def _poller(self, descriptor: int) -> Callable[[float], object]:
        """A function that waits some milliseconds for input, and returns whether there is any."""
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

    def _deliver(self, exchanges: list[Exchange]) -> None:
        self._answered += exchanges
        self._passed_at = now()
        self._pass_on()

    def _pass_on(self) -> None:
        """A caller clears `wake` before it comes here, so whoever is woken will come here too."""
        is_prompt = (time := now()) < self._passed_at + PASS_SECONDS_MAX
        self._passed_at = time
        try:
            while self._answered:
                if wake := self._answered.popleft().wake:
                    wake()
                    if is_prompt:
                        return
        except IndexError:  # Another caller has just woken the last one.
            pass
        if self._unsent:
            self._flush()
        if not self._reader:
            # The reader with the latest request keeps its job longest.
            for other in reversed(self._waiting()):
                if wake := other.wake:
                    wake()
                    return

    def _take_over(self) -> None:
        """Does the work of callers that are stalled, such as one that runs a signal handler."""
        self._pass_on()
        self.receive()


class GreenletChannel(ThreadChannel):
    """A channel for the greenlets of one thread."""

    def _poller(self, descriptor: int) -> Callable[[float], object]:
        return lambda milliseconds: greenlets.ready(descriptor, milliseconds / 1000)

    def _follow(self, exchange: Exchange, seconds: float) -> bool:
        with greenlets.bell() as (exchange.wake, wait):
            is_needless = exchange.reply is not PENDING or not self._reader or self.failure
            return bool(is_needless or wait(seconds))


class TaskChannel(Channel):
    """A channel for the tasks of one event loop. It keeps no reference to the loop, its owner."""

    def __init__(self, attempt_timeout: float) -> None:
        super().__init__(attempt_timeout)
        self._alarm_at = math.inf  # One timer serves all callers.

    def start(self, connection: Connection) -> None:
        loop = asyncio.get_running_loop()
        # The callback must not keep the context variables of the first caller alive.
        contextvars.Context().run(loop.add_reader, connection.descriptor, self._on_input)
        super().start(connection)

    async def exchange(self, scheduler: Any, request: bytes, retry: Retry, start: float) -> Any:
        loop: asyncio.AbstractEventLoop = scheduler
        unsent, exchange = self._unsent, Exchange(request)
        seconds = retry.timeout(self._attempt_timeout, start)
        retry.unknown += 1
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
                    seconds = self._time_left(exchange, retry, start)
                if exchange.reply is not PENDING:
                    retry.unknown -= 1
                    return exchange.reply
        finally:
            exchange.wake = None
            if exchange.reply is PENDING:
                self._withdraw(exchange, retry)

    def _on_input(self) -> None:
        self.receive()
        if self.failure:
            asyncio.get_running_loop().remove_reader(self.connection.descriptor)

    def _on_alarm(self) -> None:
        self._alarm_at = math.inf
        wake_all(self._waiting())


def channel_class(scheduler: object) -> type[Channel]:
    if isinstance(scheduler, asyncio.AbstractEventLoop):
        return TaskChannel
    return ThreadChannel if isinstance(scheduler, Runtime) else GreenletChannel
