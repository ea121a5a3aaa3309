"""The fixture `warlock_cluster`. pytest finds this module by its entry point."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from .testing import Cluster


@pytest.fixture
def warlock_cluster() -> Iterator[Cluster]:
    """An empty Warlock cluster of three nodes, for this test alone."""
    with Cluster() as cluster:
        yield cluster


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Adds the logs of every fixture that is a cluster to the report of a failure."""
    report = (yield).get_result()
    if report.failed:
        for name, value in (getattr(item, "funcargs", None) or {}).items():
            if isinstance(value, Cluster):
                report.sections.append((f"Logs of {name}", value.logs()))
