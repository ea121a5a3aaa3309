"""Sends commands that do no harm twice to one node after the other, until one answers."""

import os
import random
import ssl
from contextlib import nullcontext, suppress
from typing import Any, NamedTuple

from redis import AuthenticationError

from ..errors import OutcomeUnknown, Rejected, Unavailable
from .connection import DENIALS, Command, Connection, checked, is_error, pairs, targets_of
from .login import Login, Logins, Node
from .members import Members
from .runtime import TURNS_MAX, Runtime, now

HELLO = ("HELLO", 2, "IDENTIFY", "warlock-python")
FINAL_UNKNOWN = "UNKNOWN repeating cannot tell"

SURVEY_EVERY = 2.0
BACKOFF_MIN, BACKOFF_MAX = 0.02, 0.25
# The cluster recognizes a late duplicate of a lock request only after the lesser time.
PATIENCE_MIN, PATIENCE_MAX = 0.5, 2.0


class Answer(NamedTuple):
    reply: Any
    sent: float  # A moment before the attempt that has this reply.
    was_unknown: bool  # Whether an earlier attempt may have been executed.


def is_down(failure: Exception) -> bool:
    return bool(getattr(failure, "errno", None))


class Attempts:
    """What the failed attempts of one call have found."""

    def __init__(self) -> None:
        self.failures: dict[Node, Exception] = {}
        self.unknown = 0

    def are_all(self, *kinds: type[Exception]) -> bool:
        """Whether some nodes have failed in these ways, and the others are down."""
        running = [it for it in self.failures.values() if not is_down(it)]
        return bool(running) and all(isinstance(it, kinds) for it in running)

    def error(self, *, has_effect: bool) -> Exception:
        reasons = "; ".join(f"{node}: {failure}" for node, failure in self.failures.items())
        if has_effect and self.unknown:
            return OutcomeUnknown(f"the command may have been executed: {reasons}")
        rejections = (it for it in self.failures.values() if not isinstance(it, OSError))
        return next(rejections, Unavailable(f"no node serves: {reasons}"))


class Cluster:
    """The connections of one process. Each is used by one call at a time."""

    def __init__(self, logins: Logins, members: Members, name: str, ttl: float, timeout: float):
        self.members, self.name, self.timeout = members, name, timeout
        # A renewal has time to try several nodes.
        self.patience = max(PATIENCE_MIN, min(ttl / 8, timeout / 4, PATIENCE_MAX))
        self._logins, self._pid = logins, os.getpid()
        self._idle: list[Connection] = []
        self._surveyed = now()
        self._is_closed = False

    async def query(self, runtime: Runtime, *command: bytes | str | int) -> Any:
        """The reply to one command. An error reply is raised."""
        return checked((await self.call(runtime, command)).reply)

    async def call(
        self,
        runtime: Runtime,
        *commands: Command,
        timeout: float | None = None,
        blocks: float = 0,
        has_effect: bool = False,
    ) -> Answer:
        """Repeats one command or transaction until it has a reply, which may be an error.

        `blocks` is how long it may wait in a node. If no node answers, a call that `has_effect`
        tells `OutcomeUnknown` from `Unavailable`.
        """
        deadline = now() + (timeout or self.timeout) + blocks
        attempts, patience, backoff = Attempts(), self.patience, BACKOFF_MIN
        async with nullcontext() if blocks else runtime.turn("connection"):
            node = self.members.current
            while True:
                for _ in self.members.nodes:
                    # A node that hangs must leave time for the next one.
                    allowed = max(min(patience, (deadline - now()) / 2), PATIENCE_MIN)
                    try:
                        connection = await self._borrow(runtime, node, allowed)
                        connection.patience += blocks
                        return await self._attempt(connection, commands, attempts)
                    except (OSError, Rejected, AuthenticationError) as failure:
                        attempts.failures[node] = failure
                    node = self.members.current = self.members.after(node)
                    if now() >= deadline:
                        raise attempts.error(has_effect=has_effect)
                if attempts.are_all(Rejected, AuthenticationError):
                    raise attempts.error(has_effect=has_effect)
                if attempts.are_all(TimeoutError, AuthenticationError):
                    patience *= 4  # The nodes may be far away, or delay logins after wrong ones.
                await runtime.sleep(backoff * random.uniform(0.5, 1))
                backoff = min(backoff * 2, BACKOFF_MAX)

    async def connect(self, runtime: Runtime, node: Node, patience: float) -> Connection:
        """A new connection that has logged in, at any address of the node's name."""
        login = self._logins.current()
        failures: list[Exception] = []
        for target in sorted(await targets_of(node, runtime), key=self.members.failed_at):
            try:
                return await self._open(Connection(node, target, runtime, patience), login)
            except (OSError, Rejected, AuthenticationError) as failure:
                self.members.suspect(target)
                failures.append(failure)
        # A node that may still answer counts most, and an address without a node least.
        raise min(failures, key=lambda it: (is_down(it), not isinstance(it, OSError)))

    def close(self) -> None:
        """Closes the idle connections, and the others when their calls end."""
        self._is_closed = True
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    async def _open(self, connection: Connection, login: Login) -> Connection:
        try:
            await connection.open()
            if login.tls and (connection.node.port or login.has_certificate):
                await connection.start_tls(login.tls)
            await self._log_in(connection, login)
        except BaseException as error:
            connection.close()
            if type(error) in (ssl.SSLError, ssl.SSLCertVerificationError):
                advice = "check that the cluster has TLS, the CA, and the client certificate"
                raise Rejected(f"TLS with {connection.node} fails; {advice}: {error}") from error
            raise
        return connection

    async def _log_in(self, connection: Connection, login: Login) -> None:
        node = connection.node
        has_auth = login.password or (login.username and not login.has_certificate)
        auth = ("AUTH", login.username or "default", login.password) if has_auth else ()
        select = [("SELECT", login.db)] if login.db else []
        replies = await connection.exchange((*HELLO, *auth, "SETNAME", self.name), *select)
        for reply in filter(is_error, replies):
            if is_error(reply, "NOAUTH"):
                raise AuthenticationError(f"{node} needs a username and password, or credentials")
            if is_error(reply, *DENIALS):
                raise AuthenticationError(f"{node}: {reply.text}")
            if is_error(reply, "ERR Syntax", "ERR unknown"):
                raise Rejected(f"{node} is not a node of Warlock 0.2 or later")
            raise ConnectionError(reply.text)
        hello = pairs(replies[0])
        if login.username and hello[b"user"] != login.username:
            raise AuthenticationError(
                "the client certificate does not log in the user: check that the user "
                "is on, and that tls-auth-clients-user is CN"
            )
        self.members.admit(node, hello)

    async def _borrow(self, runtime: Runtime, node: Node, patience: float) -> Connection:
        if os.getpid() != self._pid:
            raise Rejected("this call was begun by the parent process")
        with suppress(IndexError):
            while not self.members.leads_to(idle := self._idle.pop(), node) or idle.has_input():
                idle.close()
            idle.runtime, idle.patience = runtime, patience
            return idle
        return await self.connect(runtime, node, patience)

    async def _attempt(
        self, connection: Connection, commands: tuple[Command, ...], attempts: Attempts
    ) -> Answer:
        try:
            if (sent := now()) > self._surveyed + SURVEY_EVERY:
                self._surveyed = sent
                [hello] = await connection.exchange(HELLO)
                if is_error(hello):
                    raise ConnectionError(hello.text)
                self.members.admit(connection.node, pairs(hello))
            attempts.unknown += 1
            replies = await connection.exchange(*commands)
            # The first error in a transaction is the cause of the others.
            reply = next(filter(is_error, replies), replies[-1])
            if is_error(reply, "UNKNOWN ") and not is_error(reply, FINAL_UNKNOWN):
                raise ConnectionError(reply.text)
            attempts.unknown -= 1
            if is_error(reply, "CLUSTERDOWN ", "LOADING ", "TRYAGAIN "):
                # A script can fail in the last two ways after it has written.
                attempts.unknown += is_error(reply, "TRYAGAIN ")
                raise ConnectionError(reply.text)
        except BaseException as error:
            connection.close()
            if isinstance(error, OSError):
                self.members.suspect(connection.target)
            raise
        self.members.current = connection.node
        may_be_in_transaction = len(commands) > 1 and is_error(reply)
        if self._is_closed or may_be_in_transaction or len(self._idle) > TURNS_MAX:
            connection.close()
        else:
            self._idle.append(connection)
        return Answer(reply, sent, attempts.unknown > 0)
