"""What `test_contract_events.py` does not tell of the hook and the history in Python."""

import gc
import json
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Any

import pytest
from harness.child import python
from harness.cluster import STEADY, Cluster
from harness.relay import Relay
from harness.waiting import PATIENCE, eventually

from warlock_client import LockEvent, LockLost, Warlock

Events = list[LockEvent]


@pytest.fixture
def events() -> Events:
    return []


@pytest.fixture
def observed(cluster: Cluster, events: Events) -> Iterator[Warlock]:
    with Warlock(cluster.address, on_event=events.append, **STEADY) as client:
        yield client


def kinds(events: Events) -> list[str]:
    return [it.kind for it in events]


def reason(cluster: Cluster, name: str) -> str:
    def ended() -> list[Any]:
        holds = json.loads(cluster.call("LOCK.HISTORY", name, "LOST"))["holds"]
        return [it for it in holds if it["ended"] == "session-closed"]

    return str(eventually(ended)[0]["reason"])


def test_a_hook_is_a_plain_function() -> None:
    async def coroutine(_: LockEvent) -> None: ...

    hook: Any
    for hook in coroutine, "log":
        with pytest.raises(TypeError, match="on_event"):
            Warlock("./unused.sock", on_event=hook)


def test_each_way_to_let_go_is_one_release(observed: Warlock, events: Events, name: str) -> None:
    with observed.lock(name, reentrant=True), observed.lock(name, reentrant=True):
        pass
    with suppress(KeyError), observed.section(name):
        raise KeyError
    pipeline = observed.lock(name).acquire().guarded.pipeline()
    pipeline.incr(name)
    pipeline.execute(release=True)
    assert [observed.once(name, 3600, id) for _ in range(2)] == [True, False]
    observed.close()
    assert kinds(events) == ["granted", "released"] * 4
    assert {(it.name, it.cause) for it in events} == {(name, None)}


def test_a_loss_has_its_cause(
    cluster: Cluster, observed: Warlock, events: Events, name: str
) -> None:
    observed.lock(name, max_hold=0.05).acquire()
    eventually(lambda: len(events) == 2)
    with pytest.raises(LockLost), observed.section(name) as section:
        section.incr(name)
        cluster.call("LOCK.FORCE", name, "a test")
    observed.lock(name).acquire()
    observed.close()
    assert kinds(events) == ["granted", "lost"] * 3
    for event, cause in zip(events[1::2], ["max_hold", "a test", "closed"], strict=True):
        assert cause in str(event.cause)


def test_an_outage_is_reported_without_a_call(cluster: Cluster, events: Events, name: str) -> None:
    with closing(Relay(cluster.nodes[0])) as relay:
        address, hook = f"127.0.0.1:{relay.port}", events.append
        with Warlock(address, ttl=3, timeout=PATIENCE, discover=False, on_event=hook) as warlock:
            warlock.lock(name).acquire()
            relay.is_mute = True
            eventually(lambda: kinds(events) == ["granted", "lost"])
            relay.is_mute = False
    assert "could not be renewed" in str(events[1].cause)


def test_a_hook_that_blocks_or_raises_disturbs_no_lock(
    cluster: Cluster, events: Events, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    def hook(event: LockEvent) -> None:
        resumed.wait()
        events.append(event)
        raise SystemExit

    resumed = threading.Event()
    with Warlock(cluster.address, on_event=hook, **STEADY) as warlock:
        for count in 1, 2:
            with warlock.lock(name) as lock:
                assert lock.guarded.incr(name) == count
        assert not events and not cluster.holders(name)
        resumed.set()
    assert kinds(events) == ["granted", "released"] * 2
    assert caplog.text.count("on_event has failed") == 4


def test_a_hook_that_falls_behind_misses_whole_locks(
    cluster: Cluster,
    events: Events,
    name: str,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def hook(event: LockEvent) -> None:
        resumed.wait()
        events.append(event)

    resumed = threading.Event()
    monkeypatch.setattr("warlock_client._core.events.BACKLOG_MAX", 1)
    with Warlock(cluster.address, on_event=hook, **STEADY) as warlock:
        for _ in range(3):
            warlock.lock(name).acquire().release()
        resumed.set()
    assert kinds(events) == ["granted", "released"] and caplog.text.count("too slow") == 1


def test_the_history_names_a_dropped_lock(cluster: Cluster, warlock: Warlock, name: str) -> None:
    holder = threading.Thread(target=warlock.lock(name).acquire)
    holder.start()
    holder.join()
    del holder
    gc.collect()
    assert cluster.holders(name)
    warlock.close()
    assert reason(cluster, name).startswith("leak: ") and name in reason(cluster, name)


ENDS_WHILE_HOLDING = """
import sys
if sys.argv[3] == "gevent":
    from gevent import monkey
    monkey.patch_all()
from warlock_client import Warlock
warlock = Warlock(sys.argv[1], ttl=180, timeout=60, on_event=lambda it: print(it.kind))
warlock.lock(sys.argv[2]).acquire()
if sys.argv[3] == "drop":
    del warlock
"""


@pytest.mark.parametrize(
    ("how", "word"), [("keep", "shutdown"), ("gevent", "shutdown"), ("drop", "leak")]
)
def test_the_end_of_a_program_is_reported(cluster: Cluster, name: str, how: str, word: str) -> None:
    with python(ENDS_WHILE_HOLDING, cluster.address, name, how) as child:
        assert [child.hear(), child.hear(), child.wait()] == ["granted", "lost", 0]
    assert reason(cluster, name).startswith(f"{word}: ")
