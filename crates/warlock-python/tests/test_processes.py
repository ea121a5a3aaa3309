"""Signals, forks, outages, and many processes under one lock."""

import itertools
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from harness import IS_FULL
from harness.child import Child, python
from harness.cluster import Cluster, frozen
from harness.waiting import PATIENCE, eventually

from warlock_client import Leader, LockLost, OutcomeUnknown, Unavailable, Warlock

PRELUDE = """
import os, signal, sys
from warlock_client import *
signal.signal(signal.SIGINT, signal.default_int_handler)
warlock, name = Warlock(sys.argv[1], ttl=180, timeout=60), sys.argv[2]
"""

INTERRUPTED = """
import time
for _ in range(2):
    try:
        with warlock.lock(name):
            print("holding")
            while True:
                time.sleep(0.1)
    except KeyboardInterrupt:
        print("interrupted")
    input()
print(warlock.lock(name).acquire().token)
"""

# The client is older than the patch. Greenlets wait for each other's locks.
PATCHED_LATE = """
early = warlock.lock(name + ":early").acquire()
mutex = id(early._contender.session._mutex)
if sys.argv[3] == "gevent":
    from gevent import monkey, pool
    monkey.patch_all()
    greenlets = pool.Pool()
else:
    import eventlet
    eventlet.monkey_patch()
    greenlets = eventlet.GreenPool()
assert id(early._contender.session._mutex) == mutex, "the session's thread would hang on it"
def add(client):
    lock = client.lock(name, reentrant=True)
    count = int(lock.acquire().guarded.get(name) or 0) + 1
    lock.held.guarded.set(name, count)
    lock.release()
    return count
late = Warlock(sys.argv[1].replace("127.0.0.1", "localhost"), ttl=180, timeout=60)
Warlock(sys.argv[1], ssl=True)
print(max(greenlets.imap(add, [warlock, late] * 5)))
early.release()
"""

# Overlapping holders, or a write that is executed twice, would append the same number twice.
COUNTER = """
import os, select, sys
from warlock_client import LockLost, Warlock
with Warlock(sys.argv[1], ttl=3, timeout=60, name=str(os.getpid())) as warlock:
    while not select.select([sys.stdin], [], [], 0)[0]:
        try:
            with warlock.lock(name := sys.argv[2]) as lock:
                entry = f"{lock.guarded.llen(name)} {lock.token}"
                lock.guarded.rpush(name, entry)
                print(entry)
        except LockLost:
            pass
"""


def test_ctrl_c_and_exit_leave_nothing(cluster: Cluster, warlock: Warlock, name: str) -> None:
    rival = warlock.lock(name).acquire()
    with python(PRELUDE + INTERRUPTED, cluster.address, name) as child:
        cluster.await_waiters(name, 1)
        child.process.send_signal(signal.SIGINT)
        assert child.hear() == "interrupted"
        cluster.await_waiters(name, 0)
        rival.release()
        assert child.ask("") == "holding"
        child.process.send_signal(signal.SIGINT)
        assert child.hear() == "interrupted"
        cluster.await_free(name)
        assert int(child.ask("")) > rival.token
        assert child.wait() == 0
    assert not cluster.holders(name)


@pytest.mark.parametrize("library", ["gevent", "eventlet"])
def test_a_patch_may_come_late(cluster: Cluster, name: str, library: str) -> None:
    with python(PRELUDE + PATCHED_LATE, cluster.address, name, library) as child:
        assert (child.hear(), child.wait()) == ("10", 0)


def test_the_clock_alone_reports_a_loss(cluster: Cluster, name: str) -> None:
    pids = [*map(cluster.pid, cluster.nodes)]
    with Warlock(cluster.address, ttl=2, timeout=PATIENCE) as warlock:
        lock = warlock.lock(name).acquire()
        with frozen(*pids):
            assert lock.lost.wait(PATIENCE)
            pytest.raises(LockLost, lock.guarded.incr, name)
            pytest.raises(LockLost, lock.release)
        assert warlock.lock(name).acquire().token > lock.token


def test_an_outage_is_not_taken_for_an_answer(
    cluster: Cluster, warlock: Warlock, name: str
) -> None:
    with warlock.lock(name) as lock:
        lock.guarded.set(name, 0)
        with frozen(*map(cluster.pid, cluster.nodes)), pytest.MonkeyPatch.context() as patch:
            patch.setattr(warlock._client.cluster, "timeout", 0.1)
            raised = pytest.raises((OutcomeUnknown, Unavailable), lock.guarded.incr, name)
            pytest.raises(Unavailable, warlock.lock(f"{name}:other", wait=0).acquire)
        count = int(lock.guarded.get(name) or 0)
        assert count in ((0, 1) if raised.type is OutcomeUnknown else (0,))
        cluster.master()
        assert lock.guarded.incr(name) == count + 1
    cluster.await_free(f"{name}:other")


def test_an_observer_outlasts_an_outage(
    cluster: Cluster, name: str, threads: ThreadPoolExecutor, caplog: pytest.LogCaptureFixture
) -> None:
    with Warlock(cluster.address, timeout=0.1) as observer:
        eventually(lambda: threads.submit(observer.lock(name).locked).exception() is None)
        leaders = observer.election(name).observe()
        assert next(leaders) is None
        caplog.clear()
        with frozen(*map(cluster.pid, cluster.nodes)):
            following = threads.submit(next, leaders)
            eventually(lambda: "still observing" in caplog.text)
        token = cluster.call("LOCK.ACQUIRE", name, "web#1", "PX", 600_000)
        assert following.result(PATIENCE) == Leader("web", token)


def test_16_processes_count_exactly(cluster: Cluster, name: str, stack: ExitStack) -> None:
    workers: dict[int, Child] = {}

    def hire() -> None:
        worker = stack.enter_context(python(COUNTER, cluster.address, name))
        workers[worker.process.pid] = worker

    def holder() -> Child:
        owner = eventually(lambda: cluster.holders(name))[0]["owner"]
        return workers[int(owner.split("#")[0])]

    def await_progress() -> None:
        """Two rounds through the queue, so a worker that does not run has lost its turn."""
        goal = cluster.call("LLEN", name) + 32
        eventually(lambda: cluster.call("LLEN", name) >= goal)

    for _ in range(16):
        hire()
    eventually(lambda: all(worker.lines for worker in workers.values()))
    kills = 20 if IS_FULL else 1
    for _ in range(kills):
        cluster.kill(cluster.master())
        await_progress()
        with frozen(holder().process.pid):
            await_progress()
        with frozen(cluster.pid(cluster.master())):
            await_progress()
        holder().process.kill()
        hire()
        await_progress()
    survivors = [worker for worker in workers.values() if worker.process.poll() is None]
    for worker in survivors:
        worker.tell("stop")
    assert [worker.wait() for worker in survivors] == [0] * 16

    stored = cluster.call("LRANGE", name, 0, -1)
    counts, tokens = zip(*(map(int, entry.split()) for entry in stored), strict=True)
    assert counts == tuple(range(len(stored)))
    assert all(earlier < later for earlier, later in itertools.pairwise(tokens))
    acknowledged = {line for worker in workers.values() for line in worker.lines}
    assert acknowledged <= set(stored)
    assert len(stored) - len(acknowledged) <= kills
