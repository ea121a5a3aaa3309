"""Runs a mixed load on three nodes, for the profile-guided optimisation of scripts/dist.

The compiler optimises for size what the load leaves out, so it covers what users run. It shares
nothing with the benchmarks, which would otherwise measure their own training.
"""

import argparse
import asyncio
import hashlib
import os
import shutil
import ssl
import sys
import time
from collections.abc import Awaitable, Callable
from itertools import count as counting
from pathlib import Path
from random import Random
from typing import TypeVar

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests"))

import dialogues
import etcd_api
import http_api
import mixes
from harness.network import PORTS
from harness.processes import supervised
from nodes import Cluster
from wire import Client, Connection, Failure

Opened = TypeVar("Opened", bound=Connection)
Role = Callable[[Opened, Random, int], Awaitable[None]]

# Only a cluster that hangs takes this long for a step.
STEP_SECONDS = 900
PASSWORD = "only-for-the-training"


def sender(mix: mixes.Mix, depth: int = 1) -> Role[Client]:
    async def send(client: Client, chance: Random, count: int) -> None:
        for batch in mixes.batches(mix, chance, count, depth):
            await client.pipeline(batch)

    return send


class Training:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.seeds = cluster, counting()
        self.tls: ssl.SSLContext | None = None
        self.greeting: list[str] = []

    async def run(
        self, kind: type[Opened], port: str, role: Role[Opened], clients: int, count: int
    ) -> None:
        """Of every five clients, the first three use the master."""

        async def one(place: int, chance: Random) -> None:
            node = self.cluster.nodes[max(0, place % 5 - 2)]
            with await kind.open(node.host, PORTS[port], self.tls) as connection:
                if isinstance(connection, Client):
                    await connection.pipeline(self.greeting)
                await role(connection, chance, count)

        await asyncio.gather(*(one(place, Random(next(self.seeds))) for place in range(clients)))

    async def resp(self, role: Role[Client], clients: int, count: int) -> None:
        await self.run(Client, "client", role, clients, count)

    async def start(self) -> None:
        for node in self.cluster.nodes:
            self.cluster.start(node, {})
        await self.cluster.ready()

    async def pipelines(self) -> None:
        await self.resp(sender(mixes.writes, 40), 10, 6000)
        await self.resp(sender(mixes.reads, 40), 10, 9000)
        await self.resp(sender(mixes.cache, 24), 20, 2000)
        await self.resp(sender(mixes.everything, 30), 10, 5000)

    async def lone_clients(self) -> None:
        for mix in (mixes.writes, mixes.reads, mixes.everything):
            await self.resp(sender(mix), 1, 1200)
        await self.resp(dialogues.free_locks, 1, 100)
        await self.resp(dialogues.library_locks, 1, 200)
        with await self.cluster.nodes[1].connect() as client:
            await sender(mixes.cache)(client, Random(next(self.seeds)), 1200)

    async def many_clients(self) -> None:
        await self.resp(sender(mixes.writes), 35, 350)
        await self.resp(sender(mixes.reads), 35, 350)
        await self.resp(sender(mixes.everything), 35, 250)
        self.greeting = ["HELLO 3", "CLIENT SETINFO LIB-NAME training", "CLIENT SETNAME web"]
        await self.resp(sender(mixes.everything, 3), 100, 40)
        self.greeting = []

    async def locks(self) -> None:
        await self.resp(dialogues.free_locks, 30, 100)
        await self.resp(dialogues.many_locks, 10, 50)
        await self.resp(dialogues.contended_locks, 15, 100)

    async def scripts(self) -> None:
        await self.resp(dialogues.library_locks, 30, 150)
        await self.resp(dialogues.jobs, 15, 30)

    async def messages(self) -> None:
        with await self.cluster.nodes[0].connect() as client:
            await client.ask("XGROUP CREATE sales all 0 MKSTREAM")
        roles = (dialogues.consumer, dialogues.producer)
        await asyncio.gather(*(self.resp(role, 10, 80) for role in roles))
        listeners = [await node.connect() for node in self.cluster.nodes * 2]
        for place, listener in enumerate(listeners):
            await listener.ask("SUBSCRIBE news:today" if place else "PSUBSCRIBE news:*")
        receiving = (dialogues.subscriber(listener, 5 * 100) for listener in listeners)
        await asyncio.gather(self.resp(dialogues.publisher, 5, 100), *receiving)
        for listener in listeners:
            listener.writer.close()

    async def http(self) -> None:
        await self.run(http_api.Http, "gateway", http_api.application, 15, 60)
        await self.run(http_api.Http, "http", http_api.monitor, 1, 1)

    async def etcd(self) -> None:
        await self.run(etcd_api.Grpc, "etcd", etcd_api.store, 1, 100)
        await self.run(etcd_api.Grpc, "etcd", etcd_api.store, 20, 80)
        await self.run(etcd_api.Grpc, "etcd", etcd_api.controller, 15, 100)
        await self.run(etcd_api.Grpc, "etcd", etcd_api.compactor, 1, 500)

    async def snapshot_and_restart(self) -> None:
        master, _, follower = self.cluster.nodes
        self.cluster.stop(follower)
        with await master.connect() as client:
            await client.ask("WARLOCK SNAPSHOT")
            await sender(mixes.everything, 100)(client, Random(next(self.seeds)), 5000)
        self.cluster.start(follower, {})
        await self.cluster.ready()

    async def tls_and_users(self) -> None:
        digest = hashlib.sha256(PASSWORD.encode()).hexdigest()
        with await self.cluster.nodes[0].connect() as client:
            await client.ask(f"WARLOCK SECURE INIT {digest} admin")
            await client.ask(f"AUTH admin {PASSWORD}")
            await client.ask(f"ACL SETUSER app on #{digest} ~user:* ~[a-z]* &* +@all -@admin")
        authority = await self.cluster.nodes[0].insist("WARLOCK CERT CA")
        self.tls = ssl.create_default_context(cadata=authority.decode())
        await asyncio.gather(*(node.insist("PING", self.tls) for node in self.cluster.nodes))
        # After a restart, no link between the nodes changes to TLS under the load.
        await self.restart([{}] * 3)
        await asyncio.gather(*(node.insist("PING", self.tls) for node in self.cluster.nodes))
        self.greeting = [f"AUTH app {PASSWORD}"]
        await self.resp(sender(mixes.cache), 20, 250)
        await self.resp(sender(mixes.cache, 24), 10, 1500)
        await self.resp(sender(mixes.everything, 8), 10, 500)
        await self.resp(dialogues.free_locks, 10, 40)
        await self.resp(dialogues.jobs, 5, 10)
        await self.run(http_api.Http, "gateway", http_api.application, 5, 20)
        self.tls.set_alpn_protocols(["h2"])
        await self.run(etcd_api.Grpc, "etcd", etcd_api.controller, 10, 50)
        self.tls, self.greeting = None, []

    async def disk_backend(self) -> None:
        await self.restart([{"backend.kind": kind} for kind in ("disk", "disk", "ordered")])
        await self.resp(sender(mixes.cache, 24), 10, 1500)
        await self.resp(sender(mixes.everything, 8), 10, 500)
        await self.run(etcd_api.Grpc, "etcd", etcd_api.store, 10, 30)
        await self.run(etcd_api.Grpc, "etcd", etcd_api.controller, 10, 30)

    async def restart(self, settings: list[dict[str, str]]) -> None:
        self.cluster.stop(*self.cluster.nodes)
        for node, own in zip(self.cluster.nodes, settings, strict=True):
            self.cluster.start(node, own)
        await self.cluster.ready()

    async def all(self) -> None:
        steps = [self.start, self.pipelines, self.lone_clients, self.many_clients, self.locks]
        steps += [self.scripts, self.messages, self.http, self.etcd, self.snapshot_and_restart]
        steps += [self.tls_and_users, self.disk_backend]
        began = time.monotonic()
        for number, step in enumerate(steps, 1):
            what, seconds = step.__name__.replace("_", " "), time.monotonic() - began
            print(f"training: {number}/{len(steps)} at {seconds:.0f} s: {what}", file=sys.stderr)
            await asyncio.wait_for(step(), STEP_SECONDS)
        self.cluster.stop(*self.cluster.nodes)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("warlockd", type=Path)
    parser.add_argument("folder", type=Path, help="a new directory, which stays after a failure")
    parser.add_argument("--profiles", type=Path, help="where each process must leave a profile")
    arguments = parser.parse_args()
    folder = arguments.folder.resolve()
    folder.mkdir(parents=True)
    profiles = arguments.profiles and arguments.profiles.resolve()
    cluster = Cluster(arguments.warlockd.resolve(), profiles)
    os.chdir(folder)
    try:
        with supervised():
            asyncio.run(Training(cluster).all())
    except (AssertionError, Failure, OSError, EOFError) as error:
        sys.exit(f"training: {error!r}\ntraining: the logs of the nodes are in {folder}")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
