"""Runs Warlock and etcd in the working directory."""

import os
from pathlib import Path

import pytest
from harness.network import Network
from harness.nodes import Nodes
from harness.processes import crash, run, start
from harness.waiting import LONG_PATIENCE, wait_for

ETCD = Path(os.environ["ETCD_SERVER"])
ETCDCTL = ETCD.with_name("etcdctl")
# The tests have a network namespace of their own.
NETWORK = Network("127.0.0")
OLD, NEW = "127.0.0.1:31500", NETWORK.addresses("etcd")


def etcdctl(endpoint: str, arguments: str, text: str = "") -> str:
    patience = f"--dial-timeout={LONG_PATIENCE}s --command-timeout={LONG_PATIENCE}s"
    return run(ETCDCTL, f"--endpoints={endpoint} {patience} {arguments}", text)


def start_etcd(scheme: str = "http", flags: str = "") -> None:
    urls = f"--listen-client-urls={scheme}://{OLD} --advertise-client-urls={scheme}://{OLD}"
    start("etcd", ETCD, f"{urls} --listen-peer-urls=http://127.0.0.1:31501 {flags}")
    wait_for(lambda: "serving client traffic" in Path("etcd.log").read_text())


class Warlock(Nodes):
    def __init__(self) -> None:
        super().__init__(NETWORK, {"client.request_timeout_ms": 30_000, "consensus.lease_ms": 2000})
        self.start_all()

    def secure(self) -> None:
        """Closes the cluster as docs/operating/etcd.md does, also to local clients."""
        self.secure_init()
        self.admin("secure enforce --force")
        for node in NEW:
            for scheme, refusal in [("http", "tls-clients"), ("https", "user name is empty")]:
                with pytest.raises(AssertionError, match=refusal):
                    etcdctl(f"{scheme}://{node}", "--cacert=ca.pem get / --prefix")

    def kill_master(self) -> int:
        node = self.master()
        crash(f"m{node}")
        return node
