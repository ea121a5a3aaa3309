"""A real cluster for the tests of a program, with the faults that the program should survive."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from importlib import metadata
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import quote

import redis

from . import Warlock

if TYPE_CHECKING:
    from typing_extensions import Self

__all__ = ["Cluster", "ClusterError"]

_T = TypeVar("_T")

# Seconds to wait for anything. The server gives up a start after 60, and says why.
_PATIENCE = 90


class ClusterError(RuntimeError):
    """The test cluster cannot do what was asked."""


class Cluster:
    """An empty cluster on free loopback ports. It runs inside `with`, and leaves nothing behind.

    Args:
        nodes: 1 to 7.
        settings: For every node, such as `{"backend.memory_max": "64mb"}`.
    """

    def __init__(self, nodes: int = 3, settings: Mapping[str, object] | None = None) -> None:
        given = {key: _flag_value(value) for key, value in (settings or {}).items()}
        self._flags = [f"--nodes={nodes}", *(f"--{key}={value}" for key, value in given.items())]
        self._password = given.get("security.password") or given.get("requirepass")
        self._running: _Supervisor | None = None
        self._clients: list[Warlock] = []
        self._is_out = False
        self._last_logs = ""

    def __enter__(self) -> Self:
        if self._running:
            raise ClusterError("the cluster runs already")
        self._running = _Supervisor(self._flags)
        return self

    def __exit__(self, *_: object) -> None:
        supervisor = self._supervisor
        if supervisor.owner != os.getpid():
            return
        try:
            self._last_logs = supervisor.logs()
            while self._clients:
                with suppress(redis.RedisError):
                    self._clients.pop().close()
        finally:
            self._running = None
            supervisor.stop()

    @property
    def addresses(self) -> list[str]:
        """`host:port` of each node, for clients of Warlock or Redis."""
        return list(self._supervisor.ready["clients"])

    @property
    def redis_url(self) -> str:
        """The first node, for `redis.from_url`."""
        return self._redis_url(self.addresses[0])

    @property
    def http_url(self) -> str:
        """The HTTP API of the first node."""
        return self._api_url("gateway")

    @property
    def etcd_url(self) -> str:
        """The etcd API of the first node."""
        return self._api_url("etcd")

    def client(self, **options: Any) -> Warlock:
        """A new client with these options of `Warlock`. It is closed with the cluster."""
        if self._password and "credentials" not in options:
            options.setdefault("password", self._password)
        client = Warlock(self.addresses, **options)
        self._clients.append(client)
        return client

    def kill_master(self) -> None:
        """Kills the master with SIGKILL. Returns when it has restarted, and all nodes serve."""
        master = self._await_service()
        pid = self._supervisor.pids()[master]
        os.kill(pid, signal.SIGKILL)
        self._supervisor.wait("a restart", lambda: self._supervisor.pids()[master] != pid)
        self._await_service()

    @contextmanager
    def outage(self) -> Iterator[None]:
        """No node answers inside the block. After it, all nodes serve again."""
        self._await_service()
        pids = self._supervisor.pids().values()
        self._is_out = True
        try:
            for pid in pids:
                os.kill(pid, signal.SIGSTOP)
            self._supervisor.wait("the nodes to stop", lambda: all(map(_is_stopped, pids)))
            yield
        finally:
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)
            self._is_out = False
            self._await_service()

    def take_away(self, name: str | bytes) -> None:
        """Takes a lock from its holders. Their next guarded command raises `LockLost`."""
        if not self._call(self._await_service(), "LOCK.FORCE", name, "taken away by a test"):
            raise ClusterError(f"nobody holds the lock {name!r}")

    def logs(self) -> str:
        """The end of each node's log, also after the cluster has ended."""
        return self._running.logs() if self._running else self._last_logs

    @property
    def _supervisor(self) -> _Supervisor:
        if not self._running:
            raise ClusterError("the cluster runs only inside `with Cluster() as cluster:`")
        return self._running

    def _redis_url(self, address: str) -> str:
        login = f":{quote(self._password, safe='')}@" if self._password else ""
        return f"redis://{login}{address}"

    def _api_url(self, api: str) -> str:
        if not (url := self._supervisor.ready[api][0]):
            raise ClusterError(f"{api}.listen is off in the settings of this cluster")
        return str(url)

    def _await_service(self) -> int:
        """Waits until every node answers a read, and returns the id of the master."""
        if self._is_out:
            raise ClusterError("no node answers inside outage(): call this before or after it")
        nodes: list[int] = self._supervisor.ready["nodes"]

        def master() -> int | None:
            try:
                for node in nodes:
                    self._call(node, "LOCK.INFO", "warlock:probe")
                masters = [node for node in nodes if self._call(node, "ROLE")[0] == b"master"]
            except (redis.AuthenticationError, redis.exceptions.NoPermissionError) as error:
                raise ClusterError(f"faults need the rights of the user default: {error}") from None
            except redis.RedisError:
                return None
            return masters[0] if len(masters) == 1 else None

        return self._supervisor.wait("all nodes to serve", master)

    def _call(self, node: int, *command: str | bytes) -> Any:
        """Sends a command once. A client of redis-py might repeat it."""
        url = self._redis_url(self.addresses[node - 1])
        pool = redis.ConnectionPool.from_url(url, socket_timeout=_PATIENCE)
        connection: Any = pool.make_connection()
        try:
            connection.send_command(*command)
            return connection.read_response()
        finally:
            connection.disconnect()


class _Supervisor:
    """A `warlockd dev --test`. It cleans up when its input closes, however this process ends."""

    def __init__(self, flags: list[str]) -> None:
        self.owner = os.getpid()
        self.ready: dict[str, Any] = {}
        environment = {k: v for k, v in os.environ.items() if not k.startswith("WARLOCK_")}
        with ExitStack() as stack:
            # Unlike a pipe, a file needs no thread that reads it.
            self._output = stack.enter_context(tempfile.TemporaryFile("a+b"))
            self._process = subprocess.Popen(
                [_program(), "dev", "--test", *flags],
                stdin=subprocess.PIPE,
                stdout=self._output,
                stderr=self._output,
                env=environment,
                # It has to survive a signal to the process group of the tests.
                start_new_session=True,
            )
            _supervisors.add(self)
            stack.callback(self._end_process)
            self.ready = self.wait("the start", lambda: self._events("ready"))[0]
            self.stop = stack.pop_all().close

    def wait(self, what: str, probe: Callable[[], _T | None]) -> _T:
        deadline = time.monotonic() + _PATIENCE
        while not (result := probe()):
            if (status := self._process.poll()) is not None:
                raise ClusterError(f"warlockd has exited with status {status}:\n{self.logs()}")
            if time.monotonic() > deadline:
                raise ClusterError(f"waited {_PATIENCE} s for {what}:\n{self.logs()}")
            time.sleep(0.02)
        return result

    def pids(self) -> dict[int, int]:
        """The latest process of each node."""
        first = dict(zip(self.ready["nodes"], self.ready["pids"], strict=True))
        return first | {event["node"]: event["pid"] for event in self._events("restarted")}

    def logs(self) -> str:
        lines = self._lines()[-20:]
        for path in map(Path, self.ready.get("logs", [])):
            with suppress(OSError), path.open(encoding="utf-8", errors="replace") as log:
                lines += [f"{path.name}:", *(f"  {line.rstrip()}" for line in deque(log, 15))]
        return "\n".join(lines)

    def close_input(self) -> None:
        _supervisors.discard(self)
        if self._process.stdin:
            self._process.stdin.close()

    def _end_process(self) -> None:
        self._process.terminate()
        self.close_input()
        try:
            self._process.wait(_PATIENCE)
        finally:
            self._process.kill()
            if self._process.wait() != 0 and self.ready:
                shutil.rmtree(self.ready["data"], ignore_errors=True)

    def _events(self, kind: str) -> list[dict[str, Any]]:
        events = (json.loads(line) for line in self._lines() if line.startswith("{"))
        return [event for event in events if event["event"] == kind]

    def _lines(self) -> list[str]:
        """The complete lines of the output."""
        file = self._output.fileno()
        return os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace").split("\n")[:-1]


_supervisors: set[_Supervisor] = set()


def _close_inputs() -> None:
    """A forked child must not keep the clusters of its parent alive."""
    for supervisor in list(_supervisors):
        supervisor.close_input()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inputs)


def _program() -> str:
    if named := os.environ.get("WARLOCKD"):
        if not (found := shutil.which(named)):
            raise ClusterError(f"WARLOCKD={named} is not a program: correct or unset it")
        return found
    with suppress(metadata.PackageNotFoundError):
        for file in metadata.files("warlock-server") or []:
            if file.name == "warlockd" and (found := shutil.which(str(file.locate()))):
                return found
    if found := shutil.which("warlockd"):
        return found
    raise ClusterError(
        "there is no warlockd: install warlock-client[testing] on Linux, or set WARLOCKD"
    )


def _flag_value(value: object) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(_flag_value, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def _is_stopped(pid: int) -> bool:
    """A signal stops the threads of a process one by one."""
    try:
        threads = [path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/stat")]
    except OSError:
        return False
    return all(stat.rpartition(") ")[2][:1] in "TtZ" for stat in threads)
