"""Three real processes of Warlock, or of Redis with a Sentinel each, and waiting for them."""

import os
import signal
import subprocess
import sys
import time
from collections import namedtuple

PORT, PEER_PORT, HTTP_PORT, SENTINEL_PORT = 7601, 7701, 7801, 26601

# `enter` is what stands before a command that is to run there.
Host = namedtuple("Host", "ip enter")


def loopback_hosts():
    """Addresses of this process alone, so that runs do not meet."""
    pid = os.getpid()
    return [Host(f"127.{100 + pid // 256 % 100}.{pid % 256}.{last}", []) for last in (1, 2, 3)]


def wait_for(what, look, seconds=60):
    """Returns the first true thing that `look` returns."""
    deadline = time.monotonic() + seconds
    while not (seen := look()):
        assert time.monotonic() < deadline, f"gave up waiting for {what}; saw {seen!r}"
        time.sleep(0.05)
    return seen


def end_in_order_on_signals():
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))


def ask(ip, *words, port=PORT):
    """The reply, or None if there is none yet."""
    import redis  # Not at the top: this module is read before anything is installed.

    once = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
    settings = {"socket_timeout": 5, "socket_connect_timeout": 1, "decode_responses": True}
    try:
        with redis.Redis(ip, port, retry=once, protocol=2, **settings) as client:
            return client.execute_command(*words)
    except redis.RedisError:
        return None


class Processes:
    """Kills at its end what was started through it."""

    def __init__(self):
        self.started = []

    def start(self, words, **settings):
        self.started.append(subprocess.Popen([str(word) for word in words], **settings))
        return self.started[-1]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.started:
            process.kill()
            process.wait()


class Servers:
    """What both kinds have in common. Nodes are numbered from 0."""

    def __init__(self, processes, hosts, place):
        self.processes, self.hosts, self.place = processes, hosts, place
        self.ips = [host.ip for host in hosts]
        self.running = {}

    def launch(self, node, words):
        with open(self.place / f"log-{node}", "a") as log:
            return self.processes.start(self.hosts[node].enter + words, stdout=log, stderr=log)

    def start_all(self):
        for node in range(3):
            self.start(node)
        self.master()
        return self

    def stop(self, node, how):
        self.running[node].send_signal(how)
        return self.running[node].wait(60)

    def master(self):
        """Waits until there is one master that both others follow."""
        def look():
            roles = [(ask(ip, "ROLE") or [None])[0] for ip in self.ips]
            whole = roles.count("master") == 1 and roles.count("slave") == 2
            return whole and self.is_well(roles.index("master")) and roles

        try:
            return wait_for("a master with two followers", look).index("master")
        except AssertionError:
            for node in range(3):
                print(*(self.place / f"log-{node}").read_text().splitlines()[-8:], sep="\n")
            raise


class Warlock(Servers):
    sentinel_port = PORT

    def start(self, node):
        ip = self.ips[node]
        members = ",".join(f"{id}={it}:{PEER_PORT}" for id, it in enumerate(self.ips, 1))
        self.running[node] = self.launch(node, [
            "warlockd", f"--node_id={node + 1}", f"--data_dir={self.place}/data-{node}",
            f"--cluster.initial_members={members}", f"--client.listen={ip}:{PORT}",
            f"--peer.listen={ip}:{PEER_PORT}", f"--http.listen={ip}:{HTTP_PORT}",
            f"--wal.segment_bytes={4 << 20}",
        ])

    def admin(self, node, *words):
        words = ["warlock-admin", "--addr", f"{self.ips[node]}:{PORT}", *words]
        return subprocess.run(words, capture_output=True, text=True)

    def is_well(self, master):
        return self.admin(master, "check").returncode == 0

    def emptied(self):
        """The addresses, the master's in the middle, of a cluster without keys and scripts."""
        master = self.master()
        assert ask(self.ips[master], "FLUSHALL") and ask(self.ips[master], "SCRIPT FLUSH")
        return [f"{self.ips[(master + step) % 3]}:{PORT}" for step in (-1, 0, 1)]


class Redis(Servers):
    """As durable as Redis can be and quick to fail over; all else is as it comes."""

    sentinel_port = SENTINEL_PORT

    def start(self, node):
        own = self.place / f"data-{node}"
        if not own.exists():
            own.mkdir()
            common = f"bind {self.ips[node]}\nprotected-mode no\ndir {own}\n"
            follows = f"replicaof {self.ips[0]} {PORT}\n" if node else ""
            (own / "redis.conf").write_text(
                f"{common}port {PORT}\nappendonly yes\nappendfsync always\n"
                f"repl-diskless-sync-delay 0\n{follows}"
            )
            (own / "sentinel.conf").write_text(
                f"{common}port {SENTINEL_PORT}\nsentinel monitor mymaster {self.ips[0]} {PORT} 2\n"
                "sentinel down-after-milliseconds mymaster 1000\n"
                "sentinel failover-timeout mymaster 3000\n"
            )
            self.launch(node, ["redis-server", own / "sentinel.conf", "--sentinel"])
        self.running[node] = self.launch(node, ["redis-server", own / "redis.conf"])

    def is_well(self, master):
        def knows_all(ip):
            reply = ask(ip, "SENTINEL", "MASTER", "mymaster", port=SENTINEL_PORT) or []
            known = dict(zip(reply[::2], reply[1::2]))
            seen = [known.get(it) for it in ("ip", "num-slaves", "num-other-sentinels")]
            return seen == [self.ips[master], "2", "2"]

        followers = [ip for ip in self.ips if ip != self.ips[master]]
        linked = all("connected" in (ask(ip, "ROLE") or []) for ip in followers)
        return linked and all(map(knows_all, self.ips))
