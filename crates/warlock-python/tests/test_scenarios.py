"""One list of faults, for the clients in Rust, TypeScript and Python.

Each client is driven through an actor: a program with the arguments ADDRESS NAME TTL, where NAME is
its user, password, lock and counter. It answers each line of its input with one line:

    acquire   waits for the lock, and prints the token
    count     increments the counter under the lock, and prints it
    misuse    sends a guarded command that is refused for another token
    held      prints true or false, without asking the cluster
    release   prints released

A failure prints lost, denied, or the error. Each fault hits all clients at once.
"""

import sys
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
import redis
from harness import IS_FULL, ROOT, WARLOCKD, Child, Cluster, Relay, eventually, frozen

PROGRAMS: dict[str, list[object]] = {
    "rust": [WARLOCKD.with_name("warlock-actor")],
    "typescript": ["node", ROOT / "crates/warlock-web/tests/actor.js"],
    "python": [sys.executable, Path(__file__).with_name("actor.py"), "blocking"],
    "asyncio": [sys.executable, Path(__file__).with_name("actor.py"), "asyncio"],
}
GATEWAY_OFFSET = 300
TTL = 24


class Actor(Child):
    def __init__(self, cluster: Cluster, client: str, port: int, name: str, ttl: int) -> None:
        self.cluster, self.name = cluster, f"{client}-{name}"
        cluster.call("ACL", "SETUSER", self.name, "on", f">{self.name}", "~*", "&*", "+@all")
        super().__init__(*PROGRAMS[client], f"127.0.0.1:{port}", self.name, ttl)

    def __repr__(self) -> str:
        return f"<{self.name}: {self.lines[-5:]}>"

    def acquire(self) -> None:
        assert self.ask("acquire").isdigit()

    def await_loss(self) -> None:
        eventually(lambda: self.ask("held") == "false")

    def await_renewal(self) -> None:
        def life_ms() -> int:
            [holder] = self.cluster.holders(self.name)
            return int(holder["age"] + holder["ttl"])

        eventually(lambda: life_ms() > (TTL + 1) * 1000)


def port_of(client: str, node: int) -> int:
    return node + GATEWAY_OFFSET if client == "typescript" else node


Cast = Callable[..., list[Actor]]


@pytest.fixture
def cast(cluster: Cluster, name: str, stack: ExitStack) -> Cast:
    """Starts an actor of each client, which is given the address of one node."""

    def start(node: int, ttl: int = TTL) -> list[Actor]:
        return [stack.push(Actor(cluster, it, port_of(it, node), name, ttl)) for it in PROGRAMS]

    return start


def line_up(cluster: Cluster, cast: Cast, node: int) -> list[tuple[Actor, Actor]]:
    """A holder and a waiter of each client. A rival waits behind them, and never releases."""
    pairs = list(zip(cast(node), cast(node), strict=True))
    for holder, waiter in pairs:
        holder.acquire()
        assert holder.ask("count") == "1"
        waiter.tell("acquire")
        cluster.await_waiters(holder.name, 1)
        cluster.call("LOCK.ACQUIRE", holder.name, "rival", "PX", 600_000, "QUEUE", 0)
    return pairs


def hand_over(cluster: Cluster, pairs: list[tuple[Actor, Actor]], *, renewed: bool = False) -> None:
    """Each holder still has its lock, and each waiter its position."""
    for holder, _ in pairs:
        holder.tell("count")
    for holder, waiter in pairs:
        assert holder.hear() == "2"
        if renewed:
            holder.await_renewal()
        assert holder.ask("held") == "true"
        assert holder.ask("release") == "released"
        assert cluster.holders(holder.name)[0]["owner"] != "rival", waiter
        assert waiter.hear().isdigit()
        assert waiter.ask("count") == "3"


@pytest.mark.parametrize("own_node", [Cluster.master, Cluster.follower][: 2 if IS_FULL else 1])
def test_master_killed(cluster: Cluster, cast: Cast, own_node: Callable[[Cluster], int]) -> None:
    pairs = line_up(cluster, cast, own_node(cluster))
    # The waiters are too slow to ask again before their turn could pass.
    with frozen(*(waiter.process.pid for _, waiter in pairs)):
        cluster.kill(cluster.master())
        cluster.master()
    hand_over(cluster, pairs)


@pytest.mark.parametrize("own_node", [Cluster.follower, Cluster.master][: 2 if IS_FULL else 1])
def test_own_node_frozen(cluster: Cluster, cast: Cast, own_node: Callable[[Cluster], int]) -> None:
    pairs = line_up(cluster, cast, node := own_node(cluster))
    with frozen(cluster.pid(node)):
        hand_over(cluster, pairs, renewed=True)


def test_client_paused_beyond_its_ttl(cluster: Cluster, cast: Cast) -> None:
    actors = cast(cluster.master(), ttl=2)
    for actor in actors:
        while (answer := actor.ask("acquire")) == "lost":
            pass  # The machine has stalled for the TTL.
        assert answer.isdigit()
    with frozen(*(actor.process.pid for actor in actors)):
        for actor in actors:
            cluster.await_free(actor.name)
            actor.tell("held")
    for actor in actors:
        assert actor.hear() == "false"
        assert actor.ask("count") == "lost"
        assert cluster.call("GET", actor.name) is None


def test_reply_lost(name: str, stack: ExitStack, monkeypatch: pytest.MonkeyPatch) -> None:
    # The clients must stay with their relays. In this role, only the gateway names an address.
    monkeypatch.setenv("RELAYED", "1")
    cluster = stack.enter_context(Cluster.start(1, "--client.role", "master"))
    for client in PROGRAMS:
        relay = stack.enter_context(closing(Relay(port_of(client, cluster.nodes[0]))))
        actor = stack.push(Actor(cluster, client, relay.port, name, TTL))
        answers = []
        for line, relay.doomed in [
            ("acquire", b"LOCK.ACQUIRE"),
            ("count", b"LOCK.GUARD"),
            ("release", b"LOCK.RELEASE|DELETE /v1/sessions"),
        ]:
            answers.append(actor.ask(line))
            assert relay.doomed is None, actor
        assert answers[0].isdigit() and answers[1:] == ["1", "released"], actor
        assert cluster.call("GET", actor.name) == "1"
        cluster.await_free(actor.name)


def test_lock_forced(cluster: Cluster, cast: Cast) -> None:
    pairs = line_up(cluster, cast, cluster.master())
    for holder, _ in pairs:
        assert "FENCED token 1 " in holder.ask("misuse")
        assert holder.ask("held") == "true"
        with suppress(redis.ResponseError):  # A repeat finds the token gone.
            cluster.call("LOCK.FORCE", holder.name, "a test", "TOKEN", holder.lines[0])
    for holder, waiter in pairs:
        assert waiter.hear().isdigit()
        holder.await_loss()
        assert holder.ask("count") == "lost"
        holder.ask("release")
        assert waiter.ask("count") == "2"


def test_right_revoked(cluster: Cluster, cast: Cast) -> None:
    pairs = line_up(cluster, cast, cluster.master())
    for holder, _ in pairs:
        cluster.call("ACL", "SETUSER", holder.name, "resetkeys")
    for holder, waiter in pairs:
        assert waiter.hear() == "denied"
        assert holder.ask("count") in ("denied", "lost")
        holder.ask("release")
    # A lock that its holder has let go must not be renewed for ever.
    for holder, _ in pairs:
        cluster.await_waiters(holder.name, 0)
        assert cluster.holders(holder.name)[0]["owner"] == "rival"
        assert cluster.call("GET", holder.name) == "1"
