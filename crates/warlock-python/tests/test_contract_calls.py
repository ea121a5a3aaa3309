"""Requests and guarded commands take effect once, whichever replies are lost."""

import re

from actors import LIBRARIES, Actor, Admin
from harness.waiting import eventually
from stage import Stage, acquire, at_once


def test_reply_lost_and_nothing_left_behind(solo: Stage) -> None:
    def one(actor: Actor) -> None:
        relay = relays[actor]
        actor.do("idle")
        actor.do("idle")  # Whatever reads the lines has started by now.
        threads = actor.threads() if actor.client in LIBRARIES else 0
        relay.doomed = b"LOCK.ACQUIRE"
        acquire([actor])
        assert relay.doomed is None
        if not isinstance(actor, Admin):
            relay.doomed = b"LOCK.GUARD"
            assert actor.counts("1") and relay.doomed is None
            assert solo.cluster.call("GET", actor.name) == "1"
        relay.doomed = b"LOCK.RELEASE|SESSION.CLOSE|DELETE /v1/sessions"
        actor.do("release")
        assert relay.doomed is None
        solo.cluster.await_free(actor.name)
        if not isinstance(actor, Admin):
            actor.do("drop")
            eventually(lambda: actor.threads() <= threads, "the end of the client's threads")
            acquire([actor])

    at_once(one, relays := solo.relayed())


def test_no_write_of_unknown_outcome_follows_a_guarded_read(solo: Stage) -> None:
    """A single session serves all calls, however many are under way or unknown."""

    def one(actor: Actor) -> None:
        relay = relays[actor]
        acquire([actor])
        [holder] = solo.cluster.holders(actor.name)
        assert actor.ask("burst 50") == "50"
        relay.withheld = b"INCR"
        assert actor.ask("burst 10") == "0"
        assert actor.counts("unknown") and actor.ask("read") == "50"
        actor.do("release")
        assert actor.ask("add") == "unknown"
        acquire([actor])
        assert actor.ask("read") == "50"
        relay.withheld = None
        relay.resume()
        assert actor.counts("51")
        named = re.findall(rb"(?s)(?:SESSION.CALL|LOCK.COMMIT).{1,8}?(\d{12,})", relay.requests)
        assert {*map(int, named)} == {holder["session"]}

    before = {*solo.cluster.call("SESSION.LIST")}
    at_once(one, relays := solo.relayed(clients=LIBRARIES, timeout=6, ttl=120))
    assert len({*solo.cluster.call("SESSION.LIST")} - before) == len(relays)
