"""What the files `test_contract_*.py` share. Each scenario hits all clients at once.

The tests check the rules of docs/internals/lock-clients.md.
"""

import json
import os
import socket
import traceback
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from actors import CLIENTS, Actor, Admin, port_of
from harness.cluster import Cluster
from harness.relay import Relay
from harness.waiting import eventually

# The shortest TTL that outlasts the stalls of a busy machine.
SHORT_TTL = 12
ANY_PORT = ("127.0.0.1", 0)
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="a mount namespace needs root")


class Stage:
    """Starts actors. Those of one client have one name for their user, lock and counter."""

    def __init__(self, cluster: Cluster, name: str, stack: ExitStack, folder: Path) -> None:
        self.cluster, self._name, self.stack, self.folder = cluster, name, stack, folder
        self.wrapper: list[object] = []

    def actor(self, client: str, addresses: str, **settings: Any) -> Actor:
        name = f"{client}-{self._name}"
        if not (file := settings.pop("credentials", self.folder / name)).exists():
            add_user(self.cluster, name)
            file.write_text(f"user = {name}\npassword = {name}\n")
        settings |= {"name": name, "addresses": addresses, "credentials": str(file)}
        actor = (Admin if client == "admin" else Actor)(client, settings, self.wrapper)
        self.stack.callback(actor.stop)
        return actor

    def cast(
        self, node: int | None = None, clients: Iterable[str] = CLIENTS, **settings: Any
    ) -> list[Actor]:
        """Starts actors that are each given one node. By default they find the others."""
        ports = {it: port_of(it, node or self.cluster.nodes[0]) for it in clients}
        return [self.actor(it, f"127.0.0.1:{ports[it]}", discover=None, **settings) for it in ports]

    def relay(self, client: str, node: int | None = None, own: tuple[str, int] = ANY_PORT) -> Relay:
        target = port_of(client, node or self.cluster.nodes[0])
        relay = self.stack.enter_context(closing(Relay(target, own)))
        if client == "admin":
            # The command always looks for other nodes, and must find no way around the relay.
            closed = self.stack.enter_context(socket.socket())
            closed.bind(ANY_PORT)
            relay.advertised_port = closed.getsockname()[1]
        return relay

    def relayed(
        self,
        node: int | None = None,
        clients: Iterable[str] = CLIENTS,
        host: str = "127.0.0.1",
        **settings: Any,
    ) -> dict[Actor, Relay]:
        relays = {it: self.relay(it, node) for it in clients}
        return {
            self.actor(it, f"{host}:{relays[it].port}", **settings): relays[it] for it in relays
        }

    def rival(self, actor: Actor) -> Any:
        """Requests the actor's lock, and keeps it."""
        return self.cluster.call("LOCK.ACQUIRE", actor.name, "rival", "PX", 600_000, "QUEUE", 0)

    def await_rival(self, actor: Actor) -> None:
        eventually(lambda: self.rival(actor) != "QUEUED")

    def release_rival(self, actor: Actor) -> None:
        self.cluster.call("LOCK.RELEASE", actor.name, self.rival(actor))

    def queue(self, actor: Actor, request: str = "request") -> None:
        """Makes the actor wait behind the rival."""
        self.await_rival(actor)
        actor.do(request)
        self.cluster.await_waiters(actor.name, 1)

    def life_ms(self, actor: Actor) -> int:
        """The time from the grant to the expiry, which each renewal extends."""
        holders = self.cluster.holders(actor.name)
        assert holders, (actor, "has lost its lock")
        return int(holders[0]["age"] + holders[0]["ttl"])

    def await_renewal(self, actor: Actor) -> None:
        before = self.life_ms(actor)
        eventually(lambda: self.life_ms(actor) > before + 1000, f"a renewal of {actor}")

    def end_of(self, actor: Actor, token: int) -> Any:
        """Waits until the history has a hold among the lost ones, and returns its end."""

        def ends() -> list[Any]:
            history = json.loads(self.cluster.call("LOCK.HISTORY", actor.name, "LOST"))
            return [it["ended"] for it in history["holds"] if it["token"] == token]

        return eventually(ends, f"a lost hold of {actor} in the history")[0]

    def line_up(self, node: int | None = None, **settings: Any) -> list[tuple[Actor, Actor]]:
        """A holder and a waiter of each client, and a rival behind them."""
        holders, waiters = self.cast(node, **settings), self.cast(node, **settings)
        acquire(holders)
        for holder, waiter in zip(holders, waiters, strict=True):
            assert holder.counts("1")
            waiter.do("request")
            self.cluster.await_waiters(holder.name, 1)
            self.rival(holder)
        return list(zip(holders, waiters, strict=True))

    def hand_over(self, pairs: list[tuple[Actor, Actor]]) -> None:
        """Checks that each holder still has its lock, and each waiter its position."""

        def one(holder: Actor) -> None:
            assert holder.counts("2") and holder.ask("held") == "true", holder
            holder.do("release")
            assert waiters[holder].token() and waiters[holder].counts("3"), waiters[holder]

        at_once(one, waiters := dict(pairs))


def at_once(scenario: Callable[[Actor], object], actors: Iterable[Actor]) -> None:
    """Runs a scenario for all actors side by side, and reports each one that fails."""
    with ThreadPoolExecutor(2 * len(CLIENTS)) as pool:
        runs = {actor: pool.submit(scenario, actor) for actor in actors}
    reports = [
        f"{actor}\n{''.join(traceback.format_exception(error)[2:])}"
        for actor, run in runs.items()
        if (error := run.exception())
    ]
    if reports:
        pytest.fail("\n".join(reports), pytrace=False)


def add_user(cluster: Cluster, name: str) -> None:
    """The user has the keys that begin with its name, and no channel."""
    rules = ["on", f">{name}", f"~{name}*", "resetchannels", "+@all", "-@admin"]
    cluster.call("ACL", "SETUSER", name, *rules)


def acquire(actors: Iterable[Actor]) -> None:
    for actor in actors:
        actor.do("request")
    for actor in actors:
        actor.token()


def acquire_briefly(actors: Iterable[Actor]) -> dict[Actor, int]:
    """The machine may stall for longer than a short hold, so a grant may be lost on arrival."""
    tokens: dict[Actor, int] = {}

    def is_granted(actor: Actor) -> bool:
        actor.do("request")
        if (answer := actor.ask("token")) != "lost":
            tokens[actor] = int(answer)
        return actor in tokens

    for actor in actors:
        actor.do("idle")
    at_once(lambda actor: eventually(partial(is_granted, actor)), actors)
    return tokens
