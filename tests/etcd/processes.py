"""Runs programs in the working directory. Arguments are split at spaces."""

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

PATIENCE_S = 180
# The programs would take other variables for settings, or for a proxy.
ENVIRONMENT = {"PATH": os.environ["PATH"], "LANG": "C.UTF-8"}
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
        timeout=3 * PATIENCE_S,
    )
    assert done.returncode == 0, f"{program} {arguments}: {done.stdout}{done.stderr}"
    return done.stdout


def start(name: str, program: Path | str, arguments: str, *paths: Path) -> None:
    with open(f"{name}.log", "ab") as log:
        command = [program, *arguments.split(), *paths]
        PROCESSES[name] = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)


def kill(*names: str) -> None:
    for name in names:
        process = PROCESSES.pop(name)
        process.kill()
        process.wait()


def wait_for(probe: Callable[[], T]) -> T:
    """The first result that is true. A failed command or request counts as false."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            result = probe()
            assert result, f"the last result is {result!r}"
            return result
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.3)
