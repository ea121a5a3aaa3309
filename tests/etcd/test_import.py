"""What happens to either side in the middle of an import."""

import json
import signal
import subprocess
from collections.abc import Callable
from contextlib import closing
from typing import Any

import pytest
from harness import ADMIN
from harness.relay import Relay
from harness.waiting import wait_for

from .servers import NETWORK, NEW, OLD, Warlock, etcdctl, start_etcd

Import = subprocess.Popen[str]
LONG = 1_570_000


@pytest.fixture(autouse=True)
def source(warlock: Warlock) -> None:
    start_etcd(flags="--enable-grpc-gateway=false")
    for key in ("a", "a", "z"):
        etcdctl(OLD, f"put {key} short")
    for number in range(4):
        etcdctl(OLD, f"put long{number}", str(number) * LONG)


def pairs(endpoint: str, flags: str = "") -> Any:
    return json.loads(etcdctl(endpoint, f"get a --from-key -w json {flags}")).get("kvs", [])


def import_with(midway: Callable[[Import], object], login: str = "") -> tuple[int, Any]:
    """Holds back the first long value during `midway`. Returns the status and the last object."""
    with closing(Relay(31500)) as relay:
        relay.allowance = LONG / 2
        # Nothing listens at the first endpoint.
        url = f"etcd://{login}127.0.0.1:31599,127.0.0.1:{relay.port}"
        nodes = ",".join(NETWORK.addresses())
        command = [str(ADMIN), "--json", "--timeout=2m", "--addr", nodes, "import", url]
        process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        wait_for(lambda: relay.is_holding or process.poll() is not None)
        assert relay.is_holding, process.communicate()
        midway(process)
        relay.resume()
        output, _ = process.communicate()
    return process.returncode, json.loads(output.splitlines()[-1])


def test_the_copy_outlasts_a_master_a_token_and_a_lease(warlock: Warlock) -> None:
    kept, ended, unused = (etcdctl(OLD, "lease grant 3600").split()[1] for _ in range(3))
    etcdctl(OLD, f"put with-kept 1 --lease={kept}")
    etcdctl(OLD, f"put with-ended 1 --lease={ended}")
    before, root = pairs(OLD), "--user=root:secret"
    etcdctl(OLD, "user add root:secret")
    etcdctl(OLD, "auth enable")
    with pytest.raises(AssertionError, match="authentication failed"):
        warlock.admin(f"import etcd://root:wrong@{OLD}")

    def disturb(_: Import) -> None:
        etcdctl(OLD, f"{root} lease revoke {ended}")
        etcdctl(OLD, f"{root} user passwd root --interactive=false", "secret\n")
        warlock.start(warlock.kill_master())

    status, summary = import_with(disturb, "root:secret@")
    assert (status, summary.get("keys"), summary.get("leases")) == (0, 8, 3), summary
    warlock.wait_until_healthy()
    assert pairs(NEW[0], f"--rev={summary['source_revision']}") == before
    wait_for(lambda: pairs(NEW[0]) == pairs(OLD, root))
    for lease in (kept, unused):
        assert "granted with TTL(3600s)" in etcdctl(NEW[0], f"lease timetolive {lease}")


def test_only_a_whole_copy_stays_and_later_writes_are_reported(warlock: Warlock) -> None:
    def interrupt(process: Import) -> None:
        process.send_signal(signal.SIGINT)
        process.wait()

    def compact(_: Import) -> None:
        revision = json.loads(etcdctl(OLD, "put a new -w json"))["header"]["revision"]
        etcdctl(OLD, f"compact {revision}")

    for midway, reason in ((interrupt, "interrupted"), (compact, "compacted")):
        status, failure = import_with(midway)
        assert status == 1 and failure["message"].endswith(f"{reason}; nothing was imported")
        assert pairs(NEW[0]) == []
    import_with(lambda process: process.kill())
    before = pairs(OLD)
    status, summary = import_with(lambda _: [etcdctl(OLD, it) for it in ("put b 1", "del z")])
    assert (status, summary["changed_in_source"]) == (10, 2)

    etcdctl(OLD, "snapshot save etcd.db")
    for arguments, reason in (
        (f"http://{OLD}", r"has etcd keys \(6\)"),
        (f"etcd://{OLD} --follow", "--follow does not apply"),
        (f"etcd://{OLD}/prefix", "not understood"),
        ("etcd.db", "snapshot of etcd"),
    ):
        with pytest.raises(AssertionError, match=reason):
            warlock.admin(f"import {arguments}")
    assert pairs(NEW[0]) == before
