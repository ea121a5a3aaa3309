"""The processes of the cluster that is trained."""

import asyncio
import os
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from wire import HOST, Client, Failure

PATIENCE_SECONDS = 120
LISTENERS = ("client", "peer", "http", "gateway", "etcd")
# An instrumented program is slow, and its machine may be busy. A small log brings snapshots.
SETTINGS = {
    "consensus.lease_ms": "3000",
    "client.request_timeout_ms": "120000",
    "wal.segment_bytes": "8MiB",
    "wal.snapshot_after_bytes": "32MiB",
    "backend.cache_max": "64MiB",
}


def free_ports() -> Iterator[int]:
    """They lie below those of outgoing connections, which could take one during a restart."""
    for port in range(23000, 32000):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((HOST, port))
            except OSError:
                continue
        yield port


class Node:
    def __init__(self, number: int, folder: Path, ports: Iterator[int]) -> None:
        self.number = number
        self.data, self.log = folder / f"n{number}", folder / f"n{number}.log"
        self.ports = {name: next(ports) for name in LISTENERS}
        self.process: subprocess.Popen[bytes] | None = None

    async def connect(self) -> Client:
        return await Client.open(self.ports["client"])

    async def insist(self, command: str, tls: ssl.SSLContext | None = None) -> bytes:
        """Repeats a command until the node is ready for it."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while self.process and self.process.poll() is None:
            try:
                with await Client.open(self.ports["client"], tls) as client:
                    return await client.text(command)
            except (OSError, Failure):
                if time.monotonic() > deadline:
                    raise
                await asyncio.sleep(0.1)
        raise Failure(f"n{self.number} has ended")


class Cluster:
    def __init__(self, program: Path, folder: Path, profiles: Path | None) -> None:
        ports = free_ports()
        self.program, self.profiles = program, profiles
        self.nodes = [Node(number, folder, ports) for number in (1, 2, 3)]

    def start(self, node: Node, settings: dict[str, str]) -> None:
        members = ",".join(f"{it.number}={HOST}:{it.ports['peer']}" for it in self.nodes)
        own = {f"{name}.listen": f"{HOST}:{port}" for name, port in node.ports.items()}
        own |= {"node_id": str(node.number), "data_dir": str(node.data)}
        own["cluster.initial_members"] = members
        flags = [f"--{name}={value}" for name, value in (SETTINGS | own | settings).items()]
        # Other variables could be settings.
        environment = {"PATH": os.environ.get("PATH", "")}
        if self.profiles:
            environment["LLVM_PROFILE_FILE"] = str(self.profiles / "%p.profraw")
        with node.log.open("ab") as log:
            node.process = subprocess.Popen(
                [str(self.program), *flags],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    async def ready(self) -> None:
        """Waits for all nodes, and puts the master first."""
        await asyncio.gather(*(node.insist("SET ready 1") for node in self.nodes))
        while True:
            for node in self.nodes:
                with await node.connect() as client:
                    if b"role:master" in await client.text("INFO replication"):
                        self.nodes = [node, *(it for it in self.nodes if it is not node)]
                        return
            await asyncio.sleep(0.1)

    def stop(self, *nodes: Node) -> None:
        """A process writes its profile only if it ends by itself."""
        running = [(node.number, node.process) for node in nodes if node.process]
        for _, process in running:
            process.terminate()
        for number, process in running:
            if status := process.wait(PATIENCE_SECONDS):
                raise Failure(f"n{number} has ended with status {status}")
            if self.profiles:
                profile = self.profiles / f"{process.pid}.profraw"
                if not profile.exists() or profile.stat().st_size == 0:
                    raise Failure(f"n{number} has written no profile")

    def kill(self) -> None:
        for node in self.nodes:
            if node.process:
                node.process.kill()
                node.process.wait()
