"""What happens to a cluster in a year. Each event begins and ends with a healthy cluster."""

import signal
import time
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from random import Random

from harness.network import MACHINES
from harness.processes import PROCESSES, crash, stop

from .cluster import CLUSTER, NETWORK, RESTARTED, admin, join_again, replace_file
from .program import Program

Event = Callable[[], None]
# Longer than the 5 minutes of WarlockMemberDown, at the speed of the rules here.
LONG_OUTAGE_S = 45


class Events:
    def __init__(self, programs: list[Program], seed: int) -> None:
        self.programs, self.random = programs, Random(seed)

    def schedule(self, is_over: Callable[[], bool]) -> Iterator[Event]:
        """The upgrade, and then rounds of all other events. The first round is always whole."""
        yield self.upgrade
        events = [self.kill_master, self.long_outage, self.freeze, self.partition]
        events += [self.replace_node, self.backup, self.new_passwords, self.new_certificates]
        for number in count():
            for event in self.random.sample(events, len(events)):
                if number > 0 and is_over():
                    return
                yield event

    def upgrade(self) -> None:
        for machine in MACHINES:
            CLUSTER.wait_until_healthy()
            stop(f"m{machine}")
            CLUSTER.start(machine)
        CLUSTER.wait_until_healthy()
        admin("upgrade finish")
        # It is never reached, but tells the size of the pages from that of all other data.
        admin("quota set cache: 1gb")

    def kill_master(self) -> None:
        CLUSTER.make_master(RESTARTED)
        time.sleep(self.random.uniform(0, 20))
        self.outage(self.random.uniform(0, 10))

    def long_outage(self) -> None:
        self.outage(LONG_OUTAGE_S)

    def freeze(self) -> None:
        process = PROCESSES[f"m{self.victim()}"]
        process.send_signal(signal.SIGSTOP)
        time.sleep(self.random.uniform(1, 20))
        process.send_signal(signal.SIGCONT)

    def partition(self) -> None:
        """A node hears nobody, is heard by nobody, both, or loses one link. Clients reach it."""
        victim = self.victim()
        deaf = [(it, victim) for it in MACHINES if it != victim]
        mute = [(sender, receiver) for receiver, sender in deaf]
        NETWORK.drop(self.random.choice([deaf, mute, deaf + mute, [deaf[0], mute[0]]]))
        time.sleep(self.random.uniform(1, 20))
        NETWORK.drop([])

    def replace_node(self) -> None:
        crash(f"m{RESTARTED}")
        CLUSTER.master()
        join_again(RESTARTED)

    def backup(self) -> None:
        Path("backups").mkdir(exist_ok=True)
        admin("backup backups --keep 2")
        files = sorted(Path("backups").iterdir())
        assert len(files) <= 2, f"old backups stay: {files}"
        admin(f"verify {files[-1]}")

    def new_passwords(self) -> None:
        programs = [it for it in self.programs if not it.user.has_certificate]
        old = [it.user.add_password() for it in programs]
        for program in programs:
            program.reload()
        for program, password in zip(programs, old, strict=True):
            program.user.remove_password(password)

    def new_certificates(self) -> None:
        admin("secure rotate")
        admin("cert rotate-ca")
        replace_file("ca.pem", admin("cert ca"))
        for program in self.programs:
            program.user.renew_certificates()
            program.reload()
        admin("cert rotate-ca --finish")

    def outage(self, seconds: float) -> None:
        crash(f"m{RESTARTED}")
        time.sleep(seconds)
        CLUSTER.start(RESTARTED)

    def victim(self) -> int:
        """The master in two of three cases."""
        return self.random.choice([self.random.choice(MACHINES), CLUSTER.master()])
