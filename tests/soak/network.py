"""Three machines on a switch. Each is a network namespace, and the clients run outside them."""

from collections.abc import Iterable

from etcd.processes import run

MACHINES = (1, 2, 3)


def host(machine: int) -> str:
    return f"10.0.0.{machine}"


def addresses(port: int) -> list[str]:
    return [f"{host(it)}:{port}" for it in MACHINES]


def build() -> None:
    # The names of the namespaces are then private to this run.
    run("mount", "--mkdir --types tmpfs tmpfs /run/netns")
    commands = ["link set lo up", "link add switch up type bridge"]
    commands.append(f"addr add {host(254)}/24 dev switch")
    for it in MACHINES:
        commands += [
            f"netns add m{it}",
            f"link add cable{it} up master switch type veth peer name eth0 netns m{it}",
            f"-n m{it} addr add {host(it)}/24 dev eth0",
            f"-n m{it} link set eth0 up",
            f"-n m{it} link set lo up",
        ]
    for command in commands:
        run("ip", command)


def drop(links: Iterable[tuple[int, int]]) -> None:
    """Silently loses the packets of these (sender, receiver) pairs, and of no others."""
    broken = list(links)
    for receiver in MACHINES:
        rules = [f"ip saddr {host(sender)} drop" for sender, it in broken if it == receiver]
        chain = "\n".join(["chain arriving {", "type filter hook input priority 0", *rules, "}"])
        table = f"flush ruleset\ntable inet soak {{\n{chain}\n}}\n"
        run("ip", f"netns exec m{receiver} nft --file -", table)
