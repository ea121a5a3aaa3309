from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.processes import PROCESSES, kill, print_logs

from .servers import Warlock


@pytest.fixture
def warlock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Warlock]:
    """A cluster in a new working directory. All processes of the test end with it."""
    monkeypatch.chdir(tmp_path)
    try:
        yield Warlock()
    finally:
        kill(*PROCESSES)
        print_logs()
