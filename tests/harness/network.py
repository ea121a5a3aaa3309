"""Three machines, numbered from 1, and their addresses."""

import socket
from collections.abc import Iterable
from contextlib import suppress
from random import SystemRandom

from .processes import run

MACHINES = (1, 2, 3)
# They lie below the ports of outgoing connections, and above those of an installed node.
PORTS = {"client": 16379, "peer": 17379, "http": 19379, "gateway": 18379, "etcd": 12379}


class Network:
    def __init__(self, prefix: str) -> None:
        self.prefix, self.ports = prefix, PORTS

    def host(self, machine: int) -> str:
        return f"{self.prefix}.{machine}"

    def address(self, machine: int, listener: str = "client") -> str:
        return f"{self.host(machine)}:{self.ports[listener]}"

    def addresses(self, listener: str = "client") -> list[str]:
        return [self.address(it, listener) for it in MACHINES]

    def enter(self, machine: int) -> list[str]:
        """What stands before a command that is to run on a machine."""
        return []


class Loopback(Network):
    """Loopback addresses that no other test gets while this exists."""

    def __init__(self) -> None:
        # The name of an abstract socket is a lock that ends with its process.
        self._reservation = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        # A client of the previous test is then unlikely to find the next.
        for number in SystemRandom().sample(range(256), 256):
            with suppress(OSError):
                self._reservation.bind(f"\0warlock-python-network-{number}")
                super().__init__(f"127.254.{number}")
                return
        raise OSError("no loopback addresses are free")


class Switched(Network):
    """Each machine is a network namespace. The process itself is outside them, on their switch."""

    def __init__(self) -> None:
        super().__init__("10.0.0")

    def build(self) -> None:
        """Call it in network and mount namespaces of its own, with which everything ends."""
        run("mount", "--mkdir --types tmpfs tmpfs /run/netns")
        commands = ["link set lo up", "link add switch up type bridge"]
        commands.append(f"addr add {self.host(254)}/24 dev switch")
        for it in MACHINES:
            commands += [
                f"netns add m{it}",
                f"link add cable{it} up master switch type veth peer name eth0 netns m{it}",
                f"-n m{it} addr add {self.host(it)}/24 dev eth0",
                f"-n m{it} link set eth0 up",
                f"-n m{it} link set lo up",
            ]
        for command in commands:
            run("ip", command)

    def enter(self, machine: int) -> list[str]:
        return ["ip", "netns", "exec", f"m{machine}"]

    def unplug(self, machine: int) -> None:
        run("ip", f"link set cable{machine} nomaster")

    def plug(self, machine: int) -> None:
        run("ip", f"link set cable{machine} master switch")

    def drop(self, links: Iterable[tuple[int, int]]) -> None:
        """Silently loses the packets of these (sender, receiver) pairs, and of no others."""
        broken = list(links)
        for own in MACHINES:
            rules = [f"ip saddr {self.host(sender)} drop" for sender, it in broken if it == own]
            hook = "type filter hook input priority 0"
            chain = "\n".join(["chain arriving {", hook, *rules, "}"])
            table = f"flush ruleset\ntable inet faults {{\n{chain}\n}}\n"
            run("ip", f"netns exec m{own} nft --file -", table)
