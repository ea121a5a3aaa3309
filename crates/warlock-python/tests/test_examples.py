"""The application in `examples`, and the login that it hands to redis-py."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
import redis.asyncio
from harness.cluster import Cluster, frozen
from harness.waiting import PATIENCE

from warlock_client import redis_options

TICKETS = Path(__file__).parents[1] / "examples/tickets.py"


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, Path]]:
    """Three nodes that need TLS and a login, and the file of `user add`."""
    directory = tmp_path_factory.mktemp("credentials")
    admin, app = directory / "admin", directory / "tickets"
    with Cluster() as cluster:
        login = ("--credentials", admin)
        cluster.admin("secure", "init", "--out", admin)
        cluster.admin(*login, "user", "add", "tickets", "--prefix", "tickets:", "--out", app)
        cluster.admin(*login, "secure", "enforce", "--force")
        yield cluster, app


def tickets(cluster: Cluster, credentials: Path, *buyers: str) -> tuple[int, str]:
    given = {"WARLOCK_ADDR": ",".join(cluster.addresses), "WARLOCK_CREDENTIALS": str(credentials)}
    ended = subprocess.run(
        [sys.executable, TICKETS, *buyers],
        env=os.environ | given,
        capture_output=True,
        check=False,
        text=True,
        timeout=2 * PATIENCE,
    )
    return ended.returncode, ended.stdout + ended.stderr


def test_tickets_sells_each_seat_once_with_one_file_for_locks_and_redis_py(
    secured: tuple[Cluster, Path], threads: ThreadPoolExecutor, tmp_path: Path
) -> None:
    cluster, app = secured
    sales = list(threads.map(lambda buyer: tickets(cluster, app, buyer), "abcdef"))
    lines = [line for status, line in sales if status == 0]
    assert sorted(line.split()[1] for line in lines) == ["A1", "A2", "B1", "B2"], sales
    assert sales.count((1, "sold out\n")) == 2
    assert tickets(cluster, app, lines[0].split()[0]) == (0, lines[0])

    # The program asks the first node first.
    with redis.Redis("127.0.0.1", cluster.nodes[0], **redis_options(app)) as client:
        pid = client.info("server")["process_id"]
    with frozen(pid):
        assert tickets(cluster, app) == (0, "".join(lines))

    wrong = tmp_path / "wrong"
    wrong.write_text(app.read_text().replace("password = ", "password = wrong"))
    status, message = tickets(cluster, wrong)
    assert (status, message.count("\n")) == (1, 1) and "password" in message, message


def test_redis_py_gets_the_user_and_checks_the_name_of_the_node(
    secured: tuple[Cluster, Path],
) -> None:
    cluster, app = secured
    options = redis_options(app)
    assert options["ssl_check_hostname"]

    async def whoami() -> object:
        async with redis.asyncio.Redis(host="127.0.0.1", port=cluster.nodes[1], **options) as it:
            return await it.acl_whoami()

    assert asyncio.run(whoami()) in ("tickets", b"tickets")


def test_pools_of_redis_py_get_the_user_and_tls(secured: tuple[Cluster, Path]) -> None:
    cluster, app = secured
    port, options = cluster.nodes[1], redis_options(app, pool=redis)
    pool = redis.ConnectionPool(host="127.0.0.1", port=port, **options)
    clients = [redis.from_url(f"{it}://127.0.0.1:{port}", **options) for it in ("redis", "rediss")]
    for client in [*clients, redis.Redis(connection_pool=pool)]:
        assert client.acl_whoami() in ("tickets", b"tickets")
        client.connection_pool.disconnect()

    async def whoami() -> object:
        options = redis_options(app, pool=redis.asyncio)
        async with redis.asyncio.from_url(f"redis://127.0.0.1:{port}", **options) as it:
            return await it.acl_whoami()

    assert asyncio.run(whoami()) in ("tickets", b"tickets")


def test_redis_py_gets_no_login_that_lacks_a_part_of_the_file(tmp_path: Path) -> None:
    file, login = tmp_path / "credentials", "user = app\npassword = secret\n"
    file.write_text(login)
    assert redis_options(file) == {"username": "app", "password": "secret"}
    for part, message in [("[ca]\nx", "no certificate"), ("[certificate]\nx", "ssl_certfile")]:
        file.write_text(login + part)
        pytest.raises(ValueError, redis_options, file).match(message)
