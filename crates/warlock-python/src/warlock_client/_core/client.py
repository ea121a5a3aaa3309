"""The settings of a client, and its state in each process."""

import atexit
import inspect
import math
import os
import re
import socket
import weakref
from collections.abc import Callable, Iterable
from typing import Any, ClassVar, NoReturn

from ..errors import Unavailable
from . import arguments
from .cluster import Cluster
from .codec import Codec
from .credentials import File
from .events import Hook, Reporter
from .keeper import Keeper
from .login import Logins
from .members import Members
from .native import Mutex, now
from .runtime import BLOCKING, Runtime, run
from .session import IDLE, Session

DAY = 24 * 60 * 60


class Process:
    """What a client has in one process. A forked child leaves that of its parent untouched."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.session: Session | None = None
        self.mutex = Mutex()
        self._pid = os.getpid()

    def close(self, is_dropped: bool) -> None:
        """`is_dropped` says that the program has let go of the client without closing it."""
        if self._pid == os.getpid():
            with self.mutex:
                if self.session:
                    self.session.close(*why_closed(self.session, is_dropped))
            self.cluster.close()


def why_closed(session: Session, is_dropped: bool) -> tuple[str, str]:
    if leaked := session.requests.leaked():
        name = leaked[0].decode(errors="replace")
        return "leak", f"the client was closed, and lock {name!r} was dropped without a release"
    if is_dropped:
        return "leak", "the client was dropped without being closed"
    return "shutdown", "the client was closed"


class Client:
    def __init__(
        self,
        runtime: Runtime,
        logins: Logins,
        codec: Codec,
        name: str,
        ttl: float,
        timeout: float,
        discovers: bool,
        hook: Hook | None,
        owner: "BaseWarlock",
    ) -> None:
        self.runtime, self.codec, self.hook = runtime, codec, hook
        self._owner = weakref.ref(owner)
        self.members = Members(logins.latest, discovers)
        self.is_closed = False
        # The held locks of each thread or task with their contenders, the latest last.
        self.holds: weakref.WeakKeyDictionary[object, dict[Any, Any]]
        self.holds = weakref.WeakKeyDictionary()
        self._logins, self._name, self._ttl, self._timeout = logins, name, ttl, timeout
        self._processes: dict[int, Process] = {}
        # A hook may refer to its client, so the finalizer of a `Process` must not reach these.
        self._reporters: dict[int, Reporter] = {}
        CLIENTS.add(self)

    @property
    def cluster(self) -> Cluster:
        self.check_open()
        return self._process().cluster

    def reporter(self, hook: Hook) -> Reporter:
        pid = os.getpid()
        return self._reporters.get(pid) or self._reporters.setdefault(pid, Reporter(hook))

    def latest_session(self) -> Session | None:
        """The session that this process has opened last. It may be lost."""
        process = self._processes.get(os.getpid())
        session = process.session if process else None
        return session if session and session.is_open and not self.is_closed else None

    async def session(self, deadline: float = math.inf, *, keep: bool = False) -> Session:
        """The session of this process. One that is lost is replaced.

        With `keep` it lasts until the client is closed, also if the program drops that.
        """
        process, limit = self._process(), now() + self._timeout
        while True:
            with process.mutex:
                self.check_open()
                if not (session := process.session) or not session.use():
                    Keeper(session := Session(process.cluster, self._ttl)).start()
                    process.session = session
                elif session.is_open and not keep:
                    return session
            await session.opened(self.runtime, deadline)
            if session.use(keep=keep):
                KEPT.update([self] if keep else [])
                return session
            if now() > min(limit, deadline) and (loss := session.lease.loss()) != IDLE:
                self.check_open()
                raise Unavailable(f"no session with ttl={self._ttl} lasts: {loss}")

    async def close(self, runtime: Runtime) -> None:
        self.is_closed = True
        process = self._process()
        # A program that keeps a session may drop the client.
        process.close(is_dropped=self._owner() is None and self not in KEPT)
        if process.session:
            await process.session.closed(runtime)
        KEPT.discard(self)
        if reporter := self._reporters.get(os.getpid()):
            await reporter.drain(runtime, self._timeout / 4)

    def check_open(self) -> None:
        if self.is_closed:
            raise RuntimeError("this Warlock client is closed: create a new one")

    def _process(self) -> Process:
        if (pid := os.getpid()) not in self._processes:
            name = self._name or re.sub("[^!-~]", "", f"{socket.gethostname()[:64]}:{pid}")
            process = Process(Cluster(self._logins, self.members, name, self._ttl, self._timeout))
            self._processes.setdefault(pid, process)
            weakref.finalize(self, process.close, is_dropped=True).atexit = False
        return self._processes[pid]


CLIENTS: weakref.WeakSet[Client] = weakref.WeakSet()
KEPT: set[Client] = set()


@atexit.register
def close_clients() -> None:
    for client in list(CLIENTS):
        if not client.is_closed:
            run(client.close(BLOCKING))


class BaseWarlock:
    """What the two classes `Warlock` share."""

    _runtime: ClassVar[Callable[[], Runtime]]

    def __init__(
        self,
        addresses: str | Iterable[str],
        *,
        ttl: float = 10,
        timeout: float = 10,
        name: str | None = None,
        db: int = 0,
        decode_responses: bool = False,
        username: str | None = None,
        password: str | None = None,
        credentials: File | None = None,
        ssl: bool = False,
        ssl_ca_certs: File | None = None,
        ssl_certfile: File | None = None,
        ssl_keyfile: File | None = None,
        discover: bool = True,
        on_event: Hook | None = None,
    ) -> None:
        """Checks the arguments. The client connects when it is entered or first used.

        Args:
            addresses: `host:port` or a URL; several as a list, or with commas.
            ttl: Seconds for which others wait for the locks of a process that has died.
            timeout: Seconds for which a command is repeated while no node serves.
            name: What operators see of this client. The default is `host:pid`.
            credentials: A credentials file, as `warlock-admin` writes it.
            discover: Whether to learn the other nodes from the given ones.
            on_event: Gets a `LockEvent` for each grant, release and loss, on a thread of its own.

        The other arguments are those of `redis.Redis`.
        """
        if on_event is not None and (
            not callable(on_event) or inspect.iscoroutinefunction(on_event)
        ):
            raise TypeError(f"on_event must be a function that is not async, not {on_event!r}")
        pems = {"ca": ssl_ca_certs, "certificate": ssl_certfile, "key": ssl_keyfile}
        user = {"username": username, "password": password}
        self._client = Client(
            type(self)._runtime(),
            Logins(addresses, credentials, db=db, tls=ssl, **user, **pems),
            Codec(decode_responses),
            "" if name is None else arguments.label("name", name),
            arguments.seconds("ttl", ttl, 0.1, DAY),
            arguments.seconds("timeout", timeout, 0.1, DAY),
            arguments.flag("discover", discover),
            on_event,
            self,
        )

    def __repr__(self) -> str:
        return f"<Warlock {','.join(self.addresses)}>"

    def __reduce__(self) -> NoReturn:
        raise TypeError("a client cannot be pickled: create it in the other process, or inherit it")

    @property
    def addresses(self) -> list[str]:
        """The given nodes, and then those that the client has learned of."""
        return [str(node) for node in self._client.members.nodes]
