"""Writes the archives in this directory with the programs of commit 2296fbd.

Usage: python3 make.py PROGRAMS OUTPUT [SEED]

Each archive holds the data directories n1, n2, ... of a cluster named "first", as kill -9 left
them, and expected.json: database, key, value (both in hex) and PEXPIRETIME of every key, as the
old cluster reported them. tests/it/migrate.rs reads the archives.
"""

import json
import random
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

HOST = "127.0.0.1"
CLIENT_PORT, PEER_PORT, HTTP_PORT = 21900, 21910, 21920
# Keys expire either while this script runs, or after the year 2100.
CENTURY_S = 3_000_000_000
DATE_S = 5_000_000_000

Word = bytes | str | int
Reply = bytes | int | list["Reply"] | None


class Node:
    """A running node and a connection to it."""

    def __init__(self, programs: Path, root: Path, number: int, *flags: str) -> None:
        self.programs, self.port = programs, CLIENT_PORT + number
        settings = {
            "node_id": number,
            "data_dir": root / f"n{number}",
            "cluster.name": "first",
            "client.listen": f"{HOST}:{self.port}",
            "peer.listen": f"{HOST}:{PEER_PORT + number}",
            "http.listen": f"{HOST}:{HTTP_PORT + number}",
            "wal.segment_bytes": 1 << 20,
            "consensus.lease_ms": 2000,
            "log.level": "error",
        }
        arguments = [f"--{name}={value}" for name, value in settings.items()]
        self.process = subprocess.Popen([programs / "warlockd", *arguments, *flags])

    def admin(self, *words: str) -> None:
        command = [f"{self.programs}/warlock-admin", "--addr", f"{HOST}:{self.port}", *words]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    def connect(self) -> None:
        self.admin("wait-ready")
        self.stream = socket.create_connection((HOST, self.port)).makefile("rwb")

    def call(self, *commands: list[Word]) -> list[Reply]:
        for command in commands:
            words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
            self.stream.write(b"*%d\r\n" % len(words))
            self.stream.writelines(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
        self.stream.flush()
        return [self.reply() for _ in commands]

    def reply(self) -> Reply:
        line = self.stream.readline()[:-2]
        kind, rest = line[:1], line[1:]
        assert kind != b"-" or rest.startswith(b"ERR"), line
        if kind == b"*":
            return [self.reply() for _ in range(int(rest))]
        if kind == b"$":
            return None if int(rest) < 0 else self.stream.read(int(rest) + 2)[:-2]
        return int(rest) if kind == b":" else rest


def draw(rng: random.Random) -> list[Word]:
    """A random write command, valid or not."""
    pick = rng.choice

    def word(choices: list[Word]) -> Word:
        return pick(choices)

    def key() -> Word:
        return word([b"", b"\xff\x00\r\n", *(f"k{number}" for number in range(40))])

    def number() -> Word:
        return word([0, 1, -7, 2**63 - 1, -(2**63), "1.5", "1e400", "-1e-70", "3e-4", "01", "x"])

    def value() -> Word:
        return word([number(), number(), b"", "v", rng.randbytes(5)])

    def amount(unit: str) -> Word:
        far = {"EX": CENTURY_S, "PX": CENTURY_S * 1000, "EXAT": DATE_S, "PXAT": DATE_S * 1000}
        soon = 1 if unit == "EX" else rng.randrange(1, 30)
        return word([*[far[unit] + rng.randrange(999)] * 5, soon, 0, -1, 2**63 - 1, "x"])

    def options(*others: list[Word]) -> list[Word]:
        times: list[list[Word]] = [[unit, amount(unit)] for unit in ("EX", "PX", "EXAT", "PXAT")]
        chosen = rng.choices([*times, *others], k=pick([0, 1, 1, 1, 2, 2, 3]))
        return [part for option in chosen for part in option]

    expire, unit = pick(
        [("EXPIRE", "EX"), ("PEXPIRE", "PX"), ("EXPIREAT", "EXAT"), ("PEXPIREAT", "PXAT")]
    )
    conditions: list[list[Word]] = [["nx"], ["XX"], ["IFEQ", value()], ["IFNE", value()]]
    flags = rng.choices(["NX", "xx", "GT", "LT", "GT", "LT", "?"], k=pick([0, 1, 1, 2]))
    commands: list[list[Word]] = [
        *[["SET", key(), value(), *options(*conditions, ["GET"], ["KEEPTTL"], ["PERSIST"])]] * 5,
        *[[expire, key(), amount(unit), *flags]] * 3,
        ["GETEX", key(), *options(["PERSIST"], ["KEEPTTL"])],
        ["SETEX", key(), amount("EX"), value()],
        ["PSETEX", key(), amount("PX"), value()],
        [pick(["SETNX", "GETSET", "append"]), key(), value()],
        [pick(["MSET", "MSETNX"]), key(), value(), key(), value(), *pick([[], [], [key()]])],
        [pick(["INCR", "DECR", "PERSIST", "GETDEL", "GET"]), key()],
        [pick(["INCRBY", "DECRBY", "INCRBYFLOAT"]), key(), number()],
        [pick(["RENAME", "RENAMENX", "RENAMENX", "DEL", "UNLINK"]), key(), key()],
    ]
    return pick(commands)


def write(nodes: list[Node], rng: random.Random, rounds: int) -> None:
    for _ in range(rounds):
        rng.choice(nodes).call(["SELECT", rng.randrange(16)], *(draw(rng) for _ in range(15)))


def finish(node: Node) -> list[tuple[int, str, str, Reply]]:
    """Writes the last keys, and returns all keys."""
    node.call(["SELECT", 9], ["FLUSHDB", "async"], ["SELECT", 0], ["FLUSHALL", "never"])
    node.call(["INCRBYFLOAT", "beyond-double", "1e400"], ["SET", "short-lived", "v", "EX", 1])
    while node.call(["EXISTS", "short-lived"]) != [0]:
        time.sleep(0.1)
    node.call(["SET", "last", "the last write " * 1000])
    keys = []
    for database in range(16):
        names = node.call(["SELECT", database], ["KEYS", "*"])[1]
        assert isinstance(names, list)
        for name in names:
            assert isinstance(name, bytes)
            value, deadline = node.call(["GET", name], ["PEXPIRETIME", name])
            assert isinstance(value, bytes)
            keys.append((database, name.hex(), value.hex(), deadline))
    return sorted(keys)


Start = Callable[..., Node]


def log_only(start: Start, rng: random.Random) -> list[Node]:
    """One node that never took a snapshot, and was restarted once."""
    node = start(1, "--bootstrap")
    node.connect()
    node.call(["SELECT", 3], ["SET", "flushed", "v"], ["SELECT", 0], ["FLUSHALL"])
    write([node], rng, 300)
    node.process.kill()
    node.process.wait()
    node = start(1)
    node.connect()
    write([node], rng, 100)
    return [node]


def cluster(start: Start, rng: random.Random) -> list[Node]:
    """Three founders with a snapshot, a change of master, and several log segments after it."""
    members = ",".join(f"{number}={HOST}:{PEER_PORT + number}" for number in (1, 2, 3))
    nodes = [start(number, f"--cluster.initial_members={members}") for number in (1, 2, 3)]
    for node in nodes:
        node.connect()
    old: list[list[Word]] = [["SET", f"only-in-snapshot-{n}", "s" * 900] for n in range(300)]
    nodes[0].call(*old)
    write(nodes, rng, 150)
    for node in nodes:
        node.admin("snapshot")
    for master in ("n2", "n3"):
        nodes[0].admin("transfer-master", master)
        write(nodes, rng, 150)
    return nodes


def grown(start: Start, rng: random.Random) -> list[Node]:
    """Node 1 began alone, nodes 2 and 3 joined, and node 3 was removed."""
    nodes = [start(1, "--bootstrap")]
    nodes[0].connect()
    write(nodes, rng, 20)
    for number in (2, 3):
        nodes.append(start(number, f"--join={HOST}:{PEER_PORT + 1}"))
        nodes[-1].connect()
        write(nodes, rng, 20)
    nodes[0].admin("remove", "n3")
    nodes[1].admin("snapshot")
    write(nodes[:2], rng, 20)
    return nodes[:2]


def make(story: Callable[[Start, random.Random], list[Node]], programs: Path, output: Path) -> None:
    started: list[Node] = []
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)

        def start(number: int, *flags: str) -> Node:
            started.append(Node(programs, root, number, *flags))
            return started[-1]

        try:
            nodes = story(start, random.Random(sys.argv[3] if len(sys.argv) > 3 else "1"))
            (root / "expected.json").write_text(json.dumps(finish(nodes[0])))
            for node in nodes:
                assert node.call(["SELECT", 0], ["EXISTS", "last"])[1] == 1
        finally:
            for node in started:
                node.process.kill()
                node.process.wait()
        with tarfile.open(output / f"{story.__name__}.tar.gz", "w:gz") as archive:
            for path in sorted(root.iterdir()):
                archive.add(path, path.name)


if __name__ == "__main__":
    for each in (log_only, cluster, grown):
        make(each, Path(sys.argv[1]), Path(sys.argv[2]))
