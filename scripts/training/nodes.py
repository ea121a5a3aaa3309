"""The cluster that is trained. It runs in the working directory."""

import asyncio
import ssl
import time
from pathlib import Path

from harness.network import MACHINES, PORTS, Loopback
from harness.nodes import Nodes
from harness.processes import ENVIRONMENT, PROCESSES, stop
from harness.waiting import LONG_PATIENCE
from wire import Client, Failure

# An instrumented program is slow, and its machine may be busy. A small log brings snapshots.
SETTINGS = {
    "consensus.lease_ms": 3000,
    "client.request_timeout_ms": 120_000,
    "wal.segment_bytes": 8 << 20,
    "wal.snapshot_after_bytes": 32 << 20,
    "backend.cache_max": 64 << 20,
}


class Node:
    def __init__(self, machine: int, host: str) -> None:
        self.machine, self.name, self.host = machine, f"m{machine}", host

    async def connect(self, tls: ssl.SSLContext | None = None) -> Client:
        return await Client.open(self.host, PORTS["client"], tls)

    async def insist(self, command: str, tls: ssl.SSLContext | None = None) -> bytes:
        """Repeats a command until the node is ready for it."""
        deadline = time.monotonic() + LONG_PATIENCE
        while PROCESSES[self.name].poll() is None:
            try:
                with await self.connect(tls) as client:
                    return await client.text(command)
            except (OSError, Failure):
                if time.monotonic() > deadline:
                    raise
                await asyncio.sleep(0.1)
        raise Failure(f"{self.name} has ended")


class Cluster:
    def __init__(self, program: Path, profiles: Path | None) -> None:
        self.program, self.profiles = program, profiles
        self.machines = Nodes(Loopback(), SETTINGS)
        self.nodes = [Node(it, self.machines.network.host(it)) for it in MACHINES]
        if profiles:
            ENVIRONMENT["LLVM_PROFILE_FILE"] = str(profiles / "%p.profraw")

    def start(self, node: Node, settings: dict[str, str]) -> None:
        self.machines.settings[node.machine] |= settings
        self.machines.start(node.machine, self.program)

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
        pids = {it.name: PROCESSES[it.name].pid for it in nodes}
        stop(*pids)
        for name, pid in pids.items():
            profile = self.profiles and self.profiles / f"{pid}.profraw"
            if profile and not (profile.exists() and profile.stat().st_size):
                raise Failure(f"{name} has written no profile")
