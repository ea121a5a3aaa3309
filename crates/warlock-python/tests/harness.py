"""Real clusters and child processes for the tests."""

import os
import queue
import re
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

import redis
from typing_extensions import Self

T = TypeVar("T")

ROOT = Path(__file__).parents[3]
WARLOCKD = Path(os.environ.get("WARLOCKD", ROOT / "target/debug/warlockd"))
IS_FULL = "FULL" in os.environ
# Seconds that a test waits for anything. It is no target: machines may be very slow.
PATIENCE = 60
# Options of a client whose locks outlast any stall, and any wait of a test for their release.
STEADY: dict[str, Any] = {"ttl": 3 * PATIENCE, "timeout": PATIENCE}


def eventually(probe: Callable[[], T | None]) -> T:
    """Calls `probe` until its result is true."""
    deadline = time.monotonic() + PATIENCE
    while not (result := probe()):
        assert time.monotonic() < deadline, f"the condition stayed {result!r}"
        time.sleep(0.02)
    return result


class Child:
    """A process that is talked to in lines."""

    def __init__(self, *command: object) -> None:
        self.process = subprocess.Popen(
            [*map(str, command)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.lines: list[str] = []
        self._unheard: queue.Queue[str] = queue.Queue()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.wait()

    def tell(self, line: str) -> None:
        print(line, file=self.process.stdin, flush=True)

    def hear(self) -> str:
        return self._unheard.get(timeout=PATIENCE)

    def ask(self, line: str) -> str:
        self.tell(line)
        return self.hear()

    def wait(self) -> int:
        status = self.process.wait(PATIENCE)
        self._reader.join(PATIENCE)
        return status

    def _read(self) -> None:
        for line in map(str.strip, self.process.stdout or ()):
            self.lines.append(line)
            self._unheard.put(line)
        self._unheard.put("(the output has ended)")


def python(source: str, *arguments: object) -> Child:
    return Child(sys.executable, "-u", "-c", source, *arguments)


@contextmanager
def frozen(*pids: int) -> Iterator[None]:
    with ExitStack() as stack:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
            stack.callback(os.kill, pid, signal.SIGCONT)
        yield


@contextmanager
def base_port() -> Iterator[int]:
    """Reserves the ports of a cluster, in the same way as the Rust tests."""
    for base in range(10_000, 28_000, 500):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as reservation:
            try:
                reservation.bind(f"\0warlock-base-port-{base}")
                for port in (base + 100 * lane + n for lane in range(5) for n in range(3)):
                    socket.create_server(("127.0.0.1", port)).close()
            except OSError:
                continue
            yield base
            return


class Cluster:
    """`warlockd dev`, which restarts nodes that were killed. A node is named by its client port."""

    def __init__(self, nodes: list[int]) -> None:
        self.nodes = nodes
        self.address = f"127.0.0.1:{nodes[0]}"
        self._asked = list(nodes)

    @classmethod
    @contextmanager
    def start(cls, size: int, *options: str) -> Iterator["Cluster"]:
        with base_port() as base, tempfile.TemporaryDirectory() as data:
            layout = ("--nodes", size, "--base-port", base, "--data-dir", data)
            with Child(WARLOCKD, "dev", "--restart", *layout, *options) as supervisor:
                try:
                    eventually(lambda: any(it.startswith("ready ") for it in supervisor.lines))
                    yield cls([*range(base, base + size)])
                finally:
                    supervisor.process.terminate()
                    supervisor.wait()

    def call(self, *command: str | int, node: int | None = None) -> Any:
        """Repeats a command until a node answers it. This does not use the package."""

        def attempt() -> list[Any] | None:
            url = f"redis://127.0.0.1:{node or self._asked[0]}?socket_timeout=2"
            pool = redis.ConnectionPool.from_url(url, protocol=3, decode_responses=True)
            connection: Any = pool.make_connection()
            try:
                connection.send_command(*command)
                return [connection.read_response()]
            except redis.RedisError as error:
                if not re.search("ClusterDown|UNKNOWN|Connection|Timeout|Loading", repr(error)):
                    raise
                self._asked.append(self._asked.pop(0))
                return None
            finally:
                connection.disconnect()

        return eventually(attempt)[0]

    def holders(self, name: str) -> list[dict[str, Any]]:
        return list(self.call("LOCK.INFO", name)["holders"])

    def waiters(self, name: str) -> list[dict[str, Any]]:
        return list(self.call("LOCK.INFO", name)["waiters"])

    def await_waiters(self, name: str, count: int) -> None:
        eventually(lambda: len(self.waiters(name)) == count)

    def await_free(self, name: str) -> None:
        eventually(lambda: name not in self.call("LOCK.LIST"))

    def master(self) -> int:
        """Waits until all nodes serve, and one of them is the master."""

        def masters() -> list[int]:
            for node in self.nodes:
                self.call("SET", "probe", 1, node=node)
            return [node for node in self.nodes if self.call("ROLE", node=node)[0] == "master"]

        return eventually(masters)[0]

    def follower(self) -> int:
        return min(set(self.nodes) - {self.master()})

    def applied_slot(self, node: int) -> int:
        report = self.call("INFO", "replication", node=node)
        return int(re.findall(r"master_repl_offset:(\d+)", report)[0])

    def pid(self, node: int) -> int:
        return int(re.findall(r"process_id:(\d+)", self.call("INFO", "server", node=node))[0])

    def kill(self, node: int) -> None:
        os.kill(self.pid(node), signal.SIGKILL)

    def admin(self, *words: object) -> str:
        command = [WARLOCKD.with_name("warlock-admin"), "--addr", self.address, *words]
        return subprocess.check_output([*map(str, command)], text=True)


class Relay:
    """Leads to a port. Once, it cuts a connection in place of the reply to a certain request."""

    def __init__(self, target: int, own: tuple[str, int] = ("127.0.0.1", 0)) -> None:
        self.doomed: bytes | None = None  # A pattern, until it has matched.
        self.target = target
        self.traffic = bytearray()
        self._ends: list[socket.socket] = []
        self._listener = socket.create_server(own)
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def cut(self) -> None:
        """Ends the present connections."""
        while self._ends:
            with suppress(OSError):
                self._ends.pop().shutdown(socket.SHUT_RDWR)

    def await_traffic(self, pattern: bytes) -> None:
        eventually(lambda: re.search(pattern, bytes(self.traffic)))

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                near, _ = self._listener.accept()
                self._ends.append(near)
                threading.Thread(target=self._carry, args=[near], daemon=True).start()

    def _carry(self, near: socket.socket) -> None:
        is_doomed = False
        with suppress(OSError), near, socket.create_connection(("127.0.0.1", self.target)) as far:
            while data := (source := select.select([near, far], [], [])[0][0]).recv(65536):
                if source is far and is_doomed:
                    return
                if source is near and (pattern := self.doomed) and re.search(pattern, data):
                    is_doomed, self.doomed = True, None
                (far if source is near else near).sendall(data)
                self.traffic += data
