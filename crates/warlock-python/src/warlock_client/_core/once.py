"""What the two forms of `once` share."""

import inspect
from collections.abc import Callable, Iterable
from concurrent.futures import Future

from . import arguments
from .arguments import Text
from .lock import is_deferred
from .section import Collected
from .terms import Terms

PERIOD_MAX = 10 * 365 * 24 * 60 * 60


def job_terms(
    name: Text,
    period: float,
    work: object,
    wait: float | None,
    max_hold: float | None,
    reads: Iterable[Text],
) -> Terms:
    terms = Terms(name, (), wait, max_hold, reads=reads)
    terms.period = arguments.seconds("period", period, 0.001, PERIOD_MAX)
    if not callable(work):
        raise TypeError(f"work must be a function that takes the section, not {work!r}")
    return terms


def check_finished(work: Callable[..., object], result: object) -> None:
    """Refuses a result which shows that the work is still to be done."""
    is_pending = inspect.isawaitable(result) or isinstance(result, Future)
    if is_deferred(work, result) or (is_pending and not isinstance(result, Collected)):
        raise TypeError(
            f"the work returns a {type(result).__name__}, so it has not run to its end: finish it "
            "inside of the function, and use warlock_client.asyncio for an async function"
        )
