"""Runs a node of another platform or build beside two nodes of WARLOCKD.

    python3 -B tests/platforms.py COMMAND...      COMMAND runs the other warlockd

With each kind of node as the master, it sends commands whose results depend on floating-point
arithmetic. The replies must be the same, and so must the digests of all nodes.
"""

import os
import re
import sys
from collections.abc import Iterator
from contextlib import chdir
from tempfile import TemporaryDirectory

from harness.network import MACHINES, PORTS, Loopback
from harness.nodes import Nodes
from harness.processes import run, supervised

# An emulated node is slow.
SETTINGS = {
    "consensus.lease_ms": 3000,
    "client.request_timeout_ms": 120_000,
    "wal.segment_bytes": 4 << 20,
}
SCRIPT = """
local x = tonumber(ARGV[1]) local all = {x ^ 1.7, x % 0.3, -x % 7, x * x + x}
for _, f in ipairs({'sin', 'cos', 'tan', 'atan', 'exp', 'log', 'log10', 'sqrt'}) do
    all[#all + 1] = math[f](x)
end
for i, y in ipairs(all) do all[i] = string.format('%.17g', y) end
all[#all + 1] = table.concat({tostring(0 / 0), tostring(-(0 / 0)), bit.tobit(x * 1e18),
    string.format('%d %x', x * 1e18, -x), cjson.encode({x / 3})}, ' ')
all[#all + 1] = struct.pack('>dd', x / 7, 0 / 0) .. cmsgpack.pack(x / 7, x * 1e18, 0/0)
redis.call('RPUSH', KEYS[1], unpack(all)) return all
""".replace("\n", " ")


def commands() -> Iterator[str]:
    yield "FLUSHALL"
    for n in range(1, 101):
        x = f"{n * 37 % 83}.{n * 7919}"
        yield from (f"INCRBYFLOAT float {x}e{n % 9 - 4}", f"HINCRBYFLOAT hash field -{x}")
        yield from (f"ZINCRBY scores {x} m{n % 7}", f"ZUNIONSTORE sum 2 scores sum WEIGHTS {x} 0.1")
        yield from (f"GEOADD places -{x} {x} p{n}", f"GEOPOS places p{n}")
        yield f"GEODIST places p1 p{n} mi"
        yield f"GEOSEARCHSTORE near places FROMMEMBER p{n} BYRADIUS 900 km STOREDIST"
        yield from ("ZRANGE near 0 -1 WITHSCORES", f"PFADD seen {x} {n}", "PFCOUNT seen")
        yield f'EVAL "{SCRIPT}" 1 lua {x}'
    yield "ZRANGE sum 0 -1 WITHSCORES"


def replies_of(nodes: Nodes, master: int) -> list[str]:
    def ask(machine: int, *lines: str) -> list[str]:
        flags = f"--no-raw -h {nodes.network.host(machine)} -p {PORTS['client']}"
        replies = run("redis-cli", flags, "\n".join([*lines, ""])).splitlines()
        errors = [it for it in replies if it.startswith("(error)")]
        assert replies and not errors, errors[:3]
        # redis-cli adds the time of a slow command.
        return [it for it in replies if not re.fullmatch(r"\([\d.]+s\)", it)]

    nodes.make_master(master)
    replies = ask(master, *commands())
    # A read waits until the node has applied every acknowledged write.
    digests = [ask(it, "DBSIZE", "WARLOCK DIGEST")[-1] for it in MACHINES]
    print(f"with n{master} as the master: {digests}")
    assert len(set(digests)) == 1, "the digests differ"
    return replies


def main() -> None:
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    other = [os.path.abspath(it) if "/" in it and os.path.exists(it) else it for it in sys.argv[1:]]
    nodes = Nodes(Loopback(), SETTINGS)
    with TemporaryDirectory() as folder, chdir(folder), supervised():
        nodes.start(1)
        nodes.start(2)
        nodes.start(3, *other)
        nodes.wait_until_healthy()
        own, others = replies_of(nodes, 1), replies_of(nodes, 3)
        differences = [it for it in zip(own, others, strict=True) if it[0] != it[1]]
        assert not differences, f"{len(differences)} replies differ, such as {differences[:3]}"
    print(f"passed, with {len(own)} lines of equal replies")


if __name__ == "__main__":
    main()
