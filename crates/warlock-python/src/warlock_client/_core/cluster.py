"""Sends requests that do no harm twice to one node after the other, until one answers."""

import os
import weakref
from collections.abc import Callable, Sequence
from contextlib import nullcontext, suppress
from typing import Any, NamedTuple

from ..errors import Rejected
from .channel import REQUEST_BYTES_MAX, Channel, channel_class
from .connection import Connection, Interrupted, silence
from .connector import FAILURES, Connector, hello
from .login import Logins, Node
from .members import Members
from .native import Mutex, now, poll
from .resp import Command, ErrorReply, checked, encode, is_error
from .retry import ATTEMPT_TIMEOUT_MAX, ATTEMPT_TIMEOUT_MIN, Retry
from .runtime import TURNS_MAX, Runtime

# The node has not executed the request, and another node or a later attempt may.
NOT_SERVED = ("CLUSTERDOWN", "LOADING", "TRYAGAIN")
# Seconds between two requests for the list of nodes.
DISCOVERY_INTERVAL = 2.0
DISCOVERY = encode(hello(2))
# Seconds of silence after which a connection is checked before it is used, and after which it is
# replaced, because a firewall may have forgotten it.
IDLE_UNCHECKED, IDLE_MAX = 0.01, 60.0


def transaction_outcome(replies: list[Any]) -> Any:
    """The last reply of a transaction, with the cause instead of an EXECABORT."""
    last = replies[-1]
    cause = next(filter(is_error, replies[:-1]), None)
    if cause and is_error(last, "EXECABORT"):
        return cause
    if cause and isinstance(last, list) and len(last) == 1 and is_error(last[0], "EXECABORT"):
        return [cause]
    return last


def first_error_or_all(replies: list[Any]) -> Any:
    return next(filter(is_error, replies), replies)


# The channel of each scheduler.
Lane = weakref.WeakKeyDictionary[object, Channel]


class Batch(NamedTuple):
    """Describes a request that needs a connection to itself."""

    length: int = 1  # The number of its commands.
    blocks: float = 0  # The seconds for which it may wait in a node.
    combine: Callable[[list[Any]], Any] = transaction_outcome  # Makes one reply of all.


class Cluster:
    """The connections of one process, except that of its session's stream.

    Short commands share channels. A transaction, a large request and a blocking read each take a
    connection to themselves, so that they neither delay nor disturb other callers.
    """

    def __init__(self, logins: Logins, members: Members, name: str, ttl: float, timeout: float):
        self.members, self.name, self.timeout = members, name, timeout
        self.connector = Connector(logins, members, name)
        self.read_commands: frozenset[bytes] = frozenset()  # The first session fetches them.
        # A renewal has time to try several nodes.
        longest = min(ttl / 8, timeout / 4, ATTEMPT_TIMEOUT_MAX)
        self.attempt_timeout = max(ATTEMPT_TIMEOUT_MIN, longest)
        self._lanes = Lane(), Lane()
        self._idle: list[Connection] = []
        self._mutex, self._pid = Mutex(), os.getpid()
        self._discovery_at = now() + DISCOVERY_INTERVAL
        self._is_closed = False

    def retry(self, timeout: float | None = None) -> Retry:
        """The retry state of a request that is repeated for `timeout`, or the client's timeout."""
        return Retry(now() + (self.timeout if timeout is None else timeout))

    async def query(self, runtime: Runtime, *command: bytes | str | int) -> Any:
        """The reply to one command. An error reply is raised."""
        return checked(await self.send(runtime, encode(command), self.retry()))

    async def query_all(self, runtime: Runtime, commands: Sequence[Command]) -> list[Any]:
        """The replies to commands that are sent together. An error reply is raised."""
        if len(commands) == 1:
            return [await self.query(runtime, *commands[0])]
        request, batch = encode(*commands), Batch(len(commands), combine=first_error_or_all)
        return list(checked(await self.send(runtime, request, self.retry(), batch)))

    async def send(
        self,
        runtime: Runtime,
        source: bytes | Callable[[], bytes],
        retry: Retry,
        batch: Batch | None = None,
        may_queue: bool = False,
    ) -> Any:
        """Repeats one command or batch until it has a reply, which may be an error.

        A function gives the request anew for each attempt. A node holds back its reply to a request
        that only queues for a lock, so `may_queue` chooses a channel that carries no reads.
        """
        while True:
            node, channel = self.members.current, None
            request = source if isinstance(source, bytes) else source()
            try:
                if batch or len(request) > REQUEST_BYTES_MAX:
                    return await self._send_alone(runtime, node, retry, request, batch or Batch())
                scheduler, time = runtime.scheduler(), now()
                known = self._lanes[may_queue].get(scheduler)
                if not (known and self._is_usable(known, node, time)):
                    known = await self._open_channel(runtime, self._lanes[may_queue], node, retry)
                    time = now()
                channel = known
                if time > self._discovery_at:
                    self._discovery_at, own = time + DISCOVERY_INTERVAL, Retry(retry.deadline)
                    answer = await channel.exchange(scheduler, DISCOVERY, own, time)
                    self.connector.admit(node, answer)
                    time = now()
                reply = await channel.exchange(scheduler, request, retry, time)
                return served(reply, retry) if type(reply) is ErrorReply else reply
            except FAILURES as failure:
                self._check_process()
                if channel:
                    self._blame(channel.connection, failure)
                retry.note(self.members, node, failure)
            await retry.pause(runtime, self.connector)

    def close(self) -> None:
        """Closes the idle connections, and the others when their requests end."""
        self._is_closed = True
        with self._mutex:
            for lane in self._lanes:
                for channel in list(lane.values()):
                    channel.retire()
                lane.clear()
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    def _is_usable(self, channel: Channel, node: Node, time: float) -> bool:
        if not (channel.is_started and self.members.leads_to(channel.connection, node)):
            return False
        if (idle := time - channel.connection.heard_at) > IDLE_UNCHECKED:
            channel.check()  # A request to a closed connection would have an unknown outcome.
        return not channel.failure and idle < IDLE_MAX

    async def _open_channel(
        self, runtime: Runtime, lane: Lane, node: Node, retry: Retry
    ) -> Channel:
        """Opens a new channel. Of the callers that need one, a single caller connects for all."""
        self._check_process()
        scheduler, timeout = runtime.scheduler(), retry.timeout(self.attempt_timeout, now())
        own = channel_class(scheduler)(self.attempt_timeout)
        try:
            with self._mutex:
                channel = lane.get(scheduler)
                if not channel or not (
                    channel.is_opening() or self._is_usable(channel, node, now())
                ):
                    if channel:
                        channel.retire()
                    channel = lane[scheduler] = own
                    own.is_retired = self._is_closed
            if channel is own:
                own.start(await self.connector.connect(runtime, node, timeout, retry.deadline))
                return own
        except BaseException as error:
            own.fail(error if isinstance(error, FAILURES) else Interrupted("a call was cancelled"))
            raise
        deadline = max(retry.deadline, now() + timeout)
        if not await runtime.until(channel.opened, lambda: not channel.is_opening(), deadline):
            raise silence(timeout)
        if channel.failure and node == self.members.current:
            raise type(channel.failure)(*channel.failure.args)
        if channel.failure or channel.connection.node != node:
            raise Interrupted(str(channel.failure or "another node serves by now"))
        return channel

    async def _send_alone(
        self, runtime: Runtime, node: Node, retry: Retry, request: bytes, batch: Batch
    ) -> Any:
        async with nullcontext() if batch.blocks else runtime.turn():
            self._check_process()
            timeout = retry.timeout(self.attempt_timeout, now())
            connection = self._take_idle(node) or await self.connector.connect(
                runtime, node, timeout, retry.deadline
            )
            return await self._exchange_alone(runtime, connection, timeout, retry, request, batch)

    async def _exchange_alone(
        self,
        runtime: Runtime,
        connection: Connection,
        timeout: float,
        retry: Retry,
        request: bytes,
        batch: Batch,
    ) -> Any:
        try:
            if (time := now()) > self._discovery_at:
                self._discovery_at = time + DISCOVERY_INTERVAL
                [answer] = await connection.exchange(runtime, timeout, DISCOVERY, 1)
                self.connector.admit(connection.node, answer)
            retry.unknown += 1
            replies = await connection.exchange(
                runtime, timeout + batch.blocks, request, batch.length
            )
            retry.unknown -= 1
            reply = served(batch.combine(replies), retry)
        except BaseException as error:
            connection.close()
            self._blame(connection, error)
            raise
        may_be_in_transaction = batch.length > 1 and is_error(reply)
        if self._is_closed or may_be_in_transaction or len(self._idle) > TURNS_MAX:
            connection.close()
        else:
            self._idle.append(connection)
        return reply

    def _take_idle(self, node: Node) -> Connection | None:
        with suppress(IndexError):
            while idle := self._idle.pop():
                is_fresh = now() - idle.heard_at < IDLE_MAX and not poll(idle.descriptor, 0)
                if is_fresh and self.members.leads_to(idle, node):
                    return idle
                idle.close()
        return None

    def _check_process(self) -> None:
        if os.getpid() != self._pid:
            raise Rejected("this call was begun by the parent process")

    def _blame(self, connection: Connection, error: BaseException) -> None:
        is_fault = isinstance(error, FAILURES) and not isinstance(error, Interrupted)
        # All callers of a channel fail together, and the first one speaks for them.
        if is_fault and self.members.failed_at(connection.target) < connection.opened_at:
            self.members.suspect(connection.target)


def served(reply: Any, retry: Retry) -> Any:
    """Raises if the reply calls for another attempt."""
    if is_error(reply, "UNKNOWN", *NOT_SERVED):
        retry.unknown += reply.code == "UNKNOWN"
        raise ConnectionError(reply.text)
    return reply
