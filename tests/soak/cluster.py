"""The nodes, and the commands of docs/operating that their administrator runs."""

import json
import os
import re
import shutil
from pathlib import Path
from typing import Any

from harness import ADMIN, WARLOCKD
from harness.network import MACHINES, Switched
from harness.nodes import Nodes
from harness.processes import run, start, stop
from harness.waiting import wait_for

OLD = Path(os.environ["OLD_WARLOCKD"])
NETWORK = Switched()
# Those that `init` chooses.
NETWORK.ports = {"client": 6379, "peer": 7379, "http": 9379, "gateway": 8379, "etcd": 2379}
# Only one machine restarts after the upgrade, so that a leak has time to show on the others.
USUAL_MASTER, USUAL_FOLLOWER, RESTARTED = MACHINES
# A small log takes as many snapshots in an hour as the default does in weeks.
SMALL_LOG = "\n[wal]\nsegment_bytes = 2097152\nsnapshot_after_bytes = 8388608\n"
SMALL_CACHE = "cache_max = 16777216"


def replace_file(name: Path | str, text: str) -> None:
    """A program that reads the file meanwhile gets all of one version."""
    Path(f"{name}.new").write_text(text)
    os.replace(f"{name}.new", name)


def settings_file(machine: int) -> Path:
    return Path(f"m{machine}/etc/warlock/warlock.toml")


def on_machine(machine: int) -> tuple[str, str]:
    """The program and the arguments that run a command as root of a machine."""
    ip, *enter = NETWORK.enter(machine)
    return ip, f"{' '.join(enter)} env _WARLOCK_MACHINE={Path.cwd()}/m{machine}"


class Machines(Nodes):
    """Nodes from `init` and `join`, without systemd. The directory m1 stands in for / on m1."""

    def __init__(self) -> None:
        super().__init__(NETWORK, {})
        self.program = OLD

    def start(self, machine: int, *_: Path | str) -> None:
        ip, *enter = NETWORK.enter(machine)
        start(f"m{machine}", ip, "", *enter, self.program, f"--config={settings_file(machine)}")

    def admin(self, arguments: str, machine: int = USUAL_MASTER) -> str:
        """Runs the command as root of a machine."""
        program, words = on_machine(machine)
        tool = f"{self.program.with_name(ADMIN.name)} --timeout=1m"
        return run(program, f"{words} {tool} {arguments}")

    def enrol(self, machine: int, command: str, backend: str) -> Any:
        """Runs `init` or `join`, edits the settings, and starts the node."""
        outcome = json.loads(self.admin(f"--json {command}", machine))
        self.settings[machine]["node_id"] = outcome["node"]
        text = settings_file(machine).read_text()
        if SMALL_LOG not in text:
            text = text.replace("[backend]", f"[backend]\n{SMALL_CACHE}") + SMALL_LOG
        replace_file(settings_file(machine), re.sub("kind = .*", f'kind = "{backend}"', text))
        self.start(machine)
        wait_for(lambda: self.admin("wait-ready", machine) is not None)
        return outcome

    def found(self, init_flags: str = "", join_flags: str = "") -> None:
        """The usual follower has the disk backend."""
        outcome = self.enrol(USUAL_MASTER, f"init --etcd --gateway {init_flags}", "memory")
        # Without systemd, a restore has no running node that could make a token.
        token = outcome.get("token") or json.loads(self.admin("--json init"))["token"]
        self.enrol(USUAL_FOLLOWER, f"join {token} {join_flags}", "disk")
        self.enrol(RESTARTED, f"join {token} {join_flags}", "memory")
        self.wait_until_healthy()


CLUSTER = Machines()
admin = CLUSTER.admin


def insist(arguments: str) -> str:
    """Repeats a command that a fault has interrupted, as its error message tells the operator."""
    [output] = wait_for(lambda: [admin(arguments)])
    return output


def found() -> None:
    """Three nodes of the last release."""
    NETWORK.build()
    for machine in MACHINES:
        settings_file(machine).parent.mkdir(parents=True)
    CLUSTER.found()
    replace_file("ca.pem", admin("cert ca"))
    admin("exec CONFIG SET tls-auth-clients-user CN")


def upgrade() -> None:
    CLUSTER.program = WARLOCKD
    for machine in MACHINES:
        CLUSTER.wait_until_healthy()
        stop(f"m{machine}")
        CLUSTER.start(machine)
    CLUSTER.wait_until_healthy()
    admin("upgrade finish")


def join_again(machine: int, backend: str) -> None:
    """Replaces the node of a machine that has lost its data."""
    admin(f"remove n{CLUSTER.settings[machine]['node_id']}")
    shutil.rmtree(f"m{machine}/var")
    CLUSTER.enrol(machine, f"join {json.loads(admin('--json token create'))['token']}", backend)
