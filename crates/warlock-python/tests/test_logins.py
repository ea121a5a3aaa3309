"""Users, TLS, credentials files, and servers that the client must not use."""

import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from harness.cluster import STEADY, Cluster
from harness.waiting import PATIENCE
from redis.exceptions import AuthenticationError, NoPermissionError

from warlock_client import Rejected, Unavailable, Warlock


def write(address: str, **login: Any) -> None:
    value = b"many records of TLS" * 100_000
    with Warlock(address, **STEADY, **login) as warlock, warlock.lock("a") as lock:
        lock.guarded.set("a", value)
        assert lock.guarded.getrange("a", -200_000, -1) == value[-200_000:]


def test_a_secured_cluster_takes_every_kind_of_login(tmp_path: Path) -> None:
    admin, app, ca, pem = (tmp_path / it for it in ("admin", "app", "ca.pem", "app.pem"))
    with Cluster(1) as cluster:
        address, login = cluster.address, ("--credentials", admin)
        pytest.raises(Rejected, write, address, ssl=True)
        cluster.admin("secure", "init", "--out", admin)
        cluster.admin(*login, "exec", "ACL", "SETUSER", "app", "on", ">p@ss+", "~a", "+@all")
        cluster.admin(*login, "exec", "CONFIG", "SET", "tls-auth-clients-user", "CN")
        ca.write_text(cluster.admin(*login, "cert", "ca"))
        pem.write_text(cluster.admin(*login, "cert", "issue", "app"))
        cluster.admin(*login, "cert", "issue", "app", "--out", app)
        cluster.admin(*login, "secure", "enforce", "--force")

        write(address, credentials=admin)
        write(address, credentials=app)
        write(f"rediss://app:p%40ss+@{address}", ssl_ca_certs=ca)
        write(address, ssl_ca_certs=ca, ssl_certfile=pem)
        pytest.raises(Rejected, write, address, ssl=True).match("certificate verify failed")
        pytest.raises(AuthenticationError, write, address).match("TLS")
        pytest.raises(AuthenticationError, write, address, ssl_ca_certs=ca).match("password")
        pytest.raises(AuthenticationError, write, address, credentials=admin, password="wrong")


def test_a_user_without_channels_learns_of_grants_and_losses(
    cluster: Cluster, warlock: Warlock, name: str, threads: ThreadPoolExecutor
) -> None:
    cluster.call("ACL", "SETUSER", name, "on", ">secret", f"~{name}", "+@lock", "+set")
    with Warlock(cluster.address, username=name, password="secret", **STEADY) as limited:
        pytest.raises(NoPermissionError, limited.lock("other").acquire)
        with warlock.lock(name):
            waiter = threads.submit(limited.lock(name).acquire)
            cluster.await_waiters(name, 1)
        lock = waiter.result(PATIENCE)
        pipeline = lock.guarded.pipeline()
        pipeline.set(name, "without the right to MULTI")
        pytest.raises(NoPermissionError, pipeline.execute)
        assert cluster.call("GET", name) is None
        cluster.call("LOCK.FORCE", name, "a test")
        assert lock.lost.wait(PATIENCE)


def test_a_wrong_address_ends_even_an_unlimited_wait(cluster: Cluster) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        pytest.raises(Unavailable, Warlock(address, timeout=0.1).lock("a").acquire).match(address)
        write(f"{address},{cluster.address}")
