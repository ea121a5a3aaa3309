"""The programs that use the Redis protocol or the gateway. Their sources are in clients/."""

import os
import re
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness.processes import PROCESSES, crash, start, stop
from harness.waiting import LONG_PATIENCE

from .cluster import NETWORK, admin
from .ledgers import Ledger, Record, check_counter, open_jobs
from .program import Program
from .users import User

TARGET, CLIENTS = Path(os.environ["SOAK_TARGET"]), Path(__file__).resolve().with_name("clients")
OLD_PACKAGES, CRATES = Path(os.environ["OLD_PACKAGES"]), CLIENTS.parents[2] / "crates"
NODES, GATEWAYS = ",".join(NETWORK.addresses()), ",".join(NETWORK.addresses("gateway"))
# A job is delayed by up to 90 s, and runs again within a minute if its worker has lost it.
JOB_PATIENCE_S = 240
# Each process must have written one of so many last records, which take some minutes.
RECENT_RECORDS = 4000


def count_work(records: list[Record], names: Sequence[str]) -> int:
    recent = {it.get("by") for it in records[-RECENT_RECORDS:]}
    idle = [it for it in names if it not in recent and len(records) > RECENT_RECORDS]
    assert not idle, f"{', '.join(idle)} gets no work done, while other processes do"
    return sum(it.get("by") in names for it in records)


class Counters(Program):
    """Two processes of one language. All of them count under the same lock."""

    unit = "increments"

    def __init__(self, language: str) -> None:
        self.user = User(language, "--prefix count:")
        self.names = [f"{language}{it}" for it in (1, 2)]
        self.ledger = Ledger("counter.jsonl")
        self.packages = OLD_PACKAGES

    def start(self) -> None:
        for name in self.names:
            self.start_one(name)

    def start_one(self, name: str) -> None:
        if self.user.name == "python":
            package = f"PYTHONPATH={self.packages}/warlock-python/src"
            start(name, "env", "", package, sys.executable, CLIENTS / "counter.py", name, NODES)
        else:
            module = self.packages / "warlock-web/dist/index.js"
            start(name, "node", "", CLIENTS / "counter.mjs", module, name, GATEWAYS)

    def upgrade(self) -> None:
        self.packages = CRATES
        for name in self.names:
            stop(name)
            self.start_one(name)

    def progress(self) -> int:
        records = self.ledger.read()
        check_counter(records)
        return count_work(records, self.names)

    def reload(self) -> None:
        """Both clients read their credentials file again by themselves."""

    @contextmanager
    def without_majority(self) -> Iterator[None]:
        """Each process must end with an error of its client, because its own lock is lost."""
        processes = {it: PROCESSES.pop(it) for it in self.names}
        yield
        for name, process in processes.items():
            assert process.wait(LONG_PATIENCE) == 1, f"{name} has not noticed the outage"
            error = re.search("warlock_client.errors|WarlockError", Path(f"{name}.log").read_text())
            assert error, f"{name} has ended for another reason; see {name}.log"
        self.start()

    def finish(self) -> None:
        # The counter stands still only when the processes of both languages have stopped.
        for name in [it for it in PROCESSES if re.fullmatch(r"(python|node)\d", it)]:
            stop(name)
        check_counter(Ledger("counter.jsonl").read(), int(admin("exec GET count:value")))


class Jobs(Program):
    """A producer and two workers of BullMQ."""

    user, unit = User("bullmq", "--prefix bull:"), "jobs"
    ROLES = ("producer", "worker1", "worker2")

    def __init__(self) -> None:
        self.ledger = Ledger("jobs.jsonl")
        self.waiting_since: dict[str, float] = {}

    def start(self) -> None:
        for role in self.ROLES:
            self.start_one(role)

    def start_one(self, role: str) -> None:
        modules = f"NODE_PATH={TARGET}/clients/libraries/node_modules"
        start(role, "env", "", modules, "node", CLIENTS / "jobs.cjs", role, NODES)

    def progress(self) -> int:
        records, now = self.ledger.read(), time.monotonic()
        self.waiting_since = {it: self.waiting_since.get(it, now) for it in open_jobs(records)}
        lost = [job for job, since in self.waiting_since.items() if now - since > JOB_PATIENCE_S]
        assert not lost, f"{len(lost)} acknowledged jobs have never run, such as {lost[0]}"
        return count_work(records, self.ROLES[1:])

    def reload(self) -> None:
        for role in self.ROLES:
            stop(role)
            self.start_one(role)

    def finish(self) -> None:
        stop("producer")
        # `progress` ends the run if a job does not come.
        while open_jobs(Ledger("jobs.jsonl").read()):
            time.sleep(1)
        stop(*self.ROLES[1:])


class Cache(Program):
    """Pages that never fit into the memory limit."""

    user, unit = User("cache", "--prefix cache:"), "requests"

    def __init__(self) -> None:
        self.ledger = Ledger("cache.jsonl")

    def start(self) -> None:
        # Jobs and counters have no time to live, so only pages are evicted.
        admin("exec CONFIG SET maxmemory 24mb maxmemory-policy volatile-lru")
        start("cache", sys.executable, "", CLIENTS / "cache.py", NODES)

    def progress(self) -> int:
        return sum(it["hits"] + it["misses"] for it in self.ledger.read())

    def reload(self) -> None:
        """It reads its files for each connection."""

    def finish(self) -> None:
        assert re.search("evicted_keys:[1-9]", admin("exec INFO stats")), "nothing was evicted"
        assert any(it["hits"] for it in self.ledger.records[-60:]), "the cache has no hits"
        crash("cache")


class Histories(Program):
    """The clients of the chaos test. Its checkers end the process when they find something."""

    prefixes = " ".join(f"--prefix {it}" for it in ("g", "Hg", "Lg", "Tg", "fields", "scores"))
    user, unit = User("chaos", prefixes, has_certificate=True), "checked operations"
    can_resume = False

    def start(self) -> None:
        flags = f"--witness {NODES} --ca ca.pem --identity chaos.pem --clients 4 --rate 200"
        start("chaos", TARGET / "deep/debug/warlock-chaos", f"{flags} --folder chaos")

    def progress(self) -> int:
        lines = re.findall(r"^ *\d+:\d\d .*\n", Path("chaos.log").read_text(), re.MULTILINE)
        return int(lines[-1].split()[5]) if lines else 0

    def reload(self) -> None:
        """It reads its files for each connection."""

    def finish(self) -> None:
        stop("chaos")
