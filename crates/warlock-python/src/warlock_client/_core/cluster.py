"""Sends requests that do no harm twice to one node after the other, until one answers."""

import os
import weakref
from collections.abc import Callable, Sequence
from contextlib import nullcontext, suppress
from typing import Any

from ..errors import Rejected
from .channel import REQUEST_BYTES_MAX, Channel, Exchange, Interrupted, new_channel
from .connection import Connection, silence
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
DISCOVERY = encode([hello(2)])
# Seconds of silence after which a connection is checked before it is used, and after which it is
# replaced, because a firewall may have forgotten it.
IDLE_UNCHECKED, IDLE_MAX = 0.01, 60.0


def transaction_outcome(replies: list[Any]) -> Any:
    """The last reply of a transaction, with the cause in place of an EXECABORT."""
    last = replies[-1]
    cause = next(filter(is_error, replies[:-1]), None)
    if cause and is_error(last, "EXECABORT"):
        return cause
    if cause and isinstance(last, list) and len(last) == 1 and is_error(last[0], "EXECABORT"):
        return [cause]
    return last


def first_error_or_all(replies: list[Any]) -> Any:
    return next(filter(is_error, replies), replies)


class Cluster:
    """The connections of one process, except that of its session's stream.

    Short commands share a channel. A transaction, a large request and a blocking read each take a
    connection to themselves, so that they neither delay nor disturb other callers.
    """

    def __init__(self, logins: Logins, members: Members, name: str, ttl: float, timeout: float):
        self.members, self.name, self.timeout = members, name, timeout
        self.connector = Connector(logins, members, name)
        self.read_commands: frozenset[bytes] = frozenset()  # The first session fetches them.
        # A renewal has time to try several nodes.
        longest = min(ttl / 8, timeout / 4, ATTEMPT_TIMEOUT_MAX)
        self.attempt_timeout = max(ATTEMPT_TIMEOUT_MIN, longest)
        self._channels: weakref.WeakKeyDictionary[object, Channel] = weakref.WeakKeyDictionary()
        self._idle: list[Connection] = []
        self._mutex, self._pid = Mutex(), os.getpid()
        self._discovered_at = now()
        self._is_closed = False

    def retry(self, timeout: float | None = None) -> Retry:
        """For a request that is repeated for so many seconds, or for the client's timeout."""
        return Retry(now() + (self.timeout if timeout is None else timeout), self.attempt_timeout)

    async def query(self, runtime: Runtime, *command: bytes | str | int) -> Any:
        """The reply to one command. An error reply is raised."""
        return checked(await self.send(runtime, [command]))

    async def query_all(self, runtime: Runtime, commands: Sequence[Command]) -> list[Any]:
        """The replies to commands that are sent together. An error reply is raised."""
        if len(commands) == 1:
            return [await self.query(runtime, *commands[0])]
        replies = await self.send(runtime, commands, combine=first_error_or_all)
        return list(checked(replies))

    async def send(
        self,
        runtime: Runtime,
        commands: Sequence[Command] | Callable[[], Sequence[Command]],
        retry: Retry | None = None,
        *,
        blocks: float = 0,
        combine: Callable[[list[Any]], Any] = transaction_outcome,
    ) -> Any:
        """Repeats one command or transaction until it has a reply, which may be an error.

        A function gives the commands anew for each attempt. `blocks` is the number of seconds for
        which the command may wait in a node. `combine` makes one reply of several.
        """
        retry = retry or self.retry(self.timeout + blocks)
        while True:
            if os.getpid() != self._pid:
                raise Rejected("this call was begun by the parent process")
            node = self.members.current
            batch = commands() if callable(commands) else commands
            request = encode(batch)
            try:
                if blocks or len(batch) > 1 or len(request) > REQUEST_BYTES_MAX:
                    async with nullcontext() if blocks else runtime.turn():
                        return await self._send_alone(
                            runtime, node, retry, request, len(batch), blocks, combine
                        )
                return await self._send_shared(runtime, node, retry, request)
            except FAILURES as failure:
                retry.note(self.members, node, failure)
            await retry.pause(runtime, self.connector)

    def close(self) -> None:
        """Closes the idle connections, and the others when their requests end."""
        self._is_closed = True
        with self._mutex:
            for channel in list(self._channels.values()):
                channel.retire()
            self._channels.clear()
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    async def _send_shared(self, runtime: Runtime, node: Node, retry: Retry, request: bytes) -> Any:
        channel = self._channels.get(runtime.scheduler())
        if not (channel and self._is_usable(channel, node)):
            channel = await self._open_channel(runtime, node, retry)
        assert channel.connection
        timeout, was_unknown = retry.timeout(), retry.is_unknown
        exchange = Exchange(request, retry.deadline)
        try:
            if self._is_discovery_due():
                discovery = Exchange(DISCOVERY, retry.deadline)
                self.connector.admit(node, await channel.exchange(runtime, timeout, discovery))
            retry.is_unknown = True
            return served(await channel.exchange(runtime, timeout, exchange), retry, was_unknown)
        except FAILURES as failure:
            self._blame(channel.connection, failure)
            raise
        finally:
            if exchange.is_withdrawn:
                retry.is_unknown = was_unknown
            if self._is_closed:
                channel.retire()

    def _is_usable(self, channel: Channel, node: Node) -> bool:
        if not (connection := channel.connection) or not self.members.leads_to(connection, node):
            return False
        if (idle := now() - connection.heard_at) > IDLE_UNCHECKED:
            channel.check()  # A request to a closed connection would have an unknown outcome.
        return not channel.failure and idle < IDLE_MAX

    async def _open_channel(self, runtime: Runtime, node: Node, retry: Retry) -> Channel:
        """Of the callers that need a new channel, one connects for all."""
        scheduler, own, timeout = runtime.scheduler(), new_channel(runtime), retry.timeout()
        try:
            with self._mutex:
                channel = self._channels.get(scheduler)
                if not channel or not (channel.is_opening() or self._is_usable(channel, node)):
                    if channel:
                        channel.retire()
                    channel = self._channels[scheduler] = own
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
        if channel.failure or not channel.connection or channel.connection.node != node:
            raise Interrupted(str(channel.failure or "another node serves by now"))
        return channel

    async def _send_alone(
        self,
        runtime: Runtime,
        node: Node,
        retry: Retry,
        request: bytes,
        count: int,
        blocks: float,
        combine: Callable[[list[Any]], Any],
    ) -> Any:
        timeout, was_unknown = retry.timeout(), retry.is_unknown
        connection = self._take_idle(node)
        connection = connection or await self.connector.connect(
            runtime, node, timeout, retry.deadline
        )
        try:
            if self._is_discovery_due():
                [answer] = await connection.exchange(runtime, timeout, DISCOVERY, 1)
                self.connector.admit(node, answer)
            retry.is_unknown = True
            replies = await connection.exchange(runtime, timeout + blocks, request, count)
            reply = served(combine(replies), retry, was_unknown)
        except BaseException as error:
            connection.close()
            self._blame(connection, error)
            raise
        may_be_in_transaction = count > 1 and is_error(reply)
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

    def _is_discovery_due(self) -> bool:
        if is_due := (time := now()) > self._discovered_at + DISCOVERY_INTERVAL:
            self._discovered_at = time
        return is_due

    def _blame(self, connection: Connection, error: BaseException) -> None:
        is_fault = isinstance(error, FAILURES) and not isinstance(error, Interrupted)
        # All callers of a channel fail together, and the first one speaks for them.
        if is_fault and self.members.failed_at(connection.target) < connection.opened_at:
            self.members.suspect(connection.target)


def served(reply: Any, retry: Retry, was_unknown: bool) -> Any:
    """Notes that an attempt has its reply. Raises if the reply calls for another attempt."""
    if type(reply) is not ErrorReply:
        retry.is_unknown = was_unknown
        return reply
    retry.is_unknown = was_unknown or reply.code == "UNKNOWN"
    if reply.code == "UNKNOWN" or reply.code in NOT_SERVED:
        raise ConnectionError(reply.text)
    return reply
