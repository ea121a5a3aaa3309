"""Opens connections that have logged in to a node of the client's cluster."""

import ssl
from typing import Any

from redis import AuthenticationError

from ..errors import Rejected
from .connection import Connection
from .login import Login, Logins, Node
from .lookups import Lookup, Resolver
from .members import Members
from .native import now
from .resp import DENIALS, Command, encode, is_error, pairs
from .runtime import Runtime

FEATURE_VERSION = 7
# What makes a client try another node.
FAILURES = (OSError, Rejected, AuthenticationError)


def hello(protocol: int) -> Command:
    return ("HELLO", protocol, "IDENTIFY", "warlock-python")


def is_down(failure: Exception) -> bool:
    return bool(getattr(failure, "errno", None))


class Connector:
    def __init__(self, logins: Logins, members: Members, name: str) -> None:
        self.logins = Lookup(logins.reload, logins.latest)
        self._fixed_login = None if logins.has_files else logins.latest
        self.members, self._name = members, name
        self._resolver = Resolver()

    async def connect(
        self, runtime: Runtime, node: Node, timeout: float, deadline: float, protocol: int = 2
    ) -> Connection:
        """Tries each address of the node's name for `timeout` seconds, until the deadline."""
        self._resolver.prefetch(self.members.nodes)
        login = self._fixed_login or await self.logins.get(runtime, timeout)
        targets = await self._resolver.targets(runtime, node, timeout)
        failures: list[Exception] = []
        for target in sorted(targets, key=self.members.failed_at):
            try:
                connection = Connection(node, target)
                await self._open(runtime, timeout, connection, login, protocol)
                return connection
            except FAILURES as failure:
                self.members.suspect(target)
                # The files may have been read meanwhile, and have a new password or CA.
                is_outdated = login is not self.logins.result and not isinstance(failure, OSError)
                failures.append(ConnectionError(str(failure)) if is_outdated else failure)
            if now() >= deadline:
                break
        # A node that may still answer counts most, and an address without a node least.
        raise min(failures, key=lambda it: (is_down(it), not isinstance(it, OSError)))

    def admit(self, node: Node, reply: Any) -> None:
        """Checks a node's reply to HELLO, and learns the other nodes from it."""
        if is_error(reply):
            raise ConnectionError(reply.text)
        fields = pairs(reply)
        self.members.admit(node, fields)
        if fields.get(b"feature_version", 0) < FEATURE_VERSION:
            raise Rejected(
                f"{node} is too old: this client needs Warlock 0.7.0 (feature version "
                f"{FEATURE_VERSION}) on all nodes; finish the upgrade, and check it with "
                "`warlock-admin upgrade status`"
            )
        self._resolver.prefetch(self.members.nodes)

    async def _open(
        self, runtime: Runtime, timeout: float, connection: Connection, login: Login, protocol: int
    ) -> None:
        try:
            await connection.open(runtime, timeout)
            if login.tls and (connection.node.port or login.has_certificate):
                await connection.start_tls(runtime, timeout, login.tls)
            await self._log_in(runtime, timeout, connection, login, protocol)
        except BaseException as error:
            connection.close()
            if type(error) in (ssl.SSLError, ssl.SSLCertVerificationError):
                advice = "check that the cluster has TLS, the CA, and the client certificate"
                raise Rejected(f"TLS with {connection.node} fails; {advice}: {error}") from error
            raise

    async def _log_in(
        self, runtime: Runtime, timeout: float, connection: Connection, login: Login, protocol: int
    ) -> None:
        node = connection.node
        has_auth = login.password or (login.username and not login.has_certificate)
        auth = ("AUTH", login.username or "default", login.password) if has_auth else ()
        commands: list[Command] = [(*hello(protocol), *auth, "SETNAME", self._name)]
        if login.db:
            commands.append(("SELECT", login.db))
        replies = await connection.exchange(runtime, timeout, encode(*commands), len(commands))
        for reply in filter(is_error, replies):
            if reply.code == "NOAUTH":
                raise AuthenticationError(f"{node} needs a username and password, or credentials")
            if reply.code in DENIALS:
                raise AuthenticationError(f"{node}: {reply.text}")
            if reply.code == "ERR" and await stays_open(runtime, timeout, connection):
                raise Rejected(f"{node} is not a node of Warlock 0.7.0 or later: {reply.text}")
            raise ConnectionError(reply.text)
        if login.username and pairs(replies[0])[b"user"] != login.username:
            raise AuthenticationError(
                "the client certificate does not log in the user: check that the user "
                "is on, and that tls-auth-clients-user is CN"
            )
        self.admit(node, replies[0])


async def stays_open(runtime: Runtime, timeout: float, connection: Connection) -> bool:
    """A node with too many clients also replies ERR, but then closes the connection."""
    try:
        return bool(await connection.exchange(runtime, timeout, encode(["PING"]), 1))
    except OSError:
        return False
