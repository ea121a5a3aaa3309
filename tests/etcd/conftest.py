from collections.abc import Iterator
from pathlib import Path

import pytest

from .processes import PROCESSES, kill
from .servers import Warlock


@pytest.fixture
def warlock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Warlock]:
    """A cluster in a new working directory. All processes of the test end with it."""
    monkeypatch.chdir(tmp_path)
    try:
        yield Warlock()
    finally:
        kill(*PROCESSES)
        for log in sorted(tmp_path.glob("*.log")):
            print(log, *log.read_text(errors="replace").splitlines()[-8:], sep="\n  ")
