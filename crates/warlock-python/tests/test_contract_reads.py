"""A grant brings the values that a section has announced, and no read means anything else."""

import re

from actors import LIBRARIES, Actor
from harness.cluster import STEADY
from harness.relay import Relay
from stage import Stage, at_once


def gets(relay: Relay) -> int:
    """The guarded GETs since the last call, in RESP or in JSON."""
    count = len(re.findall(rb'(?i)\nGET\r\n|"GET"', relay.requests))
    relay.requests.clear()
    return count


def test_the_first_get_needs_no_request(solo: Stage) -> None:
    def one(actor: Actor) -> None:
        relay, name = relays[actor], actor.name
        assert (actor.ask("add"), actor.ask("add"), gets(relay)) == ("1", "2", 0)
        actor.do(f"section read GET {name};read GET {name}")
        assert gets(relay) == 1

        solo.await_rival(actor)
        actor.child.tell("add")
        relay.await_traffic(b"QUEUED")
        solo.cluster.call("SET", name, 40)
        solo.release_rival(actor)
        assert (actor.child.hear(), gets(relay)) == ("41", 0)

        assert actor.ask(f"section write INCR {name};read GET {name}").startswith("invalid")

    at_once(one, relays := solo.relayed(clients=LIBRARIES, reads=True, **STEADY))


def test_a_key_that_the_grant_omits_is_read_as_usual(solo: Stage) -> None:
    def one(actor: Actor) -> None:
        read = f"section read GET {actor.name}"
        solo.cluster.call("SET", actor.name, 5000 * "x")
        assert (actor.ask(read), gets(relays[actor])) == ("ok", 1)
        solo.cluster.call("DEL", actor.name)
        solo.cluster.call("RPUSH", actor.name, "a")
        assert "wrong kind of value" in actor.ask(read)

    at_once(one, relays := solo.relayed(clients=LIBRARIES, reads=True, **STEADY))


def test_a_semaphore_cannot_write_a_value_of_its_grant(solo: Stage) -> None:
    """N6"""

    def one(actor: Actor) -> None:
        answer = actor.ask("add")
        assert answer == "aborted 1" or answer.startswith("invalid")
        assert solo.cluster.call("EXISTS", actor.name) == 0

    at_once(one, solo.cast(clients=LIBRARIES, reads=True, permits=2, **STEADY))
