"""The nodes of the drivers that make faults, and Redis with Sentinel in their place."""

from pathlib import Path

import redis
from harness.network import MACHINES, PORTS
from harness.processes import start
from harness.waiting import eventually

PORT, SENTINEL_PORT = PORTS["client"], 26601
SETTINGS = {"wal.segment_bytes": 4 << 20}


def ask(ip, *words, port=PORT):
    """The reply, or None if there is none yet."""
    once = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
    settings = {"socket_timeout": 5, "socket_connect_timeout": 1, "decode_responses": True}
    try:
        with redis.Redis(ip, port, retry=once, protocol=2, **settings) as client:
            return client.execute_command(*words)
    except redis.RedisError:
        return None


def whole_master(servers):
    """Waits until there is one master that both others follow, and returns its machine."""
    def look():
        roles = [(ask(servers.network.host(it), "ROLE") or [None])[0] for it in MACHINES]
        is_whole = roles.count("master") == 1 and roles.count("slave") == 2
        return is_whole and MACHINES[roles.index("master")]

    servers.wait_until_healthy()
    return eventually(look, "a master with two followers")


class Redis:
    """As durable as Redis can be and quick to fail over; all else is as it comes."""

    def __init__(self, network):
        self.network = network
        self.ips = [network.host(it) for it in MACHINES]

    def start(self, machine):
        own = Path(f"m{machine}").absolute()
        program, *words = [*self.network.enter(machine), "redis-server"]
        if not own.exists():
            own.mkdir()
            common = f"bind {self.network.host(machine)}\nprotected-mode no\ndir {own}\n"
            follows = f"replicaof {self.ips[0]} {PORT}\n" if machine > 1 else ""
            (own / "redis.conf").write_text(
                f"{common}port {PORT}\nappendonly yes\nappendfsync always\n"
                f"repl-diskless-sync-delay 0\n{follows}"
            )
            (own / "sentinel.conf").write_text(
                f"{common}port {SENTINEL_PORT}\nsentinel monitor mymaster {self.ips[0]} {PORT} 2\n"
                "sentinel down-after-milliseconds mymaster 1000\n"
                "sentinel failover-timeout mymaster 3000\n"
            )
            start(f"sentinel{machine}", program, "", *words, own / "sentinel.conf", "--sentinel")
        start(f"m{machine}", program, "", *words, own / "redis.conf")

    def wait_until_healthy(self):
        eventually(lambda: any(map(self.is_master_of_all, self.ips)), "Sentinels that agree")

    def is_master_of_all(self, master):
        def knows_all(ip):
            reply = ask(ip, "SENTINEL", "MASTER", "mymaster", port=SENTINEL_PORT) or []
            known = dict(zip(reply[::2], reply[1::2]))
            seen = [known.get(it) for it in ("ip", "num-slaves", "num-other-sentinels")]
            return seen == [master, "2", "2"]

        followers = [ip for ip in self.ips if ip != master]
        linked = all("connected" in (ask(ip, "ROLE") or []) for ip in followers)
        return linked and all(map(knows_all, self.ips))
