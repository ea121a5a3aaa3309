"""Follows docs/operating/etcd.md, with Patroni's default times."""

import time
from pathlib import Path

import pytest
from harness.processes import PROCESSES
from harness.waiting import wait_for

from .patroni import TTL_S, patronictl, roles, sql, start_patroni
from .servers import NEW, OLD, Warlock, start_etcd


def stop_patroni() -> None:
    for name in ("pg2", "pg1"):
        PROCESSES[name].terminate()
        PROCESSES[name].wait()


def fill_memory(warlock: Warlock) -> None:
    """Has another user than Patroni's push jobs until they are refused."""
    warlock.admin("exec CONFIG SET maxmemory 1mb")
    with pytest.raises(AssertionError, match="OOM"):
        for _ in range(200):
            warlock.admin(f"exec RPUSH reports:jobs {'x' * 100_000}")


def test_postgres_stays_primary_through_the_move_and_a_failover(warlock: Warlock) -> None:
    start_etcd()
    start_patroni(1, {"hosts": [OLD]})
    wait_for(lambda: sql(1, "create table orders ()"))
    start_patroni(2, {"hosts": [OLD]})
    wait_for(lambda: sql(2, "select count(*) from orders") and roles() == ["Leader", "Replica"])
    started = sql(1, "select pg_postmaster_start_time()")
    warlock.secure()
    warlock.admin("user add patroni --prefix /service/shop/ --etcd --out patroni.credentials")
    warlock.admin("exec ACL SETUSER patroni >PASSWORD")

    patronictl("pause --wait")
    stop_patroni()
    warlock.admin(f"import etcd://{OLD}")
    PROCESSES["etcd"].kill()
    login = {"username": "patroni", "password": "PASSWORD", "protocol": "https", "cacert": "ca.pem"}
    logs = [Path("pg1.log"), Path("pg2.log")]
    for server, log in enumerate(logs, 1):
        log.write_text("")
        start_patroni(server, {"hosts": NEW, **login})
    wait_for(lambda: all("PAUSE: no action" in log.read_text() for log in logs))
    assert "Success" in patronictl("resume --wait")

    # Every lease from before the failover runs out unless it is renewed.
    warlock.kill_master()
    orders = TTL_S + 5
    for _ in range(orders):
        sql(1, "insert into orders default values")
        time.sleep(1)
    assert sql(1, "select pg_postmaster_start_time()") == started
    assert wait_for(roles) == ["Leader", "Replica"]
    wait_for(lambda: sql(2, "select count(*) from orders") == str(orders))

    fill_memory(warlock)
    PROCESSES["pg1"].terminate()
    wait_for(lambda: sql(2, "insert into orders default values"))
    stop_patroni()
