"""Waits for conditions. The limits are no targets: machines may be very slow."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# Seconds that a test waits for anything, and for programs as slow as PostgreSQL or Kubernetes.
PATIENCE, LONG_PATIENCE = 60, 180


def eventually(probe: Callable[[], T | None], what: str = "a condition") -> T:
    """The first result that is true."""
    deadline = time.monotonic() + PATIENCE
    while not (result := probe()):
        assert time.monotonic() < deadline, f"gave up waiting for {what}; saw {result!r}"
        time.sleep(0.02)
    return result


def wait_for(probe: Callable[[], T]) -> T:
    """The same for another program. A failed command or request counts as false."""
    deadline = time.monotonic() + LONG_PATIENCE
    while True:
        try:
            result = probe()
            assert result, f"the last result is {result!r}"
            return result
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
        time.sleep(0.3)
