"""A section writes all or nothing, once, and loses no update."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from actors import LIBRARIES, PYTHON, Actor
from harness import IS_FULL
from harness.cluster import STEADY, Cluster
from stage import Stage, at_once

# `@` stands for the name of the actor. A script has no spaces, because they separate arguments.
WRITES = ["INCR @:count", "LPOP @:list", "DEL @:text", "PEXPIRE @:count 600000", "SET @:new 1"]
UNKNOWN_SCRIPT = f"EVALSHA {40 * '0'} 0"
FAILING_WRITES = [
    "HSET @:count field 1",
    "INCRBY @:count much",
    "SET @:count",
    "NO-SUCH-COMMAND @:count",
    "SET forbidden 1",
    "SETRANGE @:full:text 2000000 x",
    UNKNOWN_SCRIPT,
    "EVAL redis.call('SET',KEYS[1],2)redis.call('LPOP',KEYS[1]) 1 @:new",
    "EVAL redis.call('SET',KEYS[1],2)error('no') 1 @:new",
    "EVAL redis.call('SET',KEYS[1],2)return(redis.error_reply('no')) 1 @:new",
    "EVAL redis.call('SET',KEYS[1],2)redis.call('SETRANGE',KEYS[2],2e6,1) 2 @:new @:full:text",
]
CATCHING_SCRIPT = "EVAL redis.call('SET',KEYS[1],2)redis.pcall('LPOP',KEYS[1]) 1 @:new"
STATE = """local name = ARGV[1]
return {redis.call('MGET', name .. ':count', name .. ':text', name .. ':new', name .. ':full:text'),
    redis.call('LRANGE', name .. ':list', 0, -1), math.min(redis.call('TTL', name .. ':count'), 1)}
"""


def section(actor: Actor, *steps: str) -> str:
    return actor.ask(f"section {';'.join(steps)}".replace("@", actor.name))


def write(actor: Actor, *commands: str) -> str:
    return section(actor, *(f"write {it}" for it in commands))


def test_sections_count_once_through_lost_replies_and_a_kill(
    cluster: Cluster, stage: Stage
) -> None:
    def add(actor: Actor) -> None:
        answer = actor.ask("add")
        assert answer.isdigit(), (actor, answer)
        counts[actor.name].append(int(answer))

    master, follower = cluster.master(), cluster.follower()
    relays = stage.relayed(follower, LIBRARIES)
    actors = [*relays, *stage.cast(master, LIBRARIES)]
    counts: dict[str, list[int]] = {it.name: [] for it in relays}
    for relay in relays.values():
        relay.doomed = b"LOCK.COMMIT"
    at_once(add, actors)
    with ThreadPoolExecutor(1) as pool:
        rounds = pool.submit(at_once, lambda it: [*map(add, 20 * [it])], actors)
        cluster.kill(master)
        rounds.result()
    assert not any(relay.doomed for relay in relays.values())
    for name, seen in counts.items():
        assert sorted(seen) == [*range(1, 43)] and cluster.call("GET", name) == "42"


def test_a_section_takes_two_slots(solo: Stage) -> None:
    """Renewals and disconnects take slots too, so the cheapest section counts."""

    def slots(actor: Actor) -> int:
        before = solo.cluster.applied_slot(node)
        assert actor.ask("add").isdigit(), actor
        return solo.cluster.applied_slot(node) - before

    [node] = solo.cluster.nodes
    for actor in solo.cast(node, LIBRARIES, **STEADY):
        assert any(slots(actor) == 2 for _ in range(20)), actor


@pytest.mark.parametrize("backend", ["memory", "ordered", "disk"])
def test_a_section_that_fails_at_any_write_leaves_nothing(solo: Stage, backend: str) -> None:
    def one(actor: Actor) -> None:
        call = solo.cluster.call
        call("WARLOCK", "QUOTA", "SET", f"{actor.name}:full:", "1mb")
        assert write(actor, "SET @:count 7", "RPUSH @:list a b", "SET @:text old") == "ok"
        before = [["7", "old", None, None], ["a", "b"], -1]
        # Python sends the source of each script, and refuses a bare digest.
        skipped = UNKNOWN_SCRIPT if actor.client in PYTHON else None
        cases = [(it, len(WRITES)) for it in FAILING_WRITES if it != skipped]
        cases += [(FAILING_WRITES[0], index) for index in range(len(WRITES))]
        for failing, index in cases:
            answer = write(actor, *WRITES[:index], failing, *WRITES[index:])
            assert answer == f"aborted {index + 1}", failing
            assert call("EVAL", STATE, 0, actor.name) == before, failing
            assert not solo.cluster.holders(actor.name), failing
        assert write(actor, *WRITES, CATCHING_SCRIPT) == "ok"
        assert call("EVAL", STATE, 0, actor.name) == [["8", None, "2", None], ["b"], 1]

    solo.cluster = solo.stack.enter_context(Cluster(1, {"backend.kind": backend}))
    clients = LIBRARIES if backend == "memory" or IS_FULL else LIBRARIES[:1]
    at_once(one, solo.cast(clients=clients, **STEADY))


def test_a_section_under_a_shared_lock_cannot_write(solo: Stage) -> None:
    """N6. Python has no shared section at all."""

    def one(actor: Actor) -> None:
        assert section(actor, "read GET @", "write SET @:other 1").startswith("invalid")
        assert solo.cluster.call("EXISTS", f"{actor.name}:other") == 0
        solo.cluster.await_free(actor.name)
        assert actor.client in PYTHON or section(actor, "read GET @") == "ok"

    at_once(one, solo.cast(clients=LIBRARIES, shared=True, **STEADY))


def test_a_section_under_a_semaphore_cannot_write_what_it_has_read(solo: Stage) -> None:
    """N6"""

    def one(actor: Actor) -> None:
        answer = section(actor, "read MGET @:first @", "write SET @:other 1", "write INCR @")
        assert answer == "aborted 2" or answer.startswith("invalid")
        assert solo.cluster.call("EXISTS", actor.name, f"{actor.name}:other") == 0
        solo.cluster.await_free(actor.name)
        assert section(actor, "read GET @:other", "write INCR @") == "ok"
        assert solo.cluster.call("GET", actor.name) == "1"

    at_once(one, solo.cast(clients=LIBRARIES, permits=2, **STEADY))


def test_numbers_are_plain_digits_and_no_read_misses_a_write(solo: Stage) -> None:
    """N7. The server names the keys of a command, so a library needs no list."""

    def one(actor: Actor) -> None:
        numbers = ["2500000", f"1{21 * '0'}", "0.0000001", "-1.5"]
        pushes = [f"RPUSH @:list #{it}" for it in numbers]
        assert write(actor, "INCRBY @ #2500000", *pushes) == "ok"
        assert solo.cluster.call("LRANGE", f"{actor.name}:list", 0, -1) == numbers

        for read in ["STRLEN @", "MGET @:other @", "DBSIZE"]:
            assert section(actor, "write INCR @", f"read {read}").startswith("invalid"), read
        assert section(actor, "write INCR @", "read LLEN @:list") == "ok"
        assert solo.cluster.call("GET", actor.name) == "2500001"

    at_once(one, solo.cast(clients=LIBRARIES, **STEADY))
