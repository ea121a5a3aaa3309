"""Three nodes that the caller starts and stops, and their administrator."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from . import ADMIN, WARLOCKD
from .network import MACHINES, PORTS, Network
from .processes import run, start
from .waiting import wait_for


class Nodes:
    """Machine 1 has the process m1, and m1.toml, m1.log and m1/ in the working directory."""

    def __init__(self, network: Network, settings: Mapping[str, object]) -> None:
        self.network, self.login = network, ""
        members = ",".join(f"{it}={network.address(it, 'peer')}" for it in MACHINES)
        self.settings: dict[int, dict[str, Any]] = {
            machine: {
                "node_id": machine,
                "data_dir": f"m{machine}",
                "cluster.initial_members": members,
                **{f"{it}.listen": network.address(machine, it) for it in PORTS},
                # Only on loopback is the caller on the machine of the nodes.
                **({} if network.prefix.startswith("127.") else {"security.protected": "off"}),
                **settings,
            }
            for machine in MACHINES
        }

    def write_settings(self, machine: int) -> str:
        """Returns the flag that names the file."""
        lines = (f"{key} = {json.dumps(it)}\n" for key, it in self.settings[machine].items())
        Path(f"m{machine}.toml").write_text("".join(lines))
        return f"--config=m{machine}.toml"

    def start(self, machine: int, *program: Path | str) -> None:
        command: list[Path | str] = [*self.network.enter(machine), *(program or (WARLOCKD,))]
        start(f"m{machine}", command[0], "", *command[1:], self.write_settings(machine))

    def start_all(self, *program: Path | str) -> None:
        for machine in MACHINES:
            self.start(machine, *program)
        self.wait_until_healthy()

    def admin(self, arguments: str) -> str:
        nodes = ",".join(self.network.addresses())
        return run(ADMIN, f"--addr={nodes} --timeout=1m {self.login} {arguments}")

    def secure_init(self) -> None:
        """The administrator logs in from now on. ca.pem is the certificate of the CA."""
        self.admin("secure init --out admin.credentials")
        self.login = "--credentials=admin.credentials"
        Path("ca.pem").write_text(self.admin("cert ca"))

    def wait_until_healthy(self) -> None:
        wait_for(lambda: self.admin("check"))

    def master(self) -> int:
        """The machine of the master, once there is one."""
        node_id = wait_for(lambda: json.loads(self.admin("status --json"))["master"])
        return next(it for it in MACHINES if self.settings[it]["node_id"] == node_id)

    def make_master(self, machine: int) -> None:
        if self.master() != machine:
            self.admin(f"transfer-master n{self.settings[machine]['node_id']}")
