"""An election is a lock whose owner carries the name of the candidate."""

from typing import NamedTuple

from ..errors import Unavailable
from . import arguments
from .client import Client
from .native import log
from .resp import pairs
from .terms import Terms

READ_INTERVAL = 0.25


class Leader(NamedTuple):
    """The name that the leader has campaigned under, and the token of its lock."""

    candidate: str
    token: int


class BaseElection:
    def __init__(self, client: Client, name: arguments.Text) -> None:
        self._client, self._name = client, arguments.lock_name(name)

    def _terms(self, candidate: str, wait: float | None, max_hold: float | None) -> Terms:
        terms = Terms(self._name, (), wait, max_hold)
        terms.candidate = arguments.label("candidate", candidate)
        return terms

    async def _leader(self) -> Leader | None:
        info = await self._client.cluster.query(self._client.runtime, "LOCK.INFO", self._name)
        if not (holders := pairs(info)[b"holders"]):
            return None
        holder = pairs(holders[0])
        return Leader(holder[b"owner"].decode(errors="replace").rsplit("#", 1)[0], holder[b"token"])


class BaseObserver:
    def __init__(self, election: BaseElection) -> None:
        self._election, self._client = election, election._client
        self._leader: Leader | None = None
        self._has_reported = False

    async def _advance(self) -> bool:
        """Waits until there is news of the leader. False once the client is closed."""
        while not self._client.is_closed:
            try:
                leader = await self._election._leader()
            except Unavailable as error:
                # A cluster that has never answered is more likely a wrong address than an outage.
                if not self._client.members.cluster_id:
                    raise
                log.warning("still observing election %r: %s", self._election._name, error)
                continue
            if leader != self._leader or not self._has_reported:
                self._leader, self._has_reported = leader, True
                return True
            await self._client.runtime.sleep(READ_INTERVAL)
        return False
