"""Programs that were written for the last release keep working: see docs/internals/releases.md."""

import interface
import pytest
from harness import ROOT

from warlock_client import Warlock

RECORDS = ROOT / "tests/releases"


def install_urls() -> set[str]:
    """The `subdirectory` of each git URL from which pip installs the package."""
    projects = ROOT.glob("crates/*/pyproject.toml")
    own = (it for it in projects if 'name = "warlock-client"' in it.read_text())
    return {f"install {it.parent.relative_to(ROOT)}" for it in own}


def lost() -> set[str]:
    # Only the last release has this record.
    (record,) = RECORDS.glob("*/python.list")
    return set(record.read_text().splitlines()[1:]) - interface.facts() - install_urls()


def test_the_package_has_every_released_interface() -> None:
    assert lost() == set()


def test_a_new_required_argument_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Warlock, "election", lambda self, name, term: None)
    assert lost() == {"warlock_client.Warlock.election(name)"}
