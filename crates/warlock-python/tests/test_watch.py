"""Watches: order, resuming, and resets."""

from harness.cluster import STEADY, Cluster
from harness.waiting import PATIENCE

from warlock_client import Change, Reset, Warlock, Watcher


def change(watcher: Watcher) -> Change:
    event = watcher.next(PATIENCE)
    assert isinstance(event, Change)
    return event


def test_changes_follow_the_state_through_a_failover(cluster: Cluster, name: str) -> None:
    master = cluster.master()
    with Warlock(f"127.0.0.1:{master}", **STEADY) as warlock, warlock.lock(name) as lock:
        watcher = warlock.watch(name)
        lock.guarded.incr(name)
        assert watcher.state() == {name.encode(): b"1"}
        lock.guarded.incr(name)
        cluster.kill(master)
        lock.guarded.incr(name)
        lock.guarded.delete(name)
        assert [change(watcher).value for _ in range(2)] == [b"2", b"3"]
        assert change(watcher).is_removal
        assert watcher.next(0) is None
    assert not list(watcher)


def test_a_watch_resumes_in_a_wider_feed(cluster: Cluster, warlock: Warlock, name: str) -> None:
    cluster.call("FEED.CREATE", f"a @%{name}", "PREFIX", name, "VALUES")
    watcher, session = warlock.watch(key := f"{name}:a"), warlock.session()
    start = watcher.position
    for value, written in enumerate([key, f"{name}:b", key]):
        session.set(written, value)
    assert change(watcher).value == b"0"
    for after, first in [(start, b"0"), ("0", b"0"), (watcher.position, b"2")]:
        assert change(warlock.watch(key, after=after)).value == first


def test_a_long_string_has_its_value(cluster: Cluster, warlock: Warlock, name: str) -> None:
    watcher, long = warlock.watch(name, values=True), "x" * 100_000
    cluster.call("SET", name, long)
    assert change(watcher).value == long.encode()
    cluster.call("RENAME", name, f"{name}:new")
    cluster.call("HSET", name, "a", "b")
    assert [change(watcher).value for _ in range(3)] == [None, long.encode(), None]
    cluster.call("SET", name, long)
    cluster.call("DEL", name)
    assert watcher.next(PATIENCE) == Reset("value-gone")


def test_a_gap_is_a_reset(cluster: Cluster, warlock: Warlock, name: str) -> None:
    cluster.call("FEED.CREATE", f"feed:{name}", "PREFIX", name, "MAXLEN", 2)
    watcher = warlock.watch(name)
    start = watcher.position
    for value in range(5):
        cluster.call("SET", name, value)
    for behind in (watcher, warlock.watch(name, after=start)):
        assert behind.position == start
        assert behind.next(PATIENCE) == Reset("position-gone")
    cluster.call("FEED.DROP", f"feed:{name}")
    assert watcher.next(0) == Reset("position-gone")
    cluster.call("FLUSHDB")
    assert watcher.next(PATIENCE) == Reset("flushed")
