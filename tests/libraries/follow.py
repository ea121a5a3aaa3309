"""Plain, Sentinel and cluster clients count while the master moves and each node restarts.

Clients have the settings that they come with. No command may count more often than its client has
sent it. None may fail, except during the restarts with node-redis outside Sentinel mode.
"""

import subprocess
import sys
from pathlib import Path

from harness.network import MACHINES, Loopback
from harness.nodes import Nodes
from harness.processes import stop, supervised
from harness.waiting import eventually
from servers import PORT, SETTINGS, ask, whole_master

MODES = ("plain", "sentinel", "cluster")


def main(library):
    driver = [sys.executable, Path(__file__).with_name("follower.py")]
    if library != "redis-py":
        driver = ["node", Path(__file__).with_name("follower.js"), library]
    cluster = Nodes(network := Loopback(), SETTINGS)
    with supervised():
        cluster.start_all()
        ips = [network.host(it) for it in MACHINES]
        clients = {mode: subprocess.Popen([*driver, mode, str(PORT), *ips]) for mode in MODES}

        def count(node, mode):
            assert clients[mode].poll() is None, f"the {mode} client has ended"
            return int(ask(network.host(node), "GET", mode) or 0)

        def go_on(what):
            master = whole_master(cluster)
            goals = {mode: count(master, mode) + 20 for mode in MODES}
            for mode, goal in goals.items():
                eventually(lambda: count(master, mode) >= goal, f"the {mode} client {what}")
            print(f"all count {what}", flush=True)
            return master

        master = go_on("at first")
        for _ in range(3):
            cluster.admin(f"transfer-master n{master % 3 + 1}")
            master = go_on("after a hand-over")
        Path("restarts").touch()
        for node in MACHINES[master - 1 :] + MACHINES[: master - 1]:
            stop(f"m{node}")
            cluster.start(node)
            go_on(f"after the restart of n{node}")
        Path("stop").touch()
        failed = [mode for mode, client in clients.items() if client.wait(60) != 0]
        assert not failed, f"not without an error: {failed}"


main(sys.argv[1].removeprefix("follow-"))
