"""Chooses the node and the timeout for each attempt of one request."""

import random
from collections.abc import Mapping
from types import MappingProxyType

from redis import AuthenticationError

from ..errors import Rejected, Unavailable
from .connection import Interrupted
from .connector import Connector, is_down
from .login import Node
from .members import Members
from .native import now
from .runtime import Runtime

BACKOFF_MIN, BACKOFF_MAX = 0.02, 0.25
# The cluster recognizes a late duplicate of a lock request only after the lesser time.
ATTEMPT_TIMEOUT_MIN, ATTEMPT_TIMEOUT_MAX = 0.5, 2.0


class Retry:
    """`unknown` counts the attempts without a reply that may have been executed."""

    # Most requests need one attempt, so these are set only by a failure.
    _backoff, _round, _stretch = BACKOFF_MIN, 0, 1
    _failures: Mapping[Node, Exception] = MappingProxyType({})

    def __init__(self, deadline: float) -> None:
        self.deadline, self.unknown = deadline, 0

    def __str__(self) -> str:
        return "; ".join(f"{node}: {failure}" for node, failure in self._failures.items())

    def timeout(self, limit: float, start: float) -> float:
        """The timeout of an attempt from `start`. A node that hangs must leave time for another."""
        limit *= self._stretch
        half = (self.deadline - start) / 2
        return limit if half > limit else max(half, ATTEMPT_TIMEOUT_MIN)

    def note(self, members: Members, node: Node, failure: Exception) -> None:
        """Records a failed attempt, and turns to the next node."""
        if not isinstance(failure, Interrupted):
            self._failures = {**self._failures, node: failure}
            members.leave(node)
        elif node not in self._failures:
            self._failures = {**self._failures, node: failure}

    async def pause(self, runtime: Runtime, connector: Connector) -> None:
        """Waits until the next attempt is due, or raises if there should be none."""
        if now() >= self.deadline:
            raise self._error()
        self._round += 1
        if self._round < len(nodes := connector.members.nodes):
            return
        self._round = 0
        if self._failures.keys() >= {*nodes}:
            # A look-up that still runs may bring a new password or CA.
            if self._are_all(Rejected, AuthenticationError) and not connector.logins.is_running:
                raise self._error()
            if self._are_all(TimeoutError, AuthenticationError):
                # The nodes may be far away, or delay logins after wrong ones.
                self._stretch *= 4
        await runtime.sleep(self._backoff * random.uniform(0.5, 1))
        self._backoff = min(self._backoff * 2, BACKOFF_MAX)

    def _are_all(self, *kinds: type[Exception]) -> bool:
        """Whether some nodes have failed in these ways, and the others are down."""
        running = [it for it in self._failures.values() if not is_down(it)]
        return bool(running) and all(isinstance(it, kinds) for it in running)

    def _error(self) -> Exception:
        rejections = (it for it in self._failures.values() if not isinstance(it, OSError))
        return next(rejections, Unavailable(f"no node serves: {self}"))
