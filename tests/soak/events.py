"""What happens to a cluster in a year. Each step begins and ends with a healthy cluster."""

import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import count, cycle, zip_longest
from pathlib import Path
from random import Random

from harness.network import MACHINES
from harness.processes import PROCESSES, crash

from . import archive
from .cluster import (
    CLUSTER,
    NETWORK,
    RESTARTED,
    USUAL_FOLLOWER,
    USUAL_MASTER,
    admin,
    insist,
    join_again,
    replace_file,
    upgrade,
)
from .program import Program

Event = Callable[[], None]
# Longer than the 5 minutes of WarlockMemberDown, at the speed of the rules here, and than the time
# to live of every lock.
LONG_OUTAGE_S = 45


class Events:
    def __init__(self, programs: list[Program], seed: int) -> None:
        self.programs, self.random = programs, Random(seed)
        self.backends = cycle(["disk", "memory"])

    def schedule(self, is_over: Callable[[], bool]) -> Iterator[list[Event]]:
        """The events of one step run at the same time. The first round is always whole."""
        yield [self.upgrade]
        faults = [self.kill_master, self.long_outage, self.freeze, self.partition]
        faults.append(self.replace_node)
        chores = [self.backup, self.new_passwords, self.new_certificates]
        for number in count():
            self.random.shuffle(faults)
            for pair in zip_longest(faults, chores):
                if number > 0 and is_over():
                    return
                yield [it for it in pair if it]
            if number == 0:
                yield [self.lose_majority]

    def upgrade(self) -> None:
        upgrade()
        archive.set_up()
        for program in self.programs:
            program.upgrade()
        # It is never reached, but tells the size of the pages from that of all other data.
        admin("quota set cache: 1gb")

    def kill_master(self) -> None:
        CLUSTER.make_master(RESTARTED)
        time.sleep(self.random.uniform(0, 3))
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
        join_again(RESTARTED, next(self.backends))

    def lose_majority(self) -> None:
        with ExitStack() as programs:
            # They recover in their order, in which the quick ones come first.
            for program in reversed(self.programs):
                programs.enter_context(program.without_majority())
            NETWORK.drop([(USUAL_MASTER, USUAL_FOLLOWER), (USUAL_FOLLOWER, USUAL_MASTER)])
            self.long_outage()
            NETWORK.drop([])
            CLUSTER.wait_until_healthy()

    def backup(self) -> None:
        Path("backups").mkdir(exist_ok=True)
        insist("backup backups --keep 2")
        files = sorted(Path("backups").iterdir())
        assert len(files) <= 2, f"old backups stay: {files}"
        admin(f"verify {files[-1]}")

    def new_passwords(self) -> None:
        programs = [it for it in self.programs if not it.user.has_certificate]
        for program in programs:
            program.user.add_password()
        for program in programs:
            program.reload()
        for program in programs:
            program.user.remove_old_password()

    def new_certificates(self) -> None:
        insist("secure rotate")
        insist("cert rotate-ca")
        replace_file("ca.pem", insist("cert ca"))
        for program in self.programs:
            program.user.renew_certificates()
            program.reload()
        insist("cert rotate-ca --finish")

    def outage(self, seconds: float) -> None:
        crash(f"m{RESTARTED}")
        time.sleep(seconds)
        CLUSTER.start(RESTARTED)

    def victim(self) -> int:
        """The master in two of three cases."""
        return self.random.choice([self.random.choice(MACHINES), CLUSTER.master()])
