"""The block that commits its writes with the release."""

import re
from typing import Any

import pytest
from harness import ROOT
from harness.cluster import Cluster

from warlock_client import CommitFailed, LockLost, Warlock
from warlock_client._core.commands import READS


def test_writes_wait_for_the_end_of_the_block(
    cluster: Cluster, warlock: Warlock, name: str
) -> None:
    with warlock.section(name) as section:
        double = section.register_script("return 2 * redis.call('GET', KEYS[1])")
        count: Any = section.incr(name)
        doubled = double([name])
        assert cluster.call("GET", name) is None
        for use in bool, str, "job-{}".format, lambda it: it == 1, lambda it: it != 1:
            with pytest.raises(TypeError, match="result"):
                use(count)
    assert (count.result, doubled.result) == (1, 2) and not cluster.holders(name)
    with pytest.raises(LockLost, match="released"):
        section.incr(name)


def test_nothing_is_written_after_an_exception_or_a_loss(
    cluster: Cluster, warlock: Warlock, name: str
) -> None:
    with pytest.raises(KeyError), warlock.section(name) as section:
        section.incr(name)
        raise KeyError
    with pytest.raises(LockLost), warlock.section(name) as section:
        section.incr(name)
        cluster.call("LOCK.FORCE", name, "a test")
    assert cluster.call("GET", name) is None


def test_a_key_with_a_collected_write_is_not_read(warlock: Warlock, name: str) -> None:
    with warlock.section(name) as section:
        section.hset(f"{name}:a", "field", "value")
        section.mset({f"{name}:b": 1, f"{name}:c": 2})
        assert section.hget(f"{name}:other", "field") is None
        for read in ["HLEN {}:a", "MGET other {}:c", "KEYS {}*"]:
            with pytest.raises(RuntimeError, match="would not see"):
                section.execute_command(*read.format(name).split())


@pytest.mark.parametrize(("mistake", "executed"), [("LPOP {}", True), ("SET {}", False)])
def test_a_failed_commit_names_its_outcome(
    cluster: Cluster, warlock: Warlock, name: str, mistake: str, executed: bool
) -> None:
    with pytest.raises(CommitFailed) as failure, warlock.section(name) as section:
        section.incr(name)
        section.execute_command(*mistake.format(name).split())
    assert failure.value.executed == executed == (cluster.call("GET", name) == "1")
    cluster.await_free(name)


@pytest.mark.parametrize(
    "file",
    [
        "client/src/command.rs",
        "web/src/client/commands.ts",
        "go/command.go",
        "java/src/main/java/warlock/Words.java",
    ],
)
def test_all_clients_know_the_same_reads(file: str) -> None:
    """A test of the Rust client compares its list with the command table."""
    [words] = re.findall(r"bitcount[^;]*?zunion", (ROOT / f"crates/warlock-{file}").read_text())
    assert {*words.replace("\\", "").encode().split()} == READS
