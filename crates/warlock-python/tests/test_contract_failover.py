"""Clients keep their locks when nodes fail, and keep to their cluster."""

import select
import socket
from collections.abc import Callable

import pytest
from actors import CLIENTS, Actor, Admin, port_of
from harness import IS_FULL
from harness.cluster import Cluster, frozen
from stage import Stage, acquire_briefly, add_user, at_once, needs_root

OWN_NODES = [Cluster.master, Cluster.follower][: 2 if IS_FULL else 1]


@pytest.mark.parametrize("own_node", OWN_NODES)
def test_master_killed(cluster: Cluster, stage: Stage, own_node: Callable[[Cluster], int]) -> None:
    pairs = stage.line_up(own_node(cluster))
    # The waiters are too slow to repeat their requests before their turn could pass.
    with frozen(*(waiter.pid for _, waiter in pairs)):
        cluster.kill(cluster.master())
        cluster.master()
    stage.hand_over(pairs)


@pytest.mark.parametrize("own_node", OWN_NODES)
def test_only_known_node_frozen_and_event_loop_blocked(
    cluster: Cluster, stage: Stage, own_node: Callable[[Cluster], int]
) -> None:
    """N9: each client has found the other nodes without being told to."""
    pairs = stage.line_up(node := own_node(cluster))
    holders = [holder for holder, _ in pairs]
    for holder in holders:
        holder.do("block")
    with frozen(cluster.pid(node)):
        at_once(stage.await_renewal, holders)
        for holder in holders:
            holder.do("idle")
        stage.hand_over(pairs)


def test_address_leads_to_another_cluster(cluster: Cluster, solo: Stage) -> None:
    """The holder is cut off, so its clock alone reports the loss."""
    sessions = {*cluster.call("SESSION.LIST")}
    acquire_briefly(relays := solo.relayed(ttl=2))
    for actor, relay in relays.items():
        add_user(cluster, actor.name)
        relay.target = port_of(actor.client, cluster.nodes[0])
        relay.cut()

    def one(actor: Actor) -> None:
        solo.await_rival(actor)
        if isinstance(actor, Admin):
            return actor.await_loss()
        assert actor.ask("held") == "false"
        relays[actor].traffic.clear()
        actor.do("request 2")
        answer = actor.ask("token")
        assert answer == "unavailable" or "cluster" in answer
        relays[actor].await_traffic(b"cluster_id|other-cluster")

    at_once(one, relays)
    assert {*cluster.call("SESSION.LIST")} <= sessions


@needs_root
def test_first_address_of_a_name_hangs(solo: Stage) -> None:
    # The resolver puts 127.0.0.1 first, because that is also the source address.
    (hosts := solo.folder / "hosts").write_text("127.0.0.1 locks.test\n127.0.0.2 locks.test\n")
    script = 'mount --bind "$0" /etc/hosts && RESOLV_MULTI=on exec "$@"'
    solo.wrapper = ["unshare", "--mount", "sh", "-c", script, hosts]
    silent = {}
    for client in CLIENTS:
        listener = solo.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        port = listener.getsockname()[1]
        solo.relay(client, own=("127.0.0.2", port))
        silent[solo.actor(client, f"locks.test:{port}")] = listener

    def one(actor: Actor) -> None:
        actor.do("request")
        assert actor.token() and actor.counts("1")
        assert select.select([silent[actor]], [], [], 0)[0], "it has tried the first address"

    at_once(one, silent)
