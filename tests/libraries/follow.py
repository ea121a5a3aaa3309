"""Plain, Sentinel and cluster clients count while the master moves and each node restarts.

Clients have the settings that they come with. No command may fail, and none may count more often
than its client has sent it.
"""

import signal
import sys
from pathlib import Path

from servers import PORT, Processes, Warlock, ask, end_in_order_on_signals, loopback_hosts, wait_for

MODES = ("plain", "sentinel", "cluster")


def main(library):
    end_in_order_on_signals()
    driver = [sys.executable, Path(__file__).with_name("follower.py")]
    if library != "redis-py":
        driver = ["node", Path(__file__).with_name("follower.js"), library]
    with Processes() as processes:
        cluster = Warlock(processes, loopback_hosts(), Path.cwd()).start_all()
        clients = {mode: processes.start([*driver, mode, PORT, *cluster.ips]) for mode in MODES}

        def count(node, mode):
            assert clients[mode].poll() is None, f"the {mode} client has ended"
            return int(ask(cluster.ips[node], "GET", mode) or 0)

        def go_on(what):
            master = cluster.master()
            goals = {mode: count(master, mode) + 20 for mode in MODES}
            for mode, goal in goals.items():
                wait_for(f"the {mode} client {what}", lambda: count(master, mode) >= goal)
            print(f"all count {what}", flush=True)
            return master

        master = go_on("at first")
        for _ in range(3):
            done = cluster.admin(master, "transfer-master", f"n{(master + 1) % 3 + 1}")
            assert done.returncode == 0, done
            master = go_on("after a hand-over")
        for node in [(master + step) % 3 for step in range(3)]:
            assert cluster.stop(node, signal.SIGTERM) == 0
            cluster.start(node)
            go_on(f"after the restart of n{node + 1}")
        Path("stop").touch()
        failed = [mode for mode, client in clients.items() if client.wait(60) != 0]
        assert not failed, f"not without an error: {failed}"


main(sys.argv[1].removeprefix("follow-"))
