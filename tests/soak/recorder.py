"""Samples the nodes and the programs, and fails when one has ended or stands still."""

import re
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

from harness.network import MACHINES
from harness.processes import PROCESSES
from harness.waiting import wait_for

from .alerts import data_without_cache
from .cluster import USUAL_FOLLOWER, USUAL_MASTER
from .program import Program
from .resources import MIB, OTHER_DATA, TOLERANCES, Series, judged, keeps_growing, levels, measure

# Twice as long as any event, with the restarts of the programs.
STALL_S = 150
NODES, STEADY = [f"m{it}" for it in MACHINES], (f"m{USUAL_MASTER}", f"m{USUAL_FOLLOWER}")


def check_processes() -> None:
    for name, process in list(PROCESSES.items()):
        if process.poll() is not None and PROCESSES.get(name) is process:
            tail = "\n".join(Path(f"{name}.log").read_text(errors="replace").splitlines()[-12:])
            raise AssertionError(f"{name} has ended with status {process.returncode}:\n{tail}")
    for name in NODES:
        error = re.search(r"^\S+ ERROR .*", Path(f"{name}.log").read_text(), re.MULTILINE)
        assert not error, f"{name} has logged {error and error[0]}"


class Recorder:
    def __init__(self, programs: list[Program]) -> None:
        self.began = time.monotonic()
        # Those whose progress is still expected.
        self.working = list(programs)
        self.programs = programs
        self.events: list[tuple[float, float, str]] = []
        self.progress: dict[str, Series] = defaultdict(list)
        self.resources: dict[str, dict[str, Series]] = {it: defaultdict(list) for it in TOLERANCES}

    def now(self) -> float:
        return time.monotonic() - self.began

    def sample(self) -> None:
        check_processes()
        for name in NODES:
            # The node may be down.
            with suppress(KeyError, OSError):
                for resource, value in measure(PROCESSES[name].pid, Path.cwd() / name).items():
                    self.resources[resource][name].append((self.now(), value))
        for machine, size in data_without_cache().items():
            self.resources[OTHER_DATA][f"m{machine}"].append((self.now(), size / MIB))
        for program in self.programs:
            done, series = program.progress(), self.progress[program.user.name]
            series.append((self.now(), done))
            since = next(at for at, count in series if count == done)
            is_stalled = program in self.working and self.now() - since > STALL_S
            assert not is_stalled, f"{program.user.name} has done nothing for {STALL_S} s"

    def wait_for_progress(self, program: Program) -> None:
        series = self.progress[program.user.name]
        _, done = series[-1]
        wait_for(lambda: series[-1][1] > done)

    def check_growth(self) -> None:
        """Judges the time from the end of the upgrade to the end of the last event."""
        upgraded, end = self.events[0][1], self.events[-1][1]
        growing = []
        for resource, tolerance in TOLERANCES.items():
            nodes = {
                name: [it for it in self.resources[resource][name] if upgraded < it[0] < end]
                for name in STEADY
            }
            for name, series in judged(resource, nodes).items():
                trend = f"{name}, {resource}: {' to '.join(f'{it:.1f}' for it in levels(series))}"
                print(trend)
                if keeps_growing(series, tolerance):
                    growing.append(trend)
        assert not growing, f"a node keeps growing: {'; '.join(growing)}"

    def line(self, activity: str) -> str:
        def latest(series: Series) -> str:
            return f"{series[-1][1]:.0f}" if series else "-"

        work = "  ".join(f"{name} {latest(it)}" for name, it in self.progress.items())
        memory = latest(self.resources["memory, MiB"][f"m{USUAL_MASTER}"])
        minutes, seconds = divmod(int(self.now()), 60)
        return f"{minutes:3}:{seconds:02}  {activity:31}  {memory:>4} MiB  {work}"
