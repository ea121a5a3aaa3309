"""Processes that a test talks to."""

import queue
import subprocess
import sys
import threading
from typing import IO, Self

from .waiting import PATIENCE


class Child:
    """A process that is talked to in lines."""

    def __init__(self, *command: object, stderr: IO[bytes] | None = None) -> None:
        self.process = subprocess.Popen(
            [*map(str, command)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
        )
        self.lines: list[str] = []
        self._unheard: queue.Queue[str] = queue.Queue()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.wait()

    def tell(self, line: str) -> None:
        print(line, file=self.process.stdin, flush=True)

    def hear(self) -> str:
        try:
            return self._unheard.get(timeout=PATIENCE)
        except queue.Empty:
            raise TimeoutError(f"{self.process.args!r} is silent after {self.lines[-5:]}") from None

    def ask(self, line: str) -> str:
        self.tell(line)
        return self.hear()

    def wait(self) -> int:
        status = self.process.wait(PATIENCE)
        self._reader.join(PATIENCE)
        return status

    def _read(self) -> None:
        for line in map(str.strip, self.process.stdout or ()):
            self.lines.append(line)
            self._unheard.put(line)
        self._unheard.put("(the output has ended)")


def python(source: str, *arguments: object) -> Child:
    return Child(sys.executable, "-u", "-c", source, *arguments)
