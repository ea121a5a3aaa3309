"""Runs programs in the working directory. The first string of arguments is split at spaces."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .waiting import LONG_PATIENCE

# The programs would take other variables for settings, or for a proxy.
ENVIRONMENT = {"PATH": os.environ.get("PATH", ""), "LANG": "C.UTF-8"}
PROCESSES: dict[str, subprocess.Popen[bytes]] = {}


def run(program: Path | str, arguments: str, text: str = "") -> str:
    command = [program, *arguments.split()]
    done = subprocess.run(
        command,
        input=text,
        env=ENVIRONMENT,
        text=True,
        capture_output=True,
        check=False,
        timeout=3 * LONG_PATIENCE,
    )
    assert done.returncode == 0, f"{program} {arguments}: {done.stdout}{done.stderr}"
    return done.stdout


def start(name: str, program: Path | str, arguments: str, *words: Path | str) -> None:
    with open(f"{name}.log", "ab") as log:
        command = [program, *arguments.split(), *words]
        PROCESSES[name] = subprocess.Popen(
            command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log
        )


def stop(*names: str) -> None:
    processes = {name: PROCESSES[name] for name in names}
    for name in names:
        PROCESSES.pop(name).terminate()
    for name, process in processes.items():
        try:
            status = process.wait(LONG_PATIENCE)
        finally:
            process.kill()
        assert status == 0, f"{name} has ended with status {status} on SIGTERM; see {name}.log"


def kill(*names: str) -> None:
    for name in names:
        process = PROCESSES.pop(name)
        process.kill()
        process.wait()


def crash(name: str) -> None:
    assert PROCESSES[name].poll() is None, f"{name} has ended by itself; see {name}.log"
    kill(name)


@contextmanager
def supervised() -> Iterator[None]:
    """Kills all processes at the end. After a failure, it prints the ends of their logs."""
    try:
        yield
    except Exception:
        print_logs()
        raise
    finally:
        kill(*PROCESSES)


def print_logs() -> None:
    for log in sorted(Path().glob("*.log")):
        print(log, *log.read_text(errors="replace").splitlines()[-8:], sep="\n  ")
