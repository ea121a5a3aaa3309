"""The nodes of one cluster, and the choice among them."""

from typing import Any

from ..errors import Rejected
from .connection import Connection, Target
from .login import Login, Node, parse_address
from .native import now
from .resp import pairs
from .runtime import Signal

SUSPECTS_MAX = 64


class Members:
    def __init__(self, login: Login, discovers: bool) -> None:
        self.current = login.nodes[0]
        self.cluster_id: bytes | None = None
        self.suspected = Signal()
        self._login, self._discovers = login, discovers
        self._failed_at: dict[Target, float] = {}
        self._view = 0
        self._told: object = None  # The source and the voters from which nodes were last learned.
        self._learned: dict[int, Node] = {}

    @property
    def nodes(self) -> list[Node]:
        """The given nodes, and then the learned ones."""
        return list(dict.fromkeys([*self._login.nodes, *self._learned.values()]))

    def leave(self, node: Node) -> None:
        """Chooses the node after one that has failed, unless another caller has done so."""
        if node == self.current:
            nodes = self.nodes
            self.current = nodes[(nodes.index(node) + 1) % len(nodes) if node in nodes else 0]

    def suspect(self, target: Target) -> None:
        """Makes an address the last choice among those of its name."""
        latest = sorted(self._failed_at.items(), key=lambda it: it[1])[1 - SUSPECTS_MAX :]
        self._failed_at = {**dict(latest), target: now()}
        self.suspected.notify()

    def failed_at(self, target: Target) -> float:
        return self._failed_at.get(target, 0)

    def leads_to(self, connection: Connection, node: Node) -> bool:
        """Whether a connection is one to `node`, at an address that has not failed since."""
        if self._failed_at and self.failed_at(connection.target) >= connection.opened_at:
            return False
        return connection.node == node

    def admit(self, node: Node, hello: dict[bytes, Any]) -> None:
        """Checks that a node is of the cluster that answered first, and learns its voters."""
        if hello[b"cluster_id"] is None:
            raise ConnectionError("it has not joined a cluster yet")
        self.cluster_id = self.cluster_id or hello[b"cluster_id"]
        if hello[b"cluster_id"] != self.cluster_id:
            raise Rejected(
                f"{node} belongs to another cluster than the node that answered first; "
                "if the cluster was replaced or restored, create a new client"
            )
        # A node that is cut off still names the members of its time.
        if self._discovers and node.port and hello.get(b"view", -1) >= self._view:
            self._view = hello[b"view"]
            if (told := (node, hello[b"voters"])) == self._told:
                return
            self._learned = {
                voter: found
                for voter, address in pairs(hello[b"voters"]).items()
                if (found := self._usable(address, node) or self._learned.get(voter))
            }
            self._told = told

    def _usable(self, address: bytes, source: Node) -> Node | None:
        try:
            node, _ = parse_address(address.decode())
        except ValueError:
            return None
        if not address or b"/" in address or node.host in ("0.0.0.0", "::"):
            return None
        if node.is_loopback:
            return node if source.is_loopback else None
        # A password that was given for loopback, perhaps for a tunnel, leaves it only under TLS.
        is_exposed = source.is_loopback and self._login.password and not self._login.tls
        return None if is_exposed else node
