"""The lock test: eight contenders count under one lock while masters are killed and cut off.

Three network namespaces are three machines, each with a server and two or three contenders. This
process has a network of its own, with the switch between them. Contenders find the master as
clients of Sentinel, so that they are the same for Warlock and for Redis.
"""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from servers import Host, Processes, Redis, Warlock, ask, end_in_order_on_signals, wait_for

CONTENDERS = 8
SECTIONS_PER_PHASE = 100


def ip(line):
    subprocess.run(["ip", *line.split()], check=True)


def machines(stack):
    ip("link add switch up type bridge")
    ip("address add 10.0.0.254/24 dev switch")
    for node in range(3):
        name = f"warlock-libraries-{os.getpid()}-{node}"
        ip(f"netns add {name}")
        stack.callback(ip, f"netns delete {name}")
        ip(f"link add port{node} up master switch type veth peer name eth0 netns {name}")
        ip(f"-n {name} address add 10.0.0.{node + 1}/24 dev eth0")
        ip(f"-n {name} link set eth0 up")
        ip(f"-n {name} link set lo up")
        yield Host(f"10.0.0.{node + 1}", ["ip", "netns", "exec", name])


def sections(contenders=range(CONTENDERS)):
    """What contenders have written down so far; a last line may be unfinished."""
    texts = [Path(f"sections-{number}").read_text() for number in contenders]
    return [json.loads(line) for text in texts for line in text.split("\n")[:-1]]


def go_on(what, contenders=range(CONTENDERS)):
    def acknowledged():
        return sum(section["acknowledged"] for section in sections(contenders))

    print(what, flush=True)
    goal = acknowledged() + SECTIONS_PER_PHASE
    wait_for(f"sections {what}", lambda: acknowledged() >= goal)


def make_faults(servers):
    go_on("before any fault")
    master = servers.master()
    servers.stop(master, signal.SIGKILL)
    go_on("after the master was killed")
    servers.start(master)
    master = servers.master()
    ip(f"link set port{master} nomaster")
    go_on("while the master is cut off", [it for it in range(CONTENDERS) if it % 3 != master])
    ip(f"link set port{master} master switch")
    servers.master()
    go_on("of those who were cut off", range(master, CONTENDERS, 3))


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
    end_in_order_on_signals()
    with ExitStack() as stack:
        hosts = list(machines(stack))
        processes = stack.enter_context(Processes())
        servers = (Redis if on_redis else Warlock)(processes, hosts, Path.cwd()).start_all()
        contenders = []
        for number in range(CONTENDERS):
            Path(f"sections-{number}").touch()
            contenders.append(processes.start([
                *hosts[number % 3].enter, sys.executable, Path(__file__).with_name("contender.py"),
                library, f"sections-{number}", servers.sentinel_port, *servers.ips,
            ]))
        wait_for("a section of each", lambda: all(sections([it]) for it in range(CONTENDERS)))
        make_faults(servers)
        Path("stop").touch()
        assert [contender.wait(60) for contender in contenders] == [0] * CONTENDERS
        master = servers.ips[servers.master()]
        exact = judge(int(wait_for("the counter", lambda: ask(master, "GET", "counter"))))
    # With Redis the test shows that it can find something.
    assert exact != on_redis, "Redis has lost nothing" if on_redis else "the lock has failed"


main(sys.argv[1])
