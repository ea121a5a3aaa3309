"""The cluster for the tests of users, and `warlockd dev --test` below it."""

import json
import os
import re
import signal
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from importlib import metadata
from pathlib import Path

import pytest
import redis
from harness import ROOT, WARLOCKD
from harness.cluster import STEADY
from harness.waiting import PATIENCE, eventually

from warlock_client import LockLost
from warlock_client.testing import Cluster, ClusterError


@pytest.fixture(autouse=True)
def leaves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("WARLOCKD", str(WARLOCKD))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("WARLOCK_SECURITY_PASSWORD", "meant for another cluster")
    yield
    eventually(lambda: not remains(tmp_path))


def remains(directory: Path) -> list[Path]:
    """The data and the processes of the clusters in a temporary directory."""
    found = list(directory.glob("warlock-dev-*"))
    for process in map(Path("/proc").joinpath, filter(str.isdigit, os.listdir("/proc"))):
        with suppress(OSError):
            is_ours = f"TMPDIR={directory}\0".encode() in (process / "environ").read_bytes()
            if is_ours and (process / "comm").read_text().startswith("warlock"):
                found.append(process)
    return found


def start_pytest(directory: Path, source: str) -> subprocess.Popen[str]:
    (directory / "test_user.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "--quiet", "--capture=no"]
    return subprocess.Popen(
        command, cwd=directory, stdout=subprocess.PIPE, text=True, start_new_session=True
    )


def test_a_lock_survives_faults_until_it_is_taken_away(warlock_cluster: Cluster) -> None:
    def pids() -> set[int]:
        nodes = (redis.Redis.from_url(f"redis://{it}") for it in warlock_cluster.addresses)
        return {node.info("server")["process_id"] for node in nodes}

    lock = warlock_cluster.client(**STEADY).lock("report").acquire()
    for count in (1, 2):
        before = pids()
        warlock_cluster.kill_master()
        assert len(pids() - before) == 1
        assert lock.guarded.incr("count") == count
    with pytest.raises(ClusterError, match="inside outage"), warlock_cluster.outage():
        for address in warlock_cluster.addresses:
            with pytest.raises(redis.TimeoutError):
                redis.Redis.from_url(f"redis://{address}", socket_timeout=0.2).ping()
        warlock_cluster.kill_master()
    assert lock.guarded.incr("count") == 3
    warlock_cluster.take_away("report")
    with pytest.raises(LockLost):
        lock.guarded.incr("count")
    with pytest.raises(ClusterError, match="nobody holds"):
        warlock_cluster.take_away("report")


def test_clusters_are_small_and_share_nothing(warlock_cluster: Cluster, tmp_path: Path) -> None:
    assert 0 < sum(it.stat().st_blocks * 512 for it in tmp_path.rglob("*")) < 32_000_000
    redis.Redis.from_url(warlock_cluster.redis_url).set("key", "first")
    fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
    assert fetch(f"{warlock_cluster.http_url}/v1/keys/key").read() == b"first"
    assert b"etcdserver" in fetch(f"{warlock_cluster.etcd_url}/version").read()
    with Cluster(1, {"security.password": "p@ss/word", "etcd.listen": "off"}) as other:
        with other.client(**STEADY).lock("report"):
            other.kill_master()
        assert redis.Redis.from_url(other.redis_url).dbsize() == 0
        with pytest.raises(ClusterError, match="etcd.listen is off"):
            print(other.etcd_url)


def test_a_cluster_that_cannot_start_says_why(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ClusterError, match="must be 1 to 7"), Cluster(nodes=8):
        pass
    with pytest.raises(ClusterError, match="lease_ms"), Cluster(1, {"consensus.lease_ms": 1}):
        pass
    with pytest.raises(ClusterError, match="only inside"):
        Cluster().client()
    monkeypatch.setenv("WARLOCKD", "/no/such/program")
    with pytest.raises(ClusterError, match="is not a program"), Cluster():
        pass


def test_a_failed_test_shows_the_logs(tmp_path: Path) -> None:
    run = start_pytest(tmp_path, "def test(warlock_cluster): assert False")
    output, _ = run.communicate(timeout=2 * PATIENCE)
    assert re.search(r"Logs of warlock_cluster.*node-3.log:\n  \S", output, re.DOTALL), output


KILLED = """
import os, signal

def test(warlock_cluster):
    with warlock_cluster.outage():
        if os.fork() == 0:
            os.setsid()
            print(os.getpid(), flush=True)
        signal.pause()
"""


def test_nothing_outlives_a_run_that_is_killed_in_an_outage(tmp_path: Path) -> None:
    with start_pytest(tmp_path, KILLED) as run:
        assert run.stdout
        forked = int(run.stdout.readline())
        try:
            before = remains(tmp_path)
            os.killpg(run.pid, signal.SIGKILL)
            assert len(before) >= 5
            eventually(lambda: not remains(tmp_path))
        finally:
            os.kill(forked, signal.SIGKILL)


def test_the_node_example_takes_a_lock(monkeypatch: pytest.MonkeyPatch) -> None:
    page = (ROOT / "docs/using/testing.md").read_text()
    [example] = re.findall(r"```js\n(.*?)```", page, re.DOTALL)
    monkeypatch.setenv("PATH", str(WARLOCKD.parent), prepend=os.pathsep)
    command = ["node", "--input-type=module", "--eval", example]
    assert int(json.loads(subprocess.check_output(command, timeout=2 * PATIENCE))["token"]) > 0


def test_the_extra_names_the_server_of_this_version() -> None:
    version = subprocess.check_output([WARLOCKD, "--version"], text=True).split()[1]
    assert f"warlock-server=={version} " in " ".join(metadata.requires("warlock-client") or [])
