"""The programs that use the etcd API."""

import json
import signal
import time
from http.client import HTTPException
from pathlib import Path

from etcd import kubernetes
from etcd.kubernetes import MAPS
from etcd.patroni import roles, sql, start_patroni
from harness.processes import PROCESSES, crash
from harness.waiting import wait_for

from .cluster import NETWORK, replace_file
from .program import Program, in_background
from .users import User

HOSTS = NETWORK.addresses("etcd")


class Patroni(Program):
    """A primary and a replica. No event takes the majority away, so no demotion has a cause."""

    user, unit = User("patroni", "--prefix /service/shop/ --etcd"), "renewals of the leader key"

    def login(self) -> dict[str, object]:
        tls = {"hosts": HOSTS, "protocol": "https", "cacert": "ca.pem"}
        return {**tls, "username": self.user.name, "password": self.user.password}

    def start(self) -> None:
        start_patroni(1, self.login())
        wait_for(lambda: sql(1, "create table orders ()"))
        start_patroni(2, self.login())
        wait_for(lambda: roles() == ["Leader", "Replica"])
        self.started = sql(1, "select pg_postmaster_start_time()")

    def progress(self) -> int:
        primary, replica = Path("pg1.log").read_text(), Path("pg2.log").read_text()
        assert "demot" not in primary.lower(), "Patroni has demoted the primary; see pg1.log"
        assert "promoted self" not in replica, "Patroni has promoted the replica; see pg2.log"
        return primary.count("the leader with the lock")

    def reload(self) -> None:
        for name in ("pg1", "pg2"):
            settings = json.loads(Path(f"{name}.yml").read_text())
            replace_file(f"{name}.yml", json.dumps({**settings, "etcd3": self.login()}))
            PROCESSES[name].send_signal(signal.SIGHUP)
        # It loads the file in its next round.
        renewals = self.progress()
        wait_for(lambda: self.progress() > renewals + 1)

    def finish(self) -> None:
        assert sql(1, "select pg_postmaster_start_time()") == self.started, "PostgreSQL restarted"
        sql(1, "insert into orders default values")
        wait_for(lambda: sql(2, "select count(*) from orders") == "1")
        assert roles() == ["Leader", "Replica"], "Patroni lists other roles"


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

    def wait_for_cache(self) -> None:
        """The server fills it by a watch."""
        cached, least = f"{MAPS}/counter?resourceVersion=0", self.acknowledged
        wait_for(lambda: int(kubernetes.get(cached)["data"]["text"] or 0) >= least)
