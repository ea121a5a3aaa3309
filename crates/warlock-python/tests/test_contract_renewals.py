"""A session lasts for as long as its client works and reaches a node, and no longer."""

import fcntl
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

import pytest
from actors import CLIENTS, FORKING, LIBRARIES, Actor, Admin
from harness import IS_FULL
from harness.cluster import STEADY, frozen
from harness.date import Date
from harness.names import NameServer
from harness.relay import Relay
from harness.waiting import eventually
from stage import SHORT_TTL, Stage, acquire, acquire_briefly, at_once, needs_root

HOUR = 3600
OBSTACLES = ["name-server", "thread-pool", "disk"]


@contextmanager
def hanging(path: str) -> Iterator[None]:
    """A lease on a file makes `open` wait in other processes, for 45 s by default."""

    def is_leased() -> bool:
        with suppress(BlockingIOError):  # Another process has the file open.
            return fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK) == 0
        return False

    with open(path, "rb") as file:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # SIGIO would end this process.
        eventually(is_leased)
        yield


@pytest.fixture
def names(solo: Stage) -> NameServer:
    server = solo.stack.enter_context(closing(NameServer(solo.folder)))
    solo.wrapper = server.wrapper
    return server


@needs_root
@pytest.mark.parametrize("obstacles", OBSTACLES if IS_FULL else ["+".join(OBSTACLES)])
def test_a_renewal_waits_for_nothing_but_a_node(
    solo: Stage, names: NameServer, obstacles: str
) -> None:
    """N1. Each client must open a new connection for its next renewal."""

    def one(actor: Actor) -> None:
        if "thread-pool" in obstacles:
            actor.do("hog")
        if "disk" in obstacles:
            solo.stack.enter_context(hanging(actor.settings["credentials"]))
        relays[actor].cut()
        solo.await_renewal(actor)
        assert actor.ask("held") == "true"

    acquire(relays := solo.relayed(host="locks.test", ttl=SHORT_TTL))
    assert names.questions >= len(relays)
    names.is_silent = "name-server" in obstacles
    at_once(one, relays)


@needs_root
def test_a_name_gets_another_address(solo: Stage, names: NameServer) -> None:
    """N1: a client that remembers addresses still looks the name up."""

    def one(actor: Actor) -> None:
        solo.relay(actor.client, own=(names.address, relays[actor].port))
        relays[actor].is_down = True
        relays[actor].cut()
        solo.await_renewal(actor)
        assert actor.counts("1")
        actor.do("release")

    acquire(relays := solo.relayed(host="locks.test", ttl=SHORT_TTL))
    names.address = "127.0.0.2"
    at_once(one, relays)


def test_the_date_steps(solo: Stage) -> None:
    """N3. A step ends no wait and no hold, and delays no renewal."""

    def hold(actor: Actor) -> None:
        solo.release_rival(actor)
        assert actor.token() and actor.counts("1")

    def keep(actor: Actor) -> None:
        assert actor.ask("held") == "true"
        solo.await_renewal(actor)
        assert actor.ask("held") == "true"

    date = Date(solo.folder)
    solo.wrapper = date.wrapper
    actors = solo.cast(ttl=SHORT_TTL, max_hold=HOUR / 2)
    at_once(lambda actor: solo.queue(actor, f"request {HOUR // 2}"), actors)
    date.shift(HOUR)
    shown = subprocess.check_output([*map(str, date.wrapper), "date", "+%s"])
    assert int(shown) > time.time() + HOUR / 2
    at_once(hold, actors)
    for offset in [2 * HOUR, -HOUR]:
        date.shift(offset)
        at_once(keep, actors)
    at_once(lambda actor: actor.do("release"), actors)


def test_client_paused_beyond_its_ttl(solo: Stage) -> None:
    acquire_briefly(actors := solo.cast(ttl=2))
    with frozen(*(actor.pid for actor in actors)):
        for actor in actors:
            solo.cluster.await_free(actor.name)
            if isinstance(actor, Admin):
                actor.await_loss()
            else:
                actor.child.tell("held")
    for actor in actors:
        assert isinstance(actor, Admin) or actor.child.hear() == "false", actor
        assert actor.counts("lost"), actor
        assert solo.cluster.call("GET", actor.name) is None


def test_a_thread_of_the_session_ends(solo: Stage) -> None:
    """N4. In Go, such an error ends the program."""

    def one(holder: Actor) -> None:
        waiter = waiters[holder]
        acquire([holder])
        waiter.do("request")
        solo.cluster.await_waiters(holder.name, 1)
        waiter.do("crash")
        holder.do("crash")
        holder.await_loss()
        assert holder.counts("lost")
        # The waiter wakes. It either fails, or has queued again in a session that works.
        if waiter.ask("token").isdigit():
            assert waiter.counts("1")
            waiter.do("release")
        solo.cluster.await_free(holder.name)

    clients = [it for it in CLIENTS if it != "go"]
    holders, others = (solo.cast(clients=clients, ttl=SHORT_TTL) for _ in range(2))
    at_once(one, waiters := dict(zip(holders, others, strict=True)))


def sent_between_renewals(actor: Actor, relay: Relay) -> set[bytes]:
    """Waits for a renewal, and returns the commands from then until the next one."""
    for _ in range(2):
        relay.requests.clear()
        relay.traffic.clear()
        relay.await_traffic(b'SESSION.RENEW|"renewed"')
    if actor.client == "node":  # A WebSocket masks what it sends, so the replies count.
        replies = re.findall(rb'"kind":"(\w+)"', relay.traffic)
        requests = re.findall(rb"(\S+) HTTP/1", relay.requests)
        return {b"SESSION.RENEW" if it == b"renewed" else it for it in replies + requests}
    return {*re.findall(rb"\*\d+\r\n\$\d+\r\n(\S+)", relay.requests)}


def test_an_idle_waiter_or_holder_sends_only_renewals(solo: Stage) -> None:
    """A stall makes a client connect again, so one quiet period is enough."""

    def one(actor: Actor) -> None:
        def is_quiet() -> bool:
            return sent_between_renewals(actor, relays[actor]) == {b"SESSION.RENEW"}

        solo.queue(actor)
        assert any(is_quiet() for _ in range(3)), relays[actor].traffic
        solo.release_rival(actor)
        actor.token()
        assert any(is_quiet() for _ in range(3)), relays[actor].traffic

    at_once(one, relays := solo.relayed(ttl=SHORT_TTL))


def test_block_broken_off_child_forked_and_program_ended(solo: Stage) -> None:
    """N9: a client that is closed frees its lock, and keeps no program from ending."""

    def one(actor: Actor) -> None:
        if actor.client != "rust":  # A guard has no block.
            actor.do("fail")
            assert actor.ask("held") == "false"
        acquire([actor])
        if actor.client in FORKING:
            actor.do("fork")
        assert actor.counts("1")
        actor.do("close")
        solo.cluster.await_free(actor.name)
        assert actor.child.process.stdin
        actor.child.process.stdin.close()
        assert actor.child.wait() == os.EX_OK

    at_once(one, solo.cast(clients=LIBRARIES, **STEADY))
