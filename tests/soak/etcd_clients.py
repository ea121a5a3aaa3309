"""The programs that use the etcd API."""

import json
import re
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPException
from pathlib import Path

from etcd import kubernetes
from etcd.kubernetes import MAPS
from etcd.patroni import roles, sql, start_patroni
from harness.processes import PROCESSES, crash, stop
from harness.waiting import wait_for

from .cluster import NETWORK, replace_file
from .program import Program, in_background
from .users import User

HOSTS = NETWORK.addresses("etcd")
CHANGE_OF_ROLE = "(?i)demot|promoted self"


def count_in_logs(pattern: str) -> int:
    return sum(len(re.findall(pattern, Path(f"pg{it}.log").read_text())) for it in (1, 2))


class Patroni(Program):
    """A primary and a replica. Only the loss of the majority is a cause for a demotion."""

    user, unit = User("patroni", "--prefix /service/shop/ --etcd"), "renewals of the leader key"

    def __init__(self) -> None:
        self.primary, self.replica = 1, 2
        self.orders = 0
        # How often the roles have changed for a reason, or None while they may change.
        self.changes: int | None = None

    def login(self) -> dict[str, object]:
        tls = {"hosts": HOSTS, "protocol": "https", "cacert": "ca.pem"}
        return {**tls, "username": self.user.name, "password": self.user.password}

    def start(self) -> None:
        start_patroni(self.primary, self.login())
        wait_for(lambda: sql(self.primary, "create table if not exists orders ()"))
        start_patroni(self.replica, self.login())
        self.settle()

    def settle(self) -> None:
        wait_for(lambda: sorted(roles()) == ["Leader", "Replica"])
        self.primary, self.replica = (1, 2) if roles()[0] == "Leader" else (2, 1)
        wait_for(lambda: sql(self.primary, "select pg_is_in_recovery()") == "f")
        self.started = sql(self.primary, "select pg_postmaster_start_time()")
        self.changes = count_in_logs(CHANGE_OF_ROLE)

    def progress(self) -> int:
        is_steady = self.changes in (count_in_logs(CHANGE_OF_ROLE), None)
        assert is_steady, "Patroni has demoted or promoted a server; see pg1.log and pg2.log"
        return count_in_logs("the leader with the lock")

    def reload(self) -> None:
        for name in ("pg1", "pg2"):
            settings = json.loads(Path(f"{name}.yml").read_text())
            replace_file(f"{name}.yml", json.dumps({**settings, "etcd3": self.login()}))
            PROCESSES[name].send_signal(signal.SIGHUP)
        # It loads the file in its next round.
        renewals = self.progress()
        wait_for(lambda: self.progress() > renewals + 1)

    @contextmanager
    def without_majority(self) -> Iterator[None]:
        before, self.changes = self.changes, None
        yield
        assert count_in_logs(CHANGE_OF_ROLE) != before, "the primary has outlived its lease"
        self.settle()

    def finish(self) -> None:
        started = sql(self.primary, "select pg_postmaster_start_time()")
        assert started == self.started, "PostgreSQL has restarted"
        sql(self.primary, "insert into orders default values")
        self.orders += 1
        wait_for(lambda: sql(self.replica, "select count(*) from orders") == str(self.orders))
        assert sorted(roles()) == ["Leader", "Replica"], "Patroni lists other roles"
        self.changes = None
        stop(f"pg{self.replica}")
        stop(f"pg{self.primary}")


class Kubernetes(Program):
    """A kube-apiserver, and a client that counts in a ConfigMap and leaves an event each time."""

    user, unit = User("kubernetes", "--all-keys --etcd", has_certificate=True), "updates"

    def __init__(self) -> None:
        self.acknowledged = self.attempted = 0
        self.is_over = False

    def start(self) -> None:
        kubernetes.make_certificates()
        self.start_apiserver()
        kubernetes.create("counter", 0)
        self.is_over = False
        self.client = in_background(self.count)

    def start_apiserver(self) -> None:
        pem = "kubernetes.pem"
        kubernetes.start_apiserver(HOSTS, "ca.pem", pem, pem, "--event-ttl=30s")

    def count(self) -> None:
        while not self.is_over:
            time.sleep(0.5)
            try:
                self.increment()
            except (OSError, HTTPException):
                # The server restarts for new certificates.
                continue

    def increment(self) -> None:
        response = kubernetes.request("GET", f"{MAPS}/counter")
        assert response.status != 404, "Kubernetes has lost an object"
        if response.status != 200:
            return
        counter = json.load(response)
        value = int(counter["data"]["text"] or 0)
        assert self.acknowledged <= value <= self.attempted, (
            f"Kubernetes reads {value}, after it has acknowledged {self.acknowledged}"
        )
        self.attempted = max(self.attempted, value + 1)
        counter["data"]["text"] = str(value + 1)
        if kubernetes.request("PUT", f"{MAPS}/counter", counter).status == 200:
            self.acknowledged = value + 1
        event = {"metadata": {"name": f"e{value}"}, "involvedObject": {"namespace": "default"}}
        kubernetes.request("POST", "/api/v1/namespaces/default/events", event)

    def progress(self) -> int:
        return self.acknowledged

    def reload(self) -> None:
        """It reads its CA only once."""
        self.wait_for_cache()
        crash("apiserver")
        self.start_apiserver()

    def finish(self) -> None:
        self.is_over = True
        self.client.join()
        self.wait_for_cache()
        crash("apiserver")

    def wait_for_cache(self) -> None:
        """The server fills it by a watch."""
        cached, least = f"{MAPS}/counter?resourceVersion=0", self.acknowledged
        wait_for(lambda: int(kubernetes.get(cached)["data"]["text"] or 0) >= least)
