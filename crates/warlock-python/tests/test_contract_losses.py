"""A holder learns of a loss before anybody else can have its lock, and learns why."""

import pytest
from actors import Actor, Admin
from harness.cluster import STEADY, Cluster, frozen
from harness.waiting import PATIENCE, eventually
from stage import SHORT_TTL, Stage, acquire, acquire_briefly, at_once


def test_lock_forced(solo: Stage) -> None:
    """N5. The user has no right to any channel."""

    def one(actor: Actor) -> None:
        acquire([actor])
        assert isinstance(actor, Admin) or "FENCED token 1 " in actor.ask("misuse")
        assert actor.ask("held") == "true"
        login = ["--timeout", PATIENCE, "--credentials", file]
        solo.cluster.admin(*login, "exec", "LOCK.FORCE", actor.name, "it blocks the payroll")
        cause = actor.ask_promptly("why")
        assert "oncall" in cause and "it blocks the payroll" in cause
        solo.await_rival(actor)
        assert actor.ask("held") == "false" and actor.counts("lost")
        assert actor.ask("release") == "lost"
        assert solo.cluster.holders(actor.name)[0]["owner"] == "rival"

    solo.cluster.call("ACL", "SETUSER", "oncall", "on", ">secret", "~*", "+@all")
    (file := solo.folder / "oncall").write_text("user = oncall\npassword = secret\n")
    at_once(one, solo.cast(**STEADY))


@pytest.mark.parametrize("fault", ["outage", "password"])
def test_a_loss_names_what_has_stopped_the_renewals(solo: Stage, fault: str) -> None:
    """N5"""

    def one(actor: Actor) -> None:
        relay = relays[actor]
        acquire([actor])
        if fault == "password":
            solo.cluster.call("ACL", "SETUSER", actor.name, "resetpass", ">another")
        relay.is_down = fault == "outage"
        relay.cut()
        actor.await_loss()
        relay.is_down = False
        cause = "WRONGPASS" if fault == "password" else f"127.0.0.1:{relay.port}"
        assert cause in actor.ask("why")
        assert actor.ask("release") == "lost"

    # A node throttles an address that sends wrong passwords, so no other test may use this one.
    solo.cluster = solo.stack.enter_context(Cluster(1))
    at_once(one, relays := solo.relayed(ttl=SHORT_TTL))


def test_right_revoked(solo: Stage) -> None:
    def one(holder: Actor) -> None:
        solo.cluster.call("ACL", "SETUSER", holder.name, "resetkeys")
        assert waiters[holder].ask("token") == "denied"
        assert holder.counts("denied", "lost")
        holder.ask("release")
        # A lock that its holder has let go must not be renewed for ever.
        solo.await_rival(holder)
        assert isinstance(holder, Admin) or solo.cluster.call("GET", holder.name) == "1"

    at_once(one, waiters := dict(solo.line_up()))


def test_longest_hold(solo: Stage) -> None:
    def one(actor: Actor) -> None:
        def is_told() -> bool:
            has_passed_on = solo.rival(actor) != "QUEUED"
            is_held = actor.ask("held") == "true"
            assert not (has_passed_on and is_held)
            return not is_held

        token = acquire_briefly([actor])[actor]
        eventually(is_told)
        assert actor.counts("lost")
        solo.await_rival(actor)
        assert actor.ask("release") == "lost"
        assert solo.end_of(actor, token) == "overdue"
        solo.release_rival(actor)

        # The server needs no help from the holder, and does not wait for the end of the session.
        token = acquire_briefly([actor])[actor]
        with frozen(actor.pid):
            assert solo.end_of(actor, token) == "overdue"

    at_once(one, solo.cast(ttl=SHORT_TTL, max_hold=1))


def test_the_longest_hold_counts_from_a_grant_that_is_heard_late(solo: Stage) -> None:
    """The long TTL makes the server free the lock well after the holder learns of the grant."""

    def one(actor: Actor) -> None:
        solo.queue(actor)
        with frozen(actor.pid):
            solo.release_rival(actor)
            [holder] = solo.cluster.holders(actor.name)
            eventually(lambda: all(it["age"] > 3000 for it in solo.cluster.holders(actor.name)))
        if (answer := actor.ask("token")) != "lost":
            assert not isinstance(actor, Admin), "the job must not start"
            assert answer == str(holder["token"]) and actor.ask("held") == "false"
            assert actor.ask("release") == "lost"
        assert solo.end_of(actor, holder["token"]) == "overdue"

    at_once(one, solo.cast(ttl=60, max_hold=3))


def test_shortest_hold(solo: Stage) -> None:
    acquire(actors := solo.cast(clients=["admin"], min_hold=600))
    [admin] = actors
    admin.child.tell("")
    admin.await_loss()
    age = solo.cluster.holders(admin.name)[0]["age"]
    eventually(lambda: solo.cluster.holders(admin.name)[0]["age"] > age + 300)
    admin.do("close")
    assert admin.child.wait() == 0
    acquire(actors := solo.cast(clients=["admin"], min_hold=0.1))
    actors[0].do("release")
