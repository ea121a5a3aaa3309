"""Runs Patroni and PostgreSQL, with Patroni's default times."""

import json
import os
from pathlib import Path

from harness.processes import run, start

PATRONI, POSTGRES = Path(os.environ["PATRONI_BIN"]), Path(os.environ["POSTGRES_BIN"])
TTL_S = 30


def start_patroni(server: int, etcd3: dict[str, object]) -> None:
    api, database = f"127.0.0.1:3160{server}", f"127.0.0.1:3170{server}"
    settings = {
        "scope": "shop",
        "namespace": "/service/",
        "name": f"pg{server}",
        "etcd3": etcd3,
        "restapi": {"listen": api, "connect_address": api},
        "bootstrap": {"dcs": {"ttl": TTL_S}, "initdb": ["no-sync"]},
        "postgresql": {
            "listen": database,
            "connect_address": database,
            "bin_dir": str(POSTGRES),
            "data_dir": os.path.abspath(f"pg{server}"),
            "pgpass": os.path.abspath(f"pg{server}.pass"),
            "parameters": {"unix_socket_directories": "", "fsync": "off"},
            "authentication": {it: {"username": it} for it in ("superuser", "replication")},
        },
        "watchdog": {"mode": "off"},
    }
    file = Path(f"pg{server}.yml")
    file.write_text(json.dumps(settings))
    # PostgreSQL does not run as root.
    start(f"pg{server}", "unshare", "--map-user=nobody", PATRONI / "patroni", file)


def patronictl(arguments: str) -> str:
    return run(PATRONI / "patronictl", f"-c pg1.yml {arguments}")


def roles() -> list[str]:
    members = json.loads(patronictl("list --format json"))
    return [it["Role"] for it in members if it["State"] in ("running", "streaming")]


def sql(server: int, query: str) -> str:
    flags = f"-h 127.0.0.1 -p 3170{server} -U superuser -XAt -v ON_ERROR_STOP=1 postgres"
    return run(POSTGRES / "psql", flags, query).strip()
