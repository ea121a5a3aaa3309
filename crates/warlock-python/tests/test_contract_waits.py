"""A wait ends with a grant or at its limit, and leaves no request behind."""

import json
import re
import socket
from collections.abc import Callable
from functools import partial

from actors import LIBRARIES, Actor, Admin
from harness.cluster import STEADY, Cluster, frozen
from harness.waiting import PATIENCE, eventually
from stage import SHORT_TTL, Stage, acquire, at_once


def test_waiter_is_told_and_closing_withdraws_it(solo: Stage) -> None:
    """The user has no right to any channel."""

    def one(actor: Actor) -> None:
        relay = relays[actor]
        solo.queue(actor)
        relay.await_traffic(b"QUEUED")
        solo.release_rival(actor)
        token = actor.ask_promptly("token")
        relay.await_traffic(b"(?s)(granted|requests).*%d" % int(token))
        actor.do("release")
        assert not re.search(b"(?i)SUBSCRIBE|NOTIFY|SESSION.INFO|LOCK.INFO", relay.requests)

        solo.queue(actor)
        actor.do("close")
        assert actor.ask("token") == "lost"
        solo.cluster.await_waiters(actor.name, 0)

    at_once(one, relays := solo.relayed(**STEADY))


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


def wait_for_lock(actor: Actor, seconds: float) -> str:
    actor.do(f"request {seconds}")
    return actor.ask_promptly("token")


def test_a_wait_has_one_deadline(solo: Stage) -> None:
    """N2. The timeout of each client is far longer than its waits."""

    def is_busy(actor: Actor, seconds: float) -> bool:
        answer = wait_for_lock(actor, seconds)
        assert answer in ("busy", "unavailable")  # The machine may stall.
        return answer == "busy"

    def one(actor: Actor) -> None:
        relay = relays[actor]
        acquire([actor])
        actor.do("release")
        solo.await_rival(actor)
        for seconds in [0, 0.5]:
            eventually(partial(is_busy, actor, seconds))
        solo.cluster.await_waiters(actor.name, 0)
        solo.release_rival(actor)

        # The node grants the lock, and from then on no reply arrives.
        relay.mutes = b"LOCK.ACQUIRE"
        while not relay.is_mute:
            assert wait_for_lock(actor, 0.5) == "unavailable"
        assert wait_for_lock(actor, 0) == "unavailable"
        relay.is_down = True
        relay.cut()
        assert wait_for_lock(actor, 0.5) == "unavailable"
        relay.is_down = relay.is_mute = False
        if not isinstance(actor, Admin):  # The command has ended, and its session expires.
            solo.cluster.await_free(actor.name)

    at_once(one, relays := solo.relayed(**STEADY))


def test_a_wait_without_a_limit_outlasts_an_outage_and_its_session(solo: Stage) -> None:
    """N2. The outage is longer than the timeout of each client, and than its TTL."""

    def one(actor: Actor) -> None:
        solo.queue(actor)
        relays[actor].is_down = True
        relays[actor].cut()
        solo.cluster.await_waiters(actor.name, 0)
        relays[actor].is_down = False
        [waiter] = eventually(lambda: solo.cluster.waiters(actor.name))

        login = ["--timeout", PATIENCE, "--credentials", actor.settings["credentials"]]
        solo.cluster.admin(*login, "exec", "SESSION.CLOSE", waiter["session"])
        solo.cluster.await_waiters(actor.name, 1)
        solo.release_rival(actor)
        assert actor.token() and actor.counts("1")

    at_once(one, relays := solo.relayed(ttl=SHORT_TTL, timeout=SHORT_TTL // 2))


def test_a_dead_waiter_is_granted_nothing_after_its_limit(solo: Stage) -> None:
    """The session of the waiter outlasts the test."""

    def one(actor: Actor) -> None:
        acquire([actor])
        actor.do("release")
        solo.await_rival(actor)
        actor.do("request 5")
        relays[actor].await_traffic(b"QUEUED")
        with frozen(actor.pid):
            solo.cluster.await_waiters(actor.name, 0)
            solo.release_rival(actor)
            assert solo.rival(actor) != "QUEUED"
        assert actor.ask("token") in ("busy", "unavailable")

    at_once(one, relays := solo.relayed(**STEADY))


def test_a_request_arrives_after_its_cancellation(solo: Stage) -> None:
    """The node grants the lock, in a reply that nobody reads."""

    def holds(actor: Actor) -> int:
        return len(json.loads(solo.cluster.call("LOCK.HISTORY", actor.name))["holds"])

    def one(actor: Actor) -> None:
        relay = relays[actor]
        acquire([actor])
        [holder] = solo.cluster.holders(actor.name)
        actor.do("release")
        relay.withheld = b"LOCK.ACQUIRE"
        while not relay.is_holding:
            assert wait_for_lock(actor, 0.5) == "unavailable"
        relay.await_traffic(rb'(?s)LOCK.CANCEL.*(_\r\n|\$-1\r\n|"result":null)')
        relay.resume()
        sessions = partial(solo.cluster.call, "SESSION.LIST")
        eventually(lambda: holds(actor) > 1 or holder["session"] not in sessions())
        solo.cluster.await_free(actor.name)

    at_once(one, relays := solo.relayed(clients=LIBRARIES, timeout=SHORT_TTL // 2))
