"""The nodes, and the commands of docs/operating that their administrator runs."""

import json
import os
import shutil
from pathlib import Path

from etcd.processes import PROCESSES, kill, run, start, wait_for

from .network import MACHINES, addresses, host

NEW, OLD = Path(os.environ["WARLOCKD"]), Path(os.environ["OLD_WARLOCKD"])
CLIENT_PORT, PEER_PORT, HTTP_PORT, GATEWAY_PORT, ETCD_PORT = 6379, 7379, 9379, 8379, 2379
# Only one machine restarts after the upgrade, so that a leak has time to show on the others.
USUAL_MASTER, USUAL_FOLLOWER, RESTARTED = MACHINES


def admin(arguments: str) -> str:
    login = "--credentials=admin.credentials" if Path("admin.credentials").exists() else ""
    nodes = ",".join(addresses(CLIENT_PORT))
    return run(NEW.with_name("warlock-admin"), f"--addr={nodes} --timeout=30s {login} {arguments}")


def replace_file(name: str, text: str) -> None:
    """A program that reads the file meanwhile gets all of one version."""
    Path(f"{name}.new").write_text(text)
    os.replace(f"{name}.new", name)


def stop(name: str) -> None:
    process = PROCESSES.pop(name)
    process.terminate()
    status = process.wait(timeout=120)
    assert status == 0, f"{name} has ended with status {status} on SIGTERM; see {name}.log"


def crash(name: str) -> None:
    assert PROCESSES[name].poll() is None, f"{name} has ended by itself; see {name}.log"
    kill(name)


def settings(machine: int, node_id: int, cluster: str) -> str:
    ports = {"client": CLIENT_PORT, "peer": PEER_PORT, "http": HTTP_PORT}
    ports |= {"gateway": GATEWAY_PORT, "etcd": ETCD_PORT}
    lines = [f"node_id = {node_id}", f'data_dir = "{Path.cwd()}/m{machine}"']
    lines += [f'{name}.listen = "{host(machine)}:{port}"' for name, port in ports.items()]
    # A small log takes as many snapshots in an hour as the default does in weeks.
    lines += ["wal.segment_bytes = 2097152", "wal.snapshot_after_bytes = 8388608"]
    return "\n".join([*lines, "[cluster]", cluster, ""])


class Cluster:
    """Three nodes of the last release with TLS, which are open until `secure enforce`."""

    def __init__(self) -> None:
        self.node_ids = {it: it for it in MACHINES}
        members = ", ".join(f'{it} = "{host(it)}:{PEER_PORT}"' for it in MACHINES)
        for it in MACHINES:
            Path(f"m{it}.toml").write_text(settings(it, it, f"initial_members = {{ {members} }}"))
            self.start(it, OLD)
        self.wait_until_healthy()
        wait_for(lambda: admin("secure init --out admin.credentials"))
        replace_file("ca.pem", admin("cert ca"))
        admin("exec CONFIG SET tls-auth-clients-user CN")

    def start(self, machine: int, program: Path = NEW) -> None:
        config = [Path("--config"), Path(f"m{machine}.toml")]
        start(f"m{machine}", "ip", f"netns exec m{machine}", program, *config)

    def wait_until_healthy(self) -> None:
        wait_for(lambda: admin("check"))

    def master(self) -> int:
        """The machine of the master."""
        node_id = wait_for(lambda: json.loads(admin("status --json"))["master"])
        return next(it for it in MACHINES if self.node_ids[it] == node_id)

    def make_master(self, machine: int) -> None:
        if self.master() != machine:
            admin(f"transfer-master n{self.node_ids[machine]}")

    def join_again(self, machine: int) -> None:
        """Replaces the node of a machine that has lost its data."""
        admin(f"remove n{self.node_ids[machine]}")
        shutil.rmtree(f"m{machine}")
        self.node_ids[machine] = max(self.node_ids.values()) + 1
        Path("token").write_text(admin("token create --ttl 1h"))
        join = f'start = "join"\njoin = "{host(USUAL_MASTER)}:{PEER_PORT}"\ntoken_file = "token"'
        Path(f"m{machine}.toml").write_text(settings(machine, self.node_ids[machine], join))
        self.start(machine)
