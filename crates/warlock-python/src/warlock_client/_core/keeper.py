"""The thread of a session. It renews, follows the stream, and gives back what nobody wants.

It is a thread under asyncio too, so a blocked event loop costs no lock, and a cancelled task cannot
interrupt the cleaning up. It has a connection to itself, so no slow command delays a renewal.
"""

import logging
import math
from contextlib import closing, suppress
from typing import Any

from redis import RedisError

from .cluster import NOT_SERVED
from .connection import Connection
from .connector import FAILURES, hello
from .lease import TRUSTED_SHARE
from .login import Node
from .native import now, poller, report, spawn
from .requests import CAUSES, Leftover
from .resp import Command, checked, encode, is_error, pairs
from .retry import Retry
from .runtime import BLOCKING, CHECK_INTERVAL, LONG_INTERVAL, run
from .session import ENDED, Session

# Seconds between two requests for the list of nodes, each of which accompanies a renewal.
DISCOVERY_INTERVAL = 30.0
LEFTOVERS_AT_ONCE = 256
REASON_BYTES_MAX = 1024
DENIED = "it was closed to free a lock that its user may not release"
# Timers stand still while the machine is suspended. The thread reads the clock after this share of
# the TTL.
CHECK_SHARE = 0.05


class Keeper:
    def __init__(self, session: Session) -> None:
        self._session, self._lease, self._cluster = session, session.lease, session.cluster
        self._retry = self._cluster.retry()
        self._timeout = self._cluster.attempt_timeout
        self._discovered_at = now()
        self._refused: set[Leftover] = set()  # These are tried again after the next renewal.

    def start(self) -> None:
        spawn(lambda: run(self._run()))

    async def _run(self) -> None:
        session, suspected = self._session, self._cluster.members.suspected
        try:
            suspected.waiters.add(session.alarm.ring)
            await self._keep()
        except RedisError as error:
            session.failure = error
        except BaseException as error:  # noqa: BLE001
            reason = f"the thread that renews the session has failed: {error!r}"
            session.end(reason, "failure")
            report(logging.ERROR, reason)
        finally:
            session.end(ENDED)
            suspected.waiters.discard(session.alarm.ring)
        try:
            await self._close()
        finally:
            session.is_closed = True
            session.changed.notify()

    async def _keep(self) -> None:
        """Follows the stream on one node after the other, until the lease is over."""
        session, cluster = self._session, self._cluster
        while not self._lease.loss():
            node = cluster.members.current
            try:
                try:
                    timeout = self._retry.timeout(self._timeout, now())
                    connection = await cluster.connector.connect(
                        BLOCKING, node, timeout, self._retry.deadline, protocol=3
                    )
                    await self._follow(connection, timeout)
                except FAILURES as failure:
                    await self._recover(node, failure)
            except RedisError as error:
                if not session.is_open:
                    raise
                self._lease.obstacle = str(error)
                report(logging.WARNING, f"cannot renew Warlock session {session.id}: {error}")
                await BLOCKING.until(session.changed, self._lease.loss, now() + self._timeout)
                self._retry = Retry(self._lease.deadline)

    async def _recover(self, node: Node, failure: Exception) -> None:
        self._retry.note(self._cluster.members, node, failure)
        self._lease.obstacle = str(self._retry)
        await self._retry.pause(BLOCKING, self._cluster.connector)

    async def _follow(self, connection: Connection, timeout: float) -> None:
        """Returns when the lease is over, or the session needs another kind of stream."""
        session, requests, members = self._session, self._session.requests, self._cluster.members
        wait = poller(connection.descriptor, session.alarm.descriptor)
        interval = min(max(self._lease.ttl * CHECK_SHARE, CHECK_INTERVAL), LONG_INTERVAL)
        with closing(connection):
            try:
                is_complete = requests.expects_late_attempts()
                await self._watch(connection, timeout, is_complete)
                while not self._lease.loss() and is_complete == requests.expects_late_attempts():
                    renewed_at = session.renewed[0]
                    left = renewed_at + self._lease.ttl / 3 - now()
                    # A node that has failed a caller may have stopped its stream too.
                    is_suspect = members.failed_at(connection.target) > renewed_at
                    if left <= 0 or session.must_renew or is_suspect:
                        await self._renew(connection)
                    elif requests.leftovers and (leftovers := requests.leftovers - self._refused):
                        await self._give_back(connection, [*leftovers][:LEFTOVERS_AT_ONCE])
                    else:
                        for descriptor, _ in wait(min(left, interval) * 1000):
                            if descriptor == connection.descriptor:
                                connection.receive_replies()
                            else:
                                session.alarm.clear()
                    if connection.pushes:
                        self._apply_pushes(connection)
                    else:
                        session.close_if_idle()
            except OSError:
                self._apply_pushes(connection)
                members.suspect(connection.target)
                raise

    async def _watch(self, connection: Connection, timeout: float, is_complete: bool) -> None:
        session = self._session
        if self._lease.deadline == math.inf:
            await self._open(connection, timeout)
        watch: Command = ("SESSION.WATCH", session.id, *([] if is_complete else ["NOLOOP"]))
        session.must_renew = False
        sent_at, lowest = now(), session.calls.lowest()
        replies = await self._exchange(connection, timeout, self._renewal(lowest), watch)
        if any(map(session.is_ended_by, replies)):
            return
        log_time, snapshot = checked(replies[0]), pairs(checked(replies[1]))
        session.requests.apply_snapshot(snapshot[b"last-token"], snapshot[b"requests"])
        self._confirm(connection, sent_at, log_time, lowest)

    async def _open(self, connection: Connection, timeout: float) -> None:
        # A session whose reply was lost holds nothing, and ends by itself.
        cluster, sent_at = self._cluster, now()
        command = ("SESSION.OPEN", math.ceil(self._lease.ttl * 1000), "NAME", cluster.name)
        others = [] if cluster.read_commands else [("LOCK.READCOMMANDS",)]
        replies = await self._exchange(connection, timeout, command, *others)
        self._session.id = checked(replies[0])
        self._session.word = b"%d" % self._session.id
        cluster.read_commands = cluster.read_commands or frozenset(checked(replies[1]))
        self._lease.prolong(sent_at)

    async def _renew(self, connection: Connection) -> None:
        session = self._session
        session.must_renew = False
        session.calls.expire()
        sent_at, lowest = now(), session.calls.lowest()
        others = [hello(3)] if sent_at > self._discovered_at + DISCOVERY_INTERVAL else []
        replies = await self._exchange(connection, self._timeout, self._renewal(lowest), *others)
        self._apply_pushes(connection)  # They may tell why the session has ended.
        if not session.is_ended_by(replies[0]):
            self._confirm(connection, sent_at, checked(replies[0]), lowest)
        if others:
            self._discovered_at = sent_at
            self._cluster.connector.admit(connection.node, replies[1])

    def _renewal(self, lowest: int) -> Command:
        return ("SESSION.RENEW", self._session.id, "LOWEST", lowest, "WITHTIME")

    def _confirm(self, connection: Connection, sent_at: float, log_time: int, lowest: int) -> None:
        session = self._session
        self._apply_pushes(connection)
        self._lease.prolong(sent_at)
        self._retry = Retry(self._lease.deadline)
        self._refused.clear()
        if not session.is_open:
            session.use()
        session.renewed, session.is_open = (sent_at, log_time, lowest), True
        session.changed.notify()

    def _apply_pushes(self, connection: Connection) -> None:
        session = self._session
        while connection.pushes:
            push = connection.pushes.popleft()
            if len(push) < 9 or push[0] != b"session" or push[1] != session.id:
                continue
            if push[2] == b"over" or push[6] in (b"session-expired", b"session-closed"):
                session.end(CAUSES.get(push[6], ENDED))
            else:
                session.requests.apply_event(*push[2:])

    async def _give_back(self, connection: Connection, leftovers: list[Leftover]) -> None:
        session, requests = self._session, self._session.requests
        commands = [
            session.release_command(name, token, is_overdue)
            if token
            else ("LOCK.CANCEL", name, owner)
            for name, owner, token, is_overdue in leftovers
        ]
        replies = await self._exchange(connection, self._timeout, *commands)
        for leftover, reply in zip(leftovers, replies, strict=True):
            is_denied = is_error(reply, "NOPERM")
            # The cluster ends a wait when it takes the right away, but not a grant.
            if is_denied and leftover.token and not requests.active:
                session.close("denied", DENIED)
            if is_error(reply) and reply.code != "FENCED" and (leftover.token or not is_denied):
                self._refused.add(leftover)
                continue
            requests.leftovers.discard(leftover)
            if isinstance(reply, int):
                requests.leftovers.add(leftover._replace(token=reply))

    async def _exchange(
        self, connection: Connection, timeout: float, *commands: Command
    ) -> list[Any]:
        replies = await connection.exchange(BLOCKING, timeout, encode(*commands), len(commands))
        for reply in replies:
            if is_error(reply, "UNKNOWN", *NOT_SERVED):
                raise ConnectionError(reply.text)
        return replies

    async def _close(self) -> None:
        session = self._session
        if self._lease.deadline == math.inf:
            return
        # Holders that were told of the loss have the rest of the TTL to stop.
        expiry = self._lease.deadline + self._lease.ttl * (1 - TRUSTED_SHARE)
        await BLOCKING.until(session.changed, lambda: session.is_closing, expiry)
        text = f"{self._lease.ending}: {self._lease.loss()}".encode(errors="replace")
        reason = text[:REASON_BYTES_MAX].decode(errors="ignore")
        with suppress(RedisError):  # The session then ends with its TTL.
            await self._cluster.query(BLOCKING, "SESSION.CLOSE", session.id, "REASON", reason)
