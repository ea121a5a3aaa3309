"""The lock test: eight contenders count under one lock while masters are killed and cut off.

Three network namespaces are three machines, each with a server and two or three contenders. This
process has a network of its own, with the switch between them. Contenders find the master as
clients of Sentinel, so that they are the same for Warlock and for Redis.
"""

import json
import subprocess
import sys
from pathlib import Path

from harness.network import MACHINES, Switched
from harness.nodes import Nodes
from harness.processes import crash, supervised
from harness.waiting import eventually
from servers import PORT, SENTINEL_PORT, SETTINGS, Redis, ask, whole_master

CONTENDERS = 8
SECTIONS_PER_PHASE = 100
NETWORK = Switched()


def sections(contenders=range(CONTENDERS)):
    """What contenders have written down so far; a last line may be unfinished."""
    texts = [Path(f"sections-{number}").read_text() for number in contenders]
    return [json.loads(line) for text in texts for line in text.split("\n")[:-1]]


def go_on(what, contenders=range(CONTENDERS)):
    def acknowledged():
        return sum(section["acknowledged"] for section in sections(contenders))

    print(what, flush=True)
    goal = acknowledged() + SECTIONS_PER_PHASE
    eventually(lambda: acknowledged() >= goal, f"sections {what}")


def make_faults(servers):
    go_on("before any fault")
    master = whole_master(servers)
    crash(f"m{master}")
    go_on("after the master was killed")
    servers.start(master)
    master = whole_master(servers)
    beside = range(master - 1, CONTENDERS, 3)
    NETWORK.unplug(master)
    go_on("while the master is cut off", [it for it in range(CONTENDERS) if it not in beside])
    NETWORK.plug(master)
    whole_master(servers)
    go_on("of those who were cut off", beside)


def judge(counter):
    """Prints the result, and returns whether the lock and the counter have kept their promise."""
    held = sorted(sections(), key=lambda section: section["began"])
    overlaps, until = 0, 0
    for section in held:
        overlaps += section["began"] < until
        until = max(until, section["ended"])
    counted = [section["wrote"] for section in held if section["acknowledged"]]
    lost = len(counted) - len({value for value in counted if value <= counter})
    # A section whose write got no reply in time may have counted, and nothing else may.
    tried = {section["wrote"] for section in held}
    unexplained = set(range(1, counter + 1)) - tried
    print(
        f"result: {len(counted)} sections acknowledged, {len(held) - len(counted)} not; "
        f"counter {counter}; {lost} lost; {overlaps} with two holders"
    )
    assert not unexplained, f"nobody has written {sorted(unexplained)}"
    return lost == 0 and overlaps == 0


def main(name):
    on_redis = name == "lock-test-on-redis"
    library = "redis-py" if on_redis or name == "lock-test" else name.removeprefix("lock-test-")
    NETWORK.build()
    servers = Redis(NETWORK) if on_redis else Nodes(NETWORK, SETTINGS)
    with supervised():
        for machine in MACHINES:
            servers.start(machine)
        whole_master(servers)
        contenders = []
        for number in range(CONTENDERS):
            Path(f"sections-{number}").touch()
            contenders.append(subprocess.Popen([
                *NETWORK.enter(MACHINES[number % 3]), sys.executable,
                Path(__file__).with_name("contender.py"), library, f"sections-{number}",
                str(SENTINEL_PORT if on_redis else PORT), *map(NETWORK.host, MACHINES),
            ]))
        eventually(lambda: all(sections([it]) for it in range(CONTENDERS)), "a section of each")
        make_faults(servers)
        Path("stop").touch()
        assert [contender.wait(60) for contender in contenders] == [0] * CONTENDERS
        master = NETWORK.host(whole_master(servers))
        exact = judge(int(eventually(lambda: ask(master, "GET", "counter"), "the counter")))
    # With Redis the test shows that it can find something.
    assert exact != on_redis, "Redis has lost nothing" if on_redis else "the lock has failed"


main(sys.argv[1])
