"""The Python of the manual, as it is printed."""

import re
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from harness import ROOT
from harness.cluster import Cluster
from harness.waiting import PATIENCE, eventually

from warlock_client import LockLost, Warlock


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def examples(page: str, word: str = "") -> list[str]:
    found = re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    return [example for example in found if word in example]


def run(example: str, warlock: Warlock, **names: Any) -> None:
    """Runs it on the cluster of the tests, with times that outlast a stall."""
    steady = f'"{warlock.addresses[0]}", ttl={PATIENCE}, timeout={PATIENCE}'
    source = re.sub(r'"127.0.0.1:7001"(, ttl=10)?', steady, example)
    exec(source, {"warlock": warlock, "LockLost": LockLost, **names})  # noqa: S102


@pytest.mark.parametrize("page", ["README.md", "docs/using/recipes.md", "docs/using/python.md"])
def test_the_examples_run(cluster: Cluster, warlock: Warlock, page: str) -> None:
    assert examples(page, "report:state")
    for example in set(examples(page)) - set(examples(page, "watcher")):
        cluster.call("DEL", "report:state")
        run(example, warlock)
        assert cluster.call("GET", "report:state") == ("done" if '"done"' in example else None)


@pytest.mark.usefixtures("steady_waits")
def test_the_recipe_tells_busy_from_lost(cluster: Cluster, warlock: Warlock) -> None:
    [recipe] = examples("docs/using/recipes.md")
    with warlock.lock("report"), pytest.raises(SystemExit, match="busy"):
        run(recipe.replace("wait=10", "wait=0"), warlock)
    with pytest.raises(SystemExit, match="lost"):
        run(recipe, warlock, print=lambda *_: cluster.call("LOCK.FORCE", "report", "a test"))


def test_the_watch_mirrors_the_keys(
    cluster: Cluster, warlock: Warlock, threads: ThreadPoolExecutor
) -> None:
    [example] = examples("docs/using/python.md", "watcher")
    seen: list[dict[bytes, bytes]] = []
    watching = threads.submit(run, example, warlock, print=lambda it: seen.append(dict(it)))
    eventually(lambda: cluster.call("SET", "workers:a", 1) and {b"workers:a": b"1"} in seen)
    cluster.call("DEL", "workers:a")
    eventually(lambda: seen[-1] == {})
    warlock.close()
    watching.result(PATIENCE)


def test_the_sql_row_refuses_a_former_holder(cluster: Cluster, warlock: Warlock) -> None:
    [example] = examples("docs/using/python.md", "sqlite3")

    def be_overtaken(*_: object) -> None:
        """Between the holder's read and its write, two others deposit."""
        cluster.call("LOCK.FORCE", "account:1", "its holder pauses")
        run(example, warlock)
        run(example, warlock)

    with pytest.raises(LockLost, match="a later holder has claimed the row"):
        run(example, warlock, print=be_overtaken)
    assert [*sqlite3.connect("bank.db").execute("SELECT balance FROM account")] == [(200,)]
