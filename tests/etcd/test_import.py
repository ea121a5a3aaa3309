"""What happens to either side in the middle of an import."""

import json
import select
import signal
import socket
import subprocess
import threading
from collections.abc import Callable
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Any

import pytest

from .processes import PATIENCE_S, wait_for
from .servers import ADDRESSES, ADMIN, NEW, OLD, Warlock, etcdctl, start_etcd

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
    held, released = threading.Event(), threading.Event()

    class Relay(BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError), socket.create_connection(("127.0.0.1", 31500)) as etcd:
                other, passed = {etcd: self.request, self.request: etcd}, 0
                while data := (side := select.select(other, [], [])[0][0]).recv(65536):
                    if (passed := passed + len(data)) > LONG / 2:
                        held.set()
                        released.wait(PATIENCE_S)
                    other[side].sendall(data)

    with ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        # Nothing listens at the first endpoint.
        url = f"etcd://{login}127.0.0.1:31599,127.0.0.1:{relay.server_address[1]}"
        command = [str(ADMIN), "--json", "--timeout=2m", "--addr", ADDRESSES, "import", url]
        process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        assert held.wait(PATIENCE_S), process.communicate()
        midway(process)
        released.set()
        output, _ = process.communicate()
        relay.shutdown()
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
