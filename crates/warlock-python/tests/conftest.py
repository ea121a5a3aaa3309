"""The fixtures. Tests share one cluster, and keep apart by their names for locks and keys."""

import secrets
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.cluster import STEADY, Cluster
from stage import Stage

from warlock_client import Warlock


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    with Cluster() as started:
        yield started


@pytest.fixture(scope="session")
def alone() -> Iterator[Cluster]:
    with Cluster(1, {"gateway.hosts": "locks.test"}) as started:
        yield started


@pytest.fixture
def stage(cluster: Cluster, name: str, stack: ExitStack, tmp_path: Path) -> Stage:
    return Stage(cluster, name, stack, tmp_path)


@pytest.fixture
def solo(alone: Cluster, name: str, stack: ExitStack, tmp_path: Path) -> Stage:
    """A stage on a single node."""
    return Stage(alone, name, stack, tmp_path)


@pytest.fixture
def warlock(cluster: Cluster) -> Iterator[Warlock]:
    with Warlock(cluster.address, **STEADY) as client:
        yield client


@pytest.fixture
def steady_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stall of the machine must not turn the timeout of a short wait into `Unavailable`."""
    monkeypatch.setattr("warlock_client._core.contender.ANSWER_TIMEOUT", STEADY["timeout"])


@pytest.fixture
def name() -> str:
    return secrets.token_hex(6)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


@pytest.fixture
def threads() -> Iterator[ThreadPoolExecutor]:
    pool = ThreadPoolExecutor(8)
    yield pool
    pool.shutdown(wait=False)
