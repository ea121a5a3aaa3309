"""Prometheus with the shipped rules, in which all times are a tenth as long."""

import json
import re
import time
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

from etcd.processes import start, wait_for

from .cluster import HTTP_PORT, admin, replace_file
from .network import addresses
from .program import Program
from .users import User

RULES = Path(__file__).resolve().parents[2] / "config/prometheus/alerts.yml"
SPEED = 10
UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86400}
# The events are a cause for these. Any other alert ends the run when it fires.
EXPECTED = {
    "WarlockFrequentFailovers",
    "WarlockMemberDown",
    "WarlockMemberLagging",
    "WarlockNoFailureToSpare",
    "WarlockNodeNotScraped",
    "WarlockSlowSyncs",
    "WarlockUnknownOutcomes",
}


def hasten(rules: str) -> str:
    def shorter(match: re.Match[str]) -> str:
        parts = re.findall(r"(\d+)([smhd])", match[2])
        return f"{match[1]}{sum(int(count) * UNITS_S[unit] for count, unit in parts) // SPEED}s"

    return re.sub(r"(\[|for: |offset )((?:\d+[smhd])+)", shorter, rules)


def query(expression: str) -> Any:
    url = f"http://127.0.0.1:9090/api/v1/query?query={expression}"
    with build_opener(ProxyHandler({})).open(url, timeout=60) as response:
        return json.load(response)["data"]["result"]


class Prometheus(Program):
    user, unit = User("prometheus", "--prefix prometheus: --read-only"), "looks at all nodes"

    def __init__(self) -> None:
        self.looks = 0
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
            "static_configs": [{"targets": addresses(HTTP_PORT)}],
        }
        intervals = {"scrape_interval": "2s", "evaluation_interval": "2s"}
        settings = {"global": intervals, "rule_files": ["alerts.yml"], "scrape_configs": [job]}
        Path("prometheus.yml").write_text(json.dumps(settings))
        flags = "--config.file=prometheus.yml --storage.tsdb.path=prometheus"
        start("prometheus", "prometheus", f"{flags} --web.listen-address=127.0.0.1:9090")
        wait_for(self.sees_all_nodes)

    def sees_all_nodes(self) -> bool:
        return len(query("up==1")) == len(addresses(HTTP_PORT))

    def progress(self) -> int:
        for name in {it["metric"]["alertname"] for it in query('ALERTS{alertstate="firing"}')}:
            self.fired.setdefault(name, []).append(time.monotonic())
            assert name in EXPECTED, f"the alert {name} fires"
        self.looks += self.sees_all_nodes()
        return self.looks

    def reload(self) -> None:
        replace_file("prometheus.password", self.user.password)

    def finish(self) -> None:
        def is_quiet() -> bool:
            names = sorted({it["metric"]["alertname"] for it in query("ALERTS")})
            assert not names, f"alerts stay on in a healthy cluster: {', '.join(names)}"
            return self.sees_all_nodes()

        wait_for(is_quiet)
        assert "WarlockMemberDown" in self.fired, "no alert has reported the long outage of a node"
