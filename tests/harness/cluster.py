"""The shipped test cluster, with a view of each node."""

import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import redis
from warlock_client import testing

from . import ADMIN
from .waiting import PATIENCE, eventually

# Options of a client whose locks outlast any stall, and any wait of a test for their release.
STEADY: dict[str, Any] = {"ttl": 3 * PATIENCE, "timeout": PATIENCE}


@contextmanager
def frozen(*pids: int) -> Iterator[None]:
    with ExitStack() as stack:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
            stack.callback(os.kill, pid, signal.SIGCONT)
        eventually(lambda: all(map(testing._is_stopped, pids)))
        yield


class Cluster(testing.Cluster):
    """It restarts nodes that were killed. A node is named by its client port."""

    @property
    def address(self) -> str:
        return self.addresses[0]

    @property
    def nodes(self) -> list[int]:
        return [int(it.rpartition(":")[2]) for it in self.addresses]

    def call(self, *command: str | int, node: int | None = None) -> Any:
        """Asks this node, or one that runs, without the client of the package.

        It repeats a command only after the errors of a failover or a restart.
        """

        def attempt() -> list[Any] | None:
            pids = zip(self.nodes, self._supervisor.pids().values(), strict=True)
            running = (port for port, pid in pids if not testing._is_stopped(pid))
            if not (port := node or next(running, None)):
                return None
            url = f"redis://127.0.0.1:{port}?socket_timeout={PATIENCE}"
            pool = redis.ConnectionPool.from_url(url, protocol=3, decode_responses=True)
            connection: Any = pool.make_connection()
            try:
                connection.send_command(*command)
                return [connection.read_response()]
            except redis.RedisError as error:
                if not re.search("ClusterDown|UNKNOWN|Connection|Loading", repr(error)):
                    raise
                return None
            finally:
                connection.disconnect()

        return eventually(attempt, f"an answer to {command}")[0]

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
        command = [ADMIN, "--addr", self.address, *words]
        return subprocess.check_output([*map(str, command)], text=True)
