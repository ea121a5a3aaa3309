"""Runs Warlock and etcd in the working directory."""

import json
import os
from pathlib import Path

import pytest

from .processes import PATIENCE_S, kill, run, start, wait_for

WARLOCKD, ETCD = Path(os.environ["WARLOCKD"]), Path(os.environ["ETCD_SERVER"])
ADMIN, ETCDCTL = WARLOCKD.with_name("warlock-admin"), ETCD.with_name("etcdctl")
NODES = (1, 2, 3)
ADDRESSES = ",".join(f"127.0.0.1:3100{node}" for node in NODES)
OLD, NEW = "127.0.0.1:31500", [f"127.0.0.1:3140{node}" for node in NODES]


def etcdctl(endpoint: str, arguments: str, text: str = "") -> str:
    patience = f"--dial-timeout={PATIENCE_S}s --command-timeout={PATIENCE_S}s"
    return run(ETCDCTL, f"--endpoints={endpoint} {patience} {arguments}", text)


def start_etcd(scheme: str = "http", flags: str = "") -> None:
    urls = f"--listen-client-urls={scheme}://{OLD} --advertise-client-urls={scheme}://{OLD}"
    start("etcd", ETCD, f"{urls} --listen-peer-urls=http://127.0.0.1:31501 {flags}")
    wait_for(lambda: "serving client traffic" in Path("etcd.log").read_text())


class Warlock:
    """Three nodes."""

    def __init__(self) -> None:
        self.login = self.flags = ""
        for node in NODES:
            self.start(node)
        self.wait_until_healthy()

    def settings(self, node: int) -> str:
        members = ",".join(f"{it}=127.0.0.1:3110{it}" for it in NODES)
        return f"""--node_id={node} --data_dir=n{node} --cluster.initial_members={members}
            --client.listen=127.0.0.1:3100{node} --peer.listen=127.0.0.1:3110{node}
            --http.listen=127.0.0.1:3120{node} --etcd.listen={NEW[node - 1]}
            --client.request_timeout_ms=30s --consensus.lease_ms=2s {self.flags}"""

    def start(self, node: int) -> None:
        start(f"n{node}", WARLOCKD, self.settings(node))

    def admin(self, arguments: str) -> str:
        return run(ADMIN, f"--addr={ADDRESSES} --timeout=1m {self.login} {arguments}")

    def wait_until_healthy(self) -> None:
        wait_for(lambda: self.admin("check"))

    def secure(self) -> None:
        """Closes the cluster as docs/operating/etcd.md does, also to local clients."""
        self.admin("secure init --out admin.credentials")
        self.login = "--credentials=admin.credentials"
        Path("ca.pem").write_text(self.admin("cert ca"))
        wait_for(lambda: self.admin("secure enforce --force"))
        for node in NEW:
            for scheme, refusal in [("http", "tls-clients"), ("https", "user name is empty")]:
                with pytest.raises(AssertionError, match=refusal):
                    etcdctl(f"{scheme}://{node}", "--cacert=ca.pem get / --prefix")

    def kill_master(self) -> int:
        node: int = wait_for(lambda: json.loads(self.admin("status --json"))["master"])
        kill(f"n{node}")
        return node
