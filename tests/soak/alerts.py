"""Prometheus with the shipped rules, whose windows and waits are a tenth as long."""

import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote
from urllib.request import ProxyHandler, build_opener

from harness.network import MACHINES
from harness.processes import start
from harness.waiting import wait_for

from .cluster import NETWORK, admin, replace_file
from .program import Program
from .users import User

RULES = Path(__file__).resolve().parents[2] / "config/prometheus/alerts.yml"
SPEED = 10
UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86400}
# Elections and scrapes are no faster than in a real year.
PENDING_MIN_S = 15
# An event may fire these, and they must end with it.
OF_ONE_EVENT = {
    "WarlockMemberDown",
    "WarlockMemberLagging",
    "WarlockNoFailureToSpare",
    "WarlockNodeNotScraped",
}
NO_MASTER = "WarlockNoMaster"
NO_ARCHIVER = "WarlockArchiveMissing"
# These count over several events, and must end after the last one.
OF_MANY_EVENTS = {"WarlockFrequentFailovers", "WarlockLocksLost", "WarlockUnknownOutcomes"}
# The disk of the machine is shared with whatever else runs there.
OF_THE_MACHINE = {"WarlockSlowSyncs"}


def hasten(rules: str) -> str:
    def shorter(match: re.Match[str]) -> str:
        parts = re.findall(r"(\d+)([smhd])", match[2])
        seconds = sum(int(count) * UNITS_S[unit] for count, unit in parts) // SPEED
        return f"{match[1]}{max(seconds, PENDING_MIN_S)}s"

    return re.sub(r"(\[|for: |offset )((?:\d+[smhd])+)", shorter, rules)


def query(expression: str) -> Any:
    url = f"http://127.0.0.1:9090/api/v1/query?query={quote(expression)}"
    with build_opener(ProxyHandler({})).open(url, timeout=60) as response:
        return json.load(response)["data"]["result"]


def alert_names(expression: str) -> set[str]:
    return {it["metric"]["alertname"] for it in query(expression)}


def wait_until_off(names: set[str] | None = None) -> None:
    """Until none of these alerts is pending or firing; by default, none about the cluster."""

    def is_off() -> bool:
        active = alert_names("ALERTS") - OF_THE_MACHINE
        active &= names or active
        assert not active, f"alerts stay on in a healthy cluster: {', '.join(sorted(active))}"
        return len(query("up==1")) == len(MACHINES)

    wait_for(is_off)


def data_without_cache() -> dict[int, float]:
    """The bytes of each machine's node. The quota that tells them is set after the upgrade."""
    sizes = query('warlock_used_bytes - on (instance) warlock_limit_used{prefix="cache:"}')
    machines = dict(zip(NETWORK.addresses("http"), MACHINES, strict=True))
    return {machines[it["metric"]["instance"]]: float(it["value"][1]) for it in sizes}


class Prometheus(Program):
    user, unit = User("prometheus", "--prefix prometheus: --read-only"), "looks at all nodes"
    # It keeps running.
    can_resume = False

    def __init__(self) -> None:
        self.looks = 0
        self.expected = OF_ONE_EVENT | OF_MANY_EVENTS | OF_THE_MACHINE
        # The times at which each alert was seen firing.
        self.fired: dict[str, list[float]] = {}

    def start(self) -> None:
        admin(f"exec ACL SETUSER {self.user.name} +info")
        self.reload()
        Path("alerts.yml").write_text(hasten(RULES.read_text()))
        job = {
            "job_name": "warlock",
            "scheme": "https",
            "tls_config": {"ca_file": "ca.pem"},
            "basic_auth": {"username": self.user.name, "password_file": "prometheus.password"},
            "static_configs": [{"targets": NETWORK.addresses("http")}],
        }
        intervals = {"scrape_interval": "2s", "evaluation_interval": "2s"}
        settings = {"global": intervals, "rule_files": ["alerts.yml"], "scrape_configs": [job]}
        Path("prometheus.yml").write_text(json.dumps(settings))
        flags = "--config.file=prometheus.yml --storage.tsdb.path=prometheus"
        start("prometheus", "prometheus", f"{flags} --web.listen-address=127.0.0.1:9090")
        wait_for(self.sees_all_nodes)

    def sees_all_nodes(self) -> bool:
        return len(query("up==1")) == len(MACHINES)

    def progress(self) -> int:
        for name in alert_names('last_over_time(ALERTS{alertstate="firing"}[10s])'):
            self.fired.setdefault(name, []).append(time.monotonic())
            assert name in self.expected, f"the alert {name} fires"
        self.looks += self.sees_all_nodes()
        return self.looks

    def reload(self) -> None:
        replace_file("prometheus.password", self.user.password)

    @contextmanager
    def without_majority(self) -> Iterator[None]:
        self.expected.add(NO_MASTER)
        yield
        wait_for(lambda: NO_MASTER not in alert_names("last_over_time(ALERTS[15s])"))
        self.expected.remove(NO_MASTER)

    def finish(self) -> None:
        assert NO_MASTER in self.fired, "no alert has reported the loss of the majority"
        assert "WarlockMemberDown" in self.fired, "no alert has reported the long outage of a node"
