"""The hook of a library, and the history, tell how each hold has ended."""

import json
import time
from typing import Any

from actors import LIBRARIES, Actor
from harness.cluster import frozen
from harness.waiting import eventually
from stage import Stage, acquire, acquire_briefly, at_once

PAUSE_MS = 200


def events(actor: Actor) -> list[tuple[str, int, int, int]]:
    lines = (line.split() for line in actor.ask("events").split(";") if line)
    return [(kind, int(token), int(waited), int(held)) for kind, token, waited, held in lines]


def last_hold(stage: Stage, actor: Actor) -> Any:
    def ended() -> list[Any]:
        holds = json.loads(stage.cluster.call("LOCK.HISTORY", actor.name))["holds"]
        return [it for it in holds[:1] if it["ended"]]

    return eventually(ended)[0]


def test_the_hook_reports_each_grant_and_one_end(solo: Stage) -> None:
    def one(actor: Actor) -> None:
        solo.queue(actor)
        time.sleep(PAUSE_MS / 1000)
        solo.release_rival(actor)
        first = actor.token()
        eventually(lambda: events(actor))
        time.sleep(PAUSE_MS / 1000)
        actor.do("release")
        assert actor.ask("add") == "1"
        actor.do("request")
        forced = actor.token()
        solo.cluster.call("LOCK.FORCE", actor.name, "test")
        eventually(lambda: len(events(actor)) == 6)
        assert actor.ask("release") == "lost"
        kinds, tokens, waits, holds = zip(*events(actor), strict=True)
        assert kinds == ("granted", "released") * 2 + ("granted", "lost")
        assert tokens == (first, first, tokens[2], tokens[2], forced, forced)
        assert waits[0] == waits[1] >= PAUSE_MS - 1 and holds[0] == 0 and holds[1] >= PAUSE_MS - 1

    at_once(one, solo.cast(clients=LIBRARIES))


def test_the_history_names_a_shutdown(solo: Stage) -> None:
    def one(actor: Actor) -> None:
        actor.do("close")
        hold = last_hold(solo, actor)
        assert (hold["ended"], hold["reason"].split(":")[0]) == ("session-closed", "shutdown")

    acquire(actors := solo.cast(clients=LIBRARIES))
    at_once(one, actors)


def test_the_history_names_an_outage(solo: Stage) -> None:
    """The session expires, unless the client closes it first."""

    def one(actor: Actor) -> None:
        hold = last_hold(solo, actor)
        end = (hold["ended"], hold.get("reason", "").split(":")[0])
        assert end in {("session-closed", "outage"), ("session-expired", "")}

    acquire_briefly(actors := solo.cast(ttl=3))
    with frozen(solo.cluster.pid(solo.cluster.nodes[0])):
        at_once(Actor.await_loss, actors)
    at_once(one, actors)
