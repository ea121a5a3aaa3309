"""How callers share connections."""

import asyncio
import math
import random
import re
import signal
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

import pytest
from harness.child import python
from harness.cluster import STEADY, Cluster
from harness.relay import Relay
from harness.waiting import PATIENCE

import warlock_client.asyncio
from warlock_client import Rejected, Warlock
from warlock_client._core.resp import Parser, Push

# Ctrl-C comes at any point of a call, also while its thread reads or writes for the others.
INTERRUPTED = """
import random, signal, sys, threading
from warlock_client import Warlock
warlock, name = Warlock(sys.argv[1], ttl=180, timeout=60), sys.argv[2]
lock, done, wrong = warlock.lock(name).acquire(), threading.Event(), []
def echo(text):
    if (reply := lock.guarded.eval_ro("return ARGV[1]", 0, text)) != text:
        wrong.append((text, reply))
def work(text):
    while not done.is_set():
        echo(text)
threads = [threading.Thread(target=work, args=[b"%d" % n]) for n in range(3)]
for thread in threads:
    thread.start()
signal.signal(signal.SIGALRM, signal.default_int_handler)
for _ in range(200):
    try:
        signal.setitimer(signal.ITIMER_REAL, random.uniform(0.0001, 0.005))
        while True:
            echo(b"main")
    except KeyboardInterrupt:
        pass
done.set()
for thread in threads:
    thread.join()
echo(b"last")
lock.release()
print(wrong)
"""

# The handler interrupts the thread that reads for all callers.
HANDLER = """
import signal, sys
from warlock_client import LockLost, Warlock
lock = Warlock(sys.argv[1], ttl=180, timeout=60).lock(name := sys.argv[2]).acquire()
signal.signal(signal.SIGTERM, lambda *_: lock.release())
print("holding")
try:
    while True:
        lock.guarded.incr(name)
except LockLost as error:
    print(error)
"""


@pytest.fixture
def relay(cluster: Cluster) -> Iterator[Relay]:
    with closing(Relay(cluster.master())) as opened:
        yield opened


def logins(relay: Relay) -> int:
    return relay.requests.count(b"SETNAME")


def test_threads_and_tasks_share_a_connection(cluster: Cluster, relay: Relay, name: str) -> None:
    """A stall makes a client connect again, so one run with two connections is enough."""
    address = f"127.0.0.1:{relay.port}"

    def add(warlock: Warlock, key: str) -> None:
        for count in range(5):
            with warlock.section(key) as section:
                assert int(section.get(key) or 0) == count
                section.incr(key)

    async def add_async(warlock: warlock_client.asyncio.Warlock, key: str) -> None:
        for count in range(5):
            async with warlock.section(key) as section:
                assert int(await section.get(key) or 0) == count
                await section.incr(key)

    def with_threads(keys: list[str]) -> int:
        with Warlock(address, discover=False, **STEADY) as warlock, ThreadPoolExecutor(30) as pool:
            list(pool.map(add, [warlock] * len(keys), keys))
            return logins(relay)

    async def with_tasks(keys: list[str]) -> int:
        async with warlock_client.asyncio.Warlock(address, discover=False, **STEADY) as warlock:
            await asyncio.gather(*(add_async(warlock, key) for key in keys))
            return logins(relay)

    def is_shared(form: str, run: int) -> bool:
        relay.requests.clear()
        relay.traffic.clear()
        keys = [f"{name}:{form}:{run}:{number}" for number in range(30)]
        count = with_threads(keys) if form == "threads" else asyncio.run(with_tasks(keys))
        # Without a push, no section has woken the thread of the session.
        return count == 2 and not re.search(b"granted|ended", relay.traffic)

    for form in ("threads", "tasks"):
        assert any(is_shared(form, run) for run in range(5)), form


@pytest.mark.parametrize("pass_seconds", [0, math.inf])
def test_no_thread_waits_for_one_that_has_returned(
    warlock: Warlock, name: str, monkeypatch: pytest.MonkeyPatch, pass_seconds: float
) -> None:
    """Threads stop at a barrier, and no timer makes up for a forgotten write, read or wake-up."""
    monkeypatch.setattr("warlock_client._core.channel.CHECK_INTERVAL", 2 * PATIENCE)
    monkeypatch.setattr("warlock_client._core.channel.PASS_SECONDS_MAX", pass_seconds)
    monkeypatch.setattr("warlock_client._core.channel.UNANSWERED_MAX", 6)
    barrier, interval = threading.Barrier(8, timeout=PATIENCE), sys.getswitchinterval()

    def work(number: int) -> None:
        for turn in range(200):
            for call in range(random.randrange(4)):
                text = f"{number}.{turn}.{call}".encode()
                assert guarded.eval_ro("return ARGV[1]", 0, text) == text
            barrier.wait()

    sys.setswitchinterval(1e-6)
    try:
        with warlock.lock(name) as lock, ThreadPoolExecutor(barrier.parties) as pool:
            guarded: Any = lock.guarded
            list(pool.map(work, range(barrier.parties)))
    finally:
        sys.setswitchinterval(interval)


def test_a_request_that_will_queue_has_another_connection_than_reads(
    cluster: Cluster, relay: Relay, name: str, threads: ThreadPoolExecutor
) -> None:
    """A stall makes a client connect again, so one run with the least logins is enough."""

    def count_logins() -> list[int]:
        relay.requests.clear()
        counts, waiters = [], []
        with Warlock(f"127.0.0.1:{relay.port}", discover=False, **STEADY) as warlock:
            lock = warlock.lock(name)
            with lock:
                for count in range(1, 4):
                    waiters.append(threads.submit(lock(lambda: None)))
                    cluster.await_waiters(name, count)
                    counts.append(logins(relay))
            for waiter in waiters:
                waiter.result(PATIENCE)
            session = warlock._client.latest_session()
            assert session and not session.requests.last_queued
        return counts

    assert any(count_logins() == [2, 3, 3] for _ in range(5))


def test_more_tasks_call_than_the_window_of_serials_takes(
    cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("warlock_client._core.calls.WINDOW", 300)
    monkeypatch.setattr("warlock_client._core.calls.LONG_INTERVAL", 2 * PATIENCE)

    async def main() -> None:
        client = warlock_client.asyncio.Warlock(cluster.address, **STEADY)
        async with client, client.lock(name) as lock:
            calls: Any = (lock.guarded.incr(name) for _ in range(400))
            counts = await asyncio.wait_for(asyncio.gather(*calls), PATIENCE)
            assert sorted(counts) == [*range(1, 401)]

    asyncio.run(main())


def test_ctrl_c_gives_no_thread_the_reply_of_another(cluster: Cluster, name: str) -> None:
    with python(INTERRUPTED, cluster.address, name) as child:
        assert (child.hear(), child.wait()) == ("[]", 0)


def test_a_signal_handler_can_release(cluster: Cluster, name: str) -> None:
    with python(HANDLER, cluster.address, name) as child:
        assert child.hear() == "holding"
        child.process.send_signal(signal.SIGTERM)
        assert "was released" in child.hear()
        assert child.wait() == 0


def test_a_server_of_another_protocol_is_rejected(cluster: Cluster) -> None:
    address = cluster.http_url.removeprefix("http://")
    with pytest.raises(Rejected, match="use the client port"):
        Warlock(address, timeout=PATIENCE).session()


@pytest.mark.parametrize("size", [1, 2, 7, 1000])
def test_replies_may_arrive_in_any_pieces(size: int) -> None:
    data = b"*3\r\n$4\r\na\r\nb\r\n*0\r\n*1\r\n$-1\r\n>1\r\n:-7\r\n%1\r\n+key\r\n_\r\n$0\r\n\r\n"
    parser = Parser()
    replies = [it for at in range(0, len(data), size) for it in parser.feed(data[at : at + size])]
    assert replies == [[b"a\r\nb", [], [None]], [-7], [b"key", None], b""]
    assert [type(it) is Push for it in replies] == [False, True, False, False]
    pytest.raises(ValueError, parser.feed, b"+" * 70_000)
    pytest.raises(ValueError, Parser().feed, b"$1\r\nab\r\n")
