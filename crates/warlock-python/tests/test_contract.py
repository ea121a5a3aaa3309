"""The rules of docs/internals/lock-clients.md. Each scenario hits all clients at once."""

import json
import os
import select
import socket
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from actors import CLIENTS, FORKING, PROGRAMS, TTL, Actor, Admin, port_of
from harness import IS_FULL
from harness.cluster import STEADY, Cluster, frozen
from harness.relay import Relay
from harness.waiting import PATIENCE, eventually


class Stage:
    """Starts actors. Those of one client have one name for their user, lock and counter."""

    def __init__(self, cluster: Cluster, name: str, stack: ExitStack, folder: Path) -> None:
        self.cluster, self._name, self._stack, self._folder = cluster, name, stack, folder
        self.wrapper: list[object] = []

    def actor(self, client: str, addresses: str, **settings: Any) -> Actor:
        name = f"{client}-{self._name}"
        if not (file := settings.pop("credentials", self._folder / name)).exists():
            add_user(self.cluster, name)
            file.write_text(f"user = {name}\npassword = {name}\n")
        settings |= {"name": name, "addresses": addresses, "credentials": str(file)}
        actor = (Admin if client == "admin" else Actor)(client, settings, self.wrapper)
        self._stack.callback(actor.stop)
        return actor

    def cast(self, node: int, clients: Iterable[str] = CLIENTS, **settings: Any) -> list[Actor]:
        """The libraries are given one node, and learn the others."""

        def addresses(client: str) -> str:
            others = set(self.cluster.nodes) - {node} if client == "admin" else ()
            return ",".join(f"127.0.0.1:{port_of(client, it)}" for it in [node, *others])

        return [self.actor(it, addresses(it), discover=True, **settings) for it in clients]

    def relayed(
        self, node: int, clients: Iterable[str] = CLIENTS, **settings: Any
    ) -> dict[Actor, Relay]:
        relays = {
            it: self._stack.enter_context(closing(Relay(port_of(it, node)))) for it in clients
        }
        return {
            self.actor(client, f"127.0.0.1:{it.port}", **settings): it
            for client, it in relays.items()
        }

    def rival(self, actor: Actor) -> Any:
        """Requests the actor's lock, and keeps it."""
        return self.cluster.call("LOCK.ACQUIRE", actor.name, "rival", "PX", 600_000, "QUEUE", 0)

    def await_rival(self, actor: Actor) -> None:
        eventually(lambda: self.rival(actor) != "QUEUED")

    def life_ms(self, actor: Actor) -> int:
        """From the grant to the expiry, so each renewal adds to it."""
        [holder] = self.cluster.holders(actor.name)
        return int(holder["age"] + holder["ttl"])

    def line_up(self, node: int) -> list[tuple[Actor, Actor]]:
        """A holder and a waiter of each client, and a rival behind them."""
        holders, waiters = self.cast(node), self.cast(node)
        acquire(holders)
        for holder, waiter in zip(holders, waiters, strict=True):
            assert holder.counts("1")
            waiter.do("request")
            self.cluster.await_waiters(holder.name, 1)
            self.rival(holder)
        return list(zip(holders, waiters, strict=True))

    def hand_over(self, pairs: list[tuple[Actor, Actor]]) -> None:
        """Each holder still has its lock, and each waiter its position."""

        def one(holder: Actor) -> None:
            assert holder.counts("2") and holder.ask("held") == "true"
            holder.do("release")
            assert waiters[holder].token() and waiters[holder].counts("3")

        at_once(one, waiters := dict(pairs))


def at_once(scenario: Callable[[Actor], object], actors: Iterable[Actor]) -> None:
    with ThreadPoolExecutor(len(CLIENTS)) as pool:
        list(pool.map(scenario, actors))


def add_user(cluster: Cluster, name: str) -> None:
    cluster.call("ACL", "SETUSER", name, "on", f">{name}", "~*", "&*", "+@all", "-@admin")


def acquire(actors: Iterable[Actor]) -> None:
    for actor in actors:
        actor.do("request")
    for actor in actors:
        actor.token()


def acquire_briefly(actors: Iterable[Actor]) -> None:
    """The machine may stall for longer than this TTL, so a grant may be lost when it arrives."""

    def is_granted(actor: Actor) -> bool:
        actor.do("request")
        answer = actor.ask("token")
        assert answer.isdigit() or answer == "lost", (actor, answer)
        return answer != "lost"

    for actor in actors:
        actor.do("idle")
    at_once(lambda actor: eventually(partial(is_granted, actor)), actors)


@pytest.fixture
def stage(cluster: Cluster, name: str, stack: ExitStack, tmp_path: Path) -> Stage:
    return Stage(cluster, name, stack, tmp_path)


@pytest.fixture(scope="module")
def alone() -> Iterator[Cluster]:
    with Cluster(1, {"gateway.hosts": "locks.test"}) as started:
        yield started


@pytest.mark.parametrize("own_node", [Cluster.master, Cluster.follower][: 2 if IS_FULL else 1])
def test_master_killed(cluster: Cluster, stage: Stage, own_node: Callable[[Cluster], int]) -> None:
    pairs = stage.line_up(own_node(cluster))
    # The waiters are too slow to ask again before their turn could pass.
    with frozen(*(waiter.child.process.pid for _, waiter in pairs)):
        cluster.kill(cluster.master())
        cluster.master()
    stage.hand_over(pairs)


@pytest.mark.parametrize("own_node", [Cluster.master, Cluster.follower][: 2 if IS_FULL else 1])
def test_own_node_frozen_and_event_loop_blocked(
    cluster: Cluster, stage: Stage, own_node: Callable[[Cluster], int]
) -> None:
    pairs = stage.line_up(node := own_node(cluster))
    for holder, _ in pairs:
        holder.do("block")
    lives = {holder: stage.life_ms(holder) for holder, _ in pairs}
    with frozen(cluster.pid(node)):
        eventually(lambda: all(stage.life_ms(it) > ms + 1000 for it, ms in lives.items()))
        for holder in lives:
            holder.do("idle")
        stage.hand_over(pairs)


def test_client_paused_beyond_its_ttl(cluster: Cluster, stage: Stage) -> None:
    acquire_briefly(actors := stage.cast(cluster.master(), ttl=2))
    with frozen(*(actor.child.process.pid for actor in actors)):
        for actor in actors:
            cluster.await_free(actor.name)
            if isinstance(actor, Admin):
                actor.await_loss()
            else:
                actor.child.tell("held")
    for actor in actors:
        assert isinstance(actor, Admin) or actor.child.hear() == "false"
        assert actor.counts("lost")
        assert cluster.call("GET", actor.name) is None


def test_address_leads_to_another_cluster(cluster: Cluster, stage: Stage, alone: Cluster) -> None:
    """The holder is cut off, so its clock alone reports the loss."""
    sessions = {*alone.call("SESSION.LIST")}
    acquire_briefly(relays := stage.relayed(cluster.master(), ttl=2))
    for actor, relay in relays.items():
        add_user(alone, actor.name)
        relay.target = port_of(actor.client, alone.nodes[0])
        relay.cut()

    def one(actor: Actor) -> None:
        stage.await_rival(actor)
        if isinstance(actor, Admin):
            return actor.await_loss()
        assert actor.ask("held") == "false"
        # Some clients fail at once, and others go on looking for their own cluster.
        relays[actor].traffic.clear()
        actor.child.tell("request")
        if actor.client in ("rust", "node"):
            relays[actor].await_traffic(b"(?s)(cluster_id.*?){4}|POST.*other-cluster")
        else:
            assert actor.child.hear() == "ok" and "another cluster" in actor.ask("token")

    at_once(one, relays)
    assert {*alone.call("SESSION.LIST")} <= sessions


def test_reply_lost_and_nothing_left_behind(stage: Stage, alone: Cluster) -> None:
    stage.cluster, threads = alone, {}
    for actor, relay in stage.relayed(alone.nodes[0]).items():
        actor.do("idle")
        if not isinstance(actor, Admin):
            actor.do("idle")  # Whatever reads the lines has started by now.
            threads[actor] = actor.threads()
        relay.doomed = b"LOCK.ACQUIRE"
        acquire([actor])
        assert relay.doomed is None, actor
        if not isinstance(actor, Admin):
            relay.doomed = b"LOCK.GUARD"
            assert actor.counts("1") and relay.doomed is None
            assert alone.call("GET", actor.name) == "1"
        relay.doomed = b"LOCK.RELEASE|SESSION.CLOSE|DELETE /v1/sessions"
        actor.do("release")
        assert relay.doomed is None, actor
        alone.await_free(actor.name)
        actor.do("drop")
    eventually(lambda: all(actor.threads() <= before for actor, before in threads.items()))
    acquire(threads)


def test_sections_count_once_through_lost_replies_and_a_kill(
    cluster: Cluster, stage: Stage
) -> None:
    def add(actor: Actor) -> None:
        counts[actor.name].append(int(actor.ask("add")))

    master, follower = cluster.master(), cluster.follower()
    relays = stage.relayed(follower, PROGRAMS)
    actors = [*relays, *stage.cast(master, PROGRAMS)]
    counts: dict[str, list[int]] = {it.name: [] for it in relays}
    for relay in relays.values():
        relay.doomed = b"LOCK.RELEASE"
    with ThreadPoolExecutor(len(actors)) as pool:
        list(pool.map(add, actors))
        rounds = [pool.submit(lambda it: [*map(add, 20 * [it])], it) for it in actors]
        cluster.kill(master)
        for it in rounds:
            it.result()
    assert not any(relay.doomed for relay in relays.values())
    for name, seen in counts.items():
        assert sorted(seen) == [*range(1, 43)] and cluster.call("GET", name) == "42"


def test_no_write_of_unknown_outcome_follows_a_guarded_read(stage: Stage, alone: Cluster) -> None:
    def one(actor: Actor) -> None:
        acquire([actor])
        assert actor.counts("1")
        relays[actor].withheld = b"INCR"
        assert actor.counts("unknown") and actor.ask("read") == "1"
        actor.do("release")
        assert actor.ask("add") == "unknown"
        acquire([actor])
        assert actor.ask("read") == "1"
        relays[actor].withheld = None
        relays[actor].resume()
        assert actor.counts("2")

    stage.cluster = alone
    at_once(one, relays := stage.relayed(alone.nodes[0], PROGRAMS, timeout=6, ttl=120))


def test_a_section_takes_two_slots(stage: Stage, alone: Cluster) -> None:
    """Renewals and disconnects take slots too, so the cheapest section counts."""

    def slots(actor: Actor) -> int:
        before = alone.applied_slot(node)
        assert actor.ask("add").isdigit()
        return alone.applied_slot(node) - before

    stage.cluster, [node] = alone, alone.nodes
    for actor in stage.cast(node, PROGRAMS, **STEADY):
        assert any(slots(actor) == 2 for _ in range(20)), actor


def test_waiter_is_told_and_closing_withdraws_it(stage: Stage, alone: Cluster) -> None:
    stage.cluster = alone
    for actor, relay in stage.relayed(alone.nodes[0], **STEADY).items():
        token = stage.rival(actor)
        actor.do("request")
        relay.await_traffic(b"subscribe|listening")
        relay.await_traffic(b"(?s)NOTIFY.*QUEUED")
        alone.call("LOCK.RELEASE", actor.name, token)
        relay.await_traffic(b"granted %d " % actor.token())
        actor.do("release")

        stage.await_rival(actor)
        actor.do("request")
        alone.await_waiters(actor.name, 1)
        actor.do("close")
        assert actor.ask("token") == "lost"
        alone.await_waiters(actor.name, 0)


def test_hand_over_to_a_waiter_on_a_follower_takes_one_slot(cluster: Cluster, stage: Stage) -> None:
    """Renewals and disconnects take slots too, so the cheapest hand-over counts."""
    master, follower = cluster.master(), cluster.follower()

    def slots(name: str, request: Callable[[], object], await_grant: Callable[[], object]) -> int:
        cluster.await_free(name)
        token = cluster.call("LOCK.ACQUIRE", name, "rival", "PX", 600_000, node=master)
        request()
        cluster.await_waiters(name, 1)
        before = cluster.applied_slot(master)
        # A release through the waiter's own node would spare even a blocked client the offer.
        cluster.call("LOCK.RELEASE", name, token, node=master)
        await_grant()
        return cluster.applied_slot(master) - before

    def takes_one_slot(actor: Actor) -> bool:
        count = slots(actor.name, partial(actor.do, "request"), actor.token)
        actor.do("release")
        return count == 1

    for actor in stage.cast(follower, **STEADY):
        assert any(takes_one_slot(actor) for _ in range(20)), actor

    # The same count finds the offer to a client that blocks.
    with socket.create_connection(("127.0.0.1", follower), PATIENCE) as blocked:
        request = partial(blocked.sendall, b"LOCK.ACQUIRE blocked me PX 1 BLOCK 0\r\n")
        assert slots("blocked", request, partial(blocked.recv, 64)) > 1


def test_lock_forced(cluster: Cluster, stage: Stage) -> None:
    acquire(actors := stage.cast(cluster.master(), ttl=TTL // 2))
    for actor in actors:
        assert isinstance(actor, Admin) or "FENCED token 1 " in actor.ask("misuse")
        assert actor.ask("held") == "true"
        cluster.call("LOCK.FORCE", actor.name, "a test")
        stage.await_rival(actor)
    for actor in actors:
        actor.await_loss()
        assert actor.counts("lost")
        actor.ask("release")
        assert cluster.holders(actor.name)[0]["owner"] == "rival"


def test_right_revoked(cluster: Cluster, stage: Stage) -> None:
    pairs = stage.line_up(cluster.master())
    for holder, _ in pairs:
        cluster.call("ACL", "SETUSER", holder.name, "resetkeys")
    for holder, waiter in pairs:
        assert waiter.ask("token") == "denied"
        assert holder.counts("denied", "lost")
        if holder.client == "node":
            holder.await_loss()  # It takes the lock for revoked, which must not skip the release.
        holder.ask("release")
    # A lock that its holder has let go must not be renewed for ever.
    for holder, _ in pairs:
        stage.await_rival(holder)
        assert isinstance(holder, Admin) or cluster.call("GET", holder.name) == "1"


def test_block_broken_off_and_child_forked(cluster: Cluster, stage: Stage) -> None:
    def one(actor: Actor) -> None:
        actor.do("fail")
        assert actor.ask("held") == "false"
        acquire([actor])
        if actor.client in FORKING:
            actor.do("fork")
        assert actor.counts("1")

    at_once(one, stage.cast(cluster.master(), set(PROGRAMS) - {"rust"}, **STEADY))


def test_longest_hold(cluster: Cluster, stage: Stage) -> None:
    def one(actor: Actor) -> None:
        acquire([actor])

        def is_told() -> bool:
            has_passed_on = stage.rival(actor) != "QUEUED"
            is_held = actor.ask("held") == "true"
            assert not (has_passed_on and is_held)
            return not is_held

        eventually(is_told)
        assert actor.counts("lost")
        stage.await_rival(actor)
        assert actor.ask("release") == ("ok" if actor.client == "node" else "lost")

    for actor in (actors := stage.cast(cluster.master(), ttl=10, max_hold=1)):
        actor.do("idle")
    at_once(one, actors)


def test_shortest_hold(cluster: Cluster, stage: Stage) -> None:
    acquire(actors := stage.cast(cluster.master(), ["admin"], min_hold=600))
    [admin] = actors
    admin.child.tell("")
    admin.await_loss()
    age = cluster.holders(admin.name)[0]["age"]
    eventually(lambda: cluster.holders(admin.name)[0]["age"] > age + 300)
    admin.do("close")
    assert admin.child.wait() == 0
    acquire(actors := stage.cast(cluster.master(), ["admin"], min_hold=0.1))
    actors[0].do("release")


@pytest.mark.skipif(os.geteuid() != 0, reason="a hosts file of its own needs root")
def test_first_address_of_a_name_hangs(
    stage: Stage, alone: Cluster, stack: ExitStack, tmp_path: Path
) -> None:
    # The resolver puts 127.0.0.1 first, because that is also the source address.
    (hosts := tmp_path / "hosts").write_text("127.0.0.1 locks.test\n127.0.0.2 locks.test\n")
    script = 'mount --bind "$0" /etc/hosts && RESOLV_MULTI=on exec "$@"'
    stage.cluster, stage.wrapper = alone, ["unshare", "--mount", "sh", "-c", script, hosts]
    silent = {}
    for client in CLIENTS:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        port = listener.getsockname()[1]
        stack.callback(Relay(port_of(client, alone.nodes[0]), ("127.0.0.2", port)).close)
        silent[stage.actor(client, f"locks.test:{port}")] = listener

    def one(actor: Actor) -> None:
        actor.do("request")
        eventually(lambda: alone.holders(actor.name))
        assert actor.token() and actor.counts("1")
        assert select.select([silent[actor]], [], [], 0)[0], "it has tried the first address"

    at_once(one, silent)


def test_ca_and_password_replaced(stage: Stage, stack: ExitStack, tmp_path: Path) -> None:
    alone = stack.enter_context(Cluster(1))
    root, file = tmp_path / "root", tmp_path / "app"
    admin = partial(alone.admin, "--timeout", PATIENCE, "--credentials", root)

    def issue(password: str) -> None:
        admin("exec", "ACL", "SETUSER", "app", "on", f">{password}", "~*", "&*", "+@all")
        file.write_text(f"user = app\npassword = {password}\n[ca]\n{admin('cert', 'ca')}")

    alone.admin("secure", "init", "--out", root)
    issue("old")
    acquire(relays := stage.relayed(alone.nodes[0], credentials=file, **STEADY))
    admin("cert", "rotate-ca")
    issue("new")
    admin("cert", "rotate-ca", "--finish")
    admin("exec", "ACL", "SETUSER", "app", "<old")
    for actor, relay in relays.items():
        relay.cut()
        assert actor.counts("1")
        actor.do("release")
        assert b"LOCK" not in relay.traffic
    eventually(lambda: not json.loads(admin("--json", "locks"))["locks"])
