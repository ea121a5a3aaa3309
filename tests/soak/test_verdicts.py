"""The checks of the soak find what they are for, and nothing else."""

import pytest

from .ledgers import Record, check_counter, open_jobs
from .resources import Series, judged, keeps_growing


def grant(token: int, read: int, until: float = 0.5) -> Record:
    return {"token": token, "since": token, "until": token + until, "read": read}


def test_a_write_without_an_acknowledgement_may_be_lost_or_not() -> None:
    check_counter([grant(2, 1), grant(1, 0), grant(3, 1), {"wrote": 3}], final=2)


@pytest.mark.parametrize(
    ("records", "finding"),
    [
        ([grant(1, 0), {"wrote": 1}, grant(2, 0)], "a write is lost"),
        ([grant(1, 1), grant(2, 0)], "a write is lost"),
        ([grant(1, 1), {"wrote": 1}], "a write is lost"),
        ([grant(1, 0), grant(2, 2)], "has jumped"),
        ([grant(1, 0, until=1.5), grant(2, 1)], "two holders"),
        ([grant(1, 0, until=0), grant(1, 1)], "two holders"),
    ],
)
def test_a_wrong_counter_is_found(records: list[Record], finding: str) -> None:
    with pytest.raises(AssertionError, match=finding):
        check_counter(records, final=1)


def test_a_job_is_open_from_its_acknowledgement_until_it_has_run() -> None:
    records = [{"done": "a"}, {"added": "a"}, {"added": "b"}, {"done": "c"}]
    assert open_jobs(records) == {"b"}


@pytest.mark.parametrize(
    ("values", "is_leak"),
    [
        ([it / 5 for it in range(100)], True),
        ([it / 5 + it % 10 * 3 for it in range(100)], True),
        ([it / 20 for it in range(100)], False),
        ([min(it, 20) * 5 for it in range(100)], False),
        ([10 * (it > 60) for it in range(100)], False),
        ([50 * (it > 80) for it in range(100)], True),
        ([it % 10 * 30 for it in range(100)], False),
    ],
    ids=[
        "slope",
        "slope under snapshots",
        "noise",
        "warm-up",
        "small step",
        "large step",
        "snapshots",
    ],
)
def test_only_lasting_growth_is_a_leak(values: list[float], is_leak: bool) -> None:
    assert keeps_growing(list(enumerate(values)), tolerance=6) == is_leak


@pytest.mark.parametrize(("other", "is_leak"), [(range(100, 0, -1), False), ([100] * 100, True)])
def test_connections_that_move_are_no_leak(other: list[float], is_leak: bool) -> None:
    nodes: dict[str, Series] = {"m1": list(enumerate(range(100))), "m2": list(enumerate(other))}
    [series] = judged("descriptors", nodes).values()
    assert keeps_growing(series, tolerance=16) == is_leak
