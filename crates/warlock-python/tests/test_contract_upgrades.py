"""Under feature version 6, each library says what to do, and `warlock-admin lock` works."""

import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from actors import LIBRARIES, Actor, Admin
from harness import ROOT
from harness.network import Loopback
from harness.nodes import Nodes
from harness.processes import supervised
from harness.waiting import wait_for
from stage import SHORT_TTL, acquire, at_once

# The directory of a single node of release 0.6.0.
OLD_DATA = ROOT / "tests/releases/ac8e5d62/data/layout-start.tar.gz"


def is_refused(actor: Actor) -> None:
    answer = actor.first_outcome("request")
    assert "version 7" in answer and "warlock-admin upgrade status" in answer


def test_feature_version_6(
    stack: ExitStack, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start(client: str) -> Actor:
        address = nodes.network.address(1, "gateway" if client == "node" else "client")
        settings = {"name": "job", "addresses": address, "credentials": str(file), "ttl": SHORT_TTL}
        actor = (Admin if client == "admin" else Actor)(client, settings, [])
        stack.callback(actor.stop)
        return actor

    def queue(actor: Actor) -> None:
        actor.do("request")
        wait_for(lambda: len(re.findall("owner", nodes.admin("exec LOCK.INFO job"))) == 2)

    monkeypatch.chdir(tmp_path)
    subprocess.run(["tar", "--extract", "--file", OLD_DATA], check=True)
    settings = {"data_dir": "data", "cluster.name": "released", "cluster.upgrade": "manual"}
    nodes = Nodes(Loopback(), settings)
    del nodes.settings[1]["cluster.initial_members"]
    stack.enter_context(supervised())
    nodes.start(1)
    wait_for(lambda: nodes.admin("exec ACL SETUSER app on >secret ~* +@all"))
    (file := tmp_path / "app").write_text("user = app\npassword = secret\n")
    at_once(is_refused, [start(it) for it in LIBRARIES])

    first, second = start("admin"), start("admin")
    acquire([first])
    queue(second)
    nodes.admin("exec LOCK.FORCE job stuck")
    second.token()
    first.await_loss()
    assert first.ask("release") == "lost"

    # A hold and a wait outlast the rise of the version, and the libraries work after it.
    queue(first)
    nodes.admin("upgrade finish")
    library = start(LIBRARIES[0])
    second.do("release")
    first.token()
    queue(library)
    first.do("release")
    assert library.token() and library.counts("1")
