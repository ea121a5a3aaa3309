"""The nodes, and the commands of docs/operating that their administrator runs."""

import os
import shutil
from pathlib import Path

from harness.network import MACHINES, Switched
from harness.nodes import Nodes

OLD = Path(os.environ["OLD_WARLOCKD"])
NETWORK = Switched()
# Only one machine restarts after the upgrade, so that a leak has time to show on the others.
USUAL_MASTER, USUAL_FOLLOWER, RESTARTED = MACHINES
# A small log takes as many snapshots in an hour as the default does in weeks.
SETTINGS = {"wal.segment_bytes": 2 << 20, "wal.snapshot_after_bytes": 8 << 20}
CLUSTER = Nodes(NETWORK, SETTINGS)
admin = CLUSTER.admin


def replace_file(name: str, text: str) -> None:
    """A program that reads the file meanwhile gets all of one version."""
    Path(f"{name}.new").write_text(text)
    os.replace(f"{name}.new", name)


def found() -> None:
    """Three nodes of the last release with TLS, which are open until `secure enforce`."""
    NETWORK.build()
    CLUSTER.start_all(OLD)
    CLUSTER.secure_init()
    admin("exec CONFIG SET tls-auth-clients-user CN")


def join_again(machine: int) -> None:
    """Replaces the node of a machine that has lost its data."""
    settings = CLUSTER.settings[machine]
    admin(f"remove n{settings['node_id']}")
    shutil.rmtree(f"m{machine}")
    Path("token").write_text(admin("token create --ttl 1h"))
    settings.pop("cluster.initial_members", None)
    settings["node_id"] = max(it["node_id"] for it in CLUSTER.settings.values()) + 1
    settings |= {"cluster.start": "join", "cluster.token_file": "token"}
    settings["cluster.join"] = NETWORK.address(USUAL_MASTER, "peer")
    CLUSTER.start(machine)
