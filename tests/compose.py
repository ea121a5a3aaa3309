"""Tests the cluster of compose.yaml from its host. scripts/stages/compose-check runs it."""

import json
import re
import subprocess
import time
from pathlib import Path
from typing import Any

from harness.waiting import LONG_PATIENCE, wait_for
from warlock_client import LockTimeout, Warlock

PORTS = {"n1": 7001, "n2": 7002, "n3": 7003}
SERVICES = ["warlock", *PORTS]
TTL = 5
# Podman 4.3 reports a network's name as its id, for which Compose would replace every container.
UP = "up --detach --no-recreate"
# The commands of the manual, with the replies that redis-cli prints at a terminal.
PRELUDE = """
docker() { shift; docker-compose "$@"; }
redis-cli() { command redis-cli --no-raw "$@"; }
"""


def shell(command: str) -> str:
    done = subprocess.run(
        ["bash", "-c", PRELUDE + command],
        stdin=subprocess.DEVNULL,
        text=True,
        capture_output=True,
        check=False,
        timeout=LONG_PATIENCE,
    )
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def compose(arguments: str) -> str:
    return shell(f"docker compose {arguments}")


def ask(node: str, command: str) -> str:
    return shell(f"redis-cli -p {PORTS[node]} {command}")


def container(service: str) -> str:
    return compose(f"ps --all --quiet {service}")


def inspect(service: str) -> Any:
    return json.loads(shell(f"podman inspect {container(service)}"))[0]


def is_healthy(service: str) -> bool:
    """Without systemd, podman runs a health check only on request."""
    return shell(f"podman healthcheck run {container(service)} >&2; echo $?") == "0"


def up() -> None:
    compose(UP)
    wait_for(lambda: all(map(is_healthy, SERVICES)))


def containers_are_confined() -> None:
    for service in SERVICES:
        assert compose(f"exec {service} id --user") == "10001"
    settings = [inspect(service)["HostConfig"] for service in SERVICES]
    bindings = [hosts for it in settings for hosts in it["PortBindings"].values()]
    published = [(it["HostIp"], int(it["HostPort"])) for hosts in bindings for it in hosts or []]
    assert sorted(published) == [("127.0.0.1", port) for port in PORTS.values()], published
    assert all("/tmp" in inspect(node)["HostConfig"]["Tmpfs"] for node in PORTS)
    assert compose("exec n1 ls /etc/ssl/certs/ca-certificates.crt")


def the_first_session_is_true() -> None:
    page = Path("docs/operating/containers.md").read_text()
    steps = page.split("```console\n")[1].split("```")[0].split("$ ")[1:]
    assert any("compose kill" in step for step in steps), steps
    for step in steps:
        command, _, shown = step.partition("\n")
        printed = shell(command)
        pattern = re.escape(shown.strip()).replace(re.escape("..."), ".*")
        assert re.fullmatch(pattern, printed, re.DOTALL), f"{command}: {printed}"


def a_python_lock_survives_the_kill_of_the_master() -> None:
    for master, port in PORTS.items():
        other = next(node for node in PORTS if node != master)
        compose(f"exec {other} warlock-admin transfer-master {master}")
        # The holder is given only the node that dies.
        with Warlock(f"127.0.0.1:{port}", ttl=TTL) as holder, holder.lock("report") as lock:
            assert lock.guarded.incr(f"runs:{master}") == 1
            compose(f"kill {master}")
            assert inspect(master)["State"]["ExitCode"] == 137
            with Warlock([f"127.0.0.1:{it}" for it in PORTS.values()]) as rival:
                try:
                    rival.lock("report", wait=2 * TTL).acquire()
                except LockTimeout:
                    pass
                else:
                    raise AssertionError(f"the lock has ended with {master}")
            assert not lock.lost.is_set()
            assert lock.guarded.incr(f"runs:{master}") == 2
        up()


def containers_stop_cleanly_and_keep_the_data() -> None:
    assert ask("n1", "SET kept yes") == "OK"
    compose("restart")
    wait_for(lambda: all(ask(node, "GET kept") == '"yes"' for node in PORTS))
    compose("stop")
    statuses = {service: inspect(service)["State"]["ExitCode"] for service in SERVICES}
    assert set(statuses.values()) == {0}, statuses
    compose("down")
    volumes = shell("podman volume ls --quiet").split()
    assert sorted(volumes) == [f"warlock_{node}" for node in PORTS], volumes
    up()
    assert [ask(node, "GET kept") for node in PORTS] == ['"yes"'] * 3


def assert_founds_nothing(node: str, message: str) -> None:
    wait_for(lambda: message in compose(f"logs {node}"))
    assert not is_healthy(node)
    assert shell(f"redis-cli -p {PORTS[node]} SET kept no || true") != "OK"


def an_emptied_volume_founds_no_cluster() -> None:
    compose("down")
    shell("podman volume rm warlock_n1")
    compose(UP)
    assert_founds_nothing("n1", "belongs to a cluster already")
    wait_for(lambda: ask("n2", "GET kept") == '"yes"')

    compose("exec n2 warlock-admin remove n1 --yes")
    flags = "--data_dir=/var/lib/warlock/data --join=127.0.0.1:7102"
    joining = compose(f"run --detach --no-deps n1 {flags}")
    wait_for(lambda: compose("exec n2 warlock-admin status").startswith("healthy, survives 1"))
    shell(f"podman stop {joining} && podman rm {joining}")
    up()
    assert ask("n1", "GET kept") == '"yes"'

    # Now a majority is empty, and at first it cannot ask the node that has the data.
    compose("down")
    shell("podman volume rm warlock_n1 warlock_n2")
    compose(f"{UP} n1 n2")
    for node in ("n1", "n2"):
        assert_founds_nothing(node, "waits for its founder n3")
    compose(UP)
    for node in ("n1", "n2"):
        assert_founds_nothing(node, "belongs to a cluster already")

    compose("down --volumes")
    up()
    assert ask("n1", "GET kept") == "(nil)"


def main() -> None:
    for test in (
        containers_are_confined,
        the_first_session_is_true,
        a_python_lock_survives_the_kill_of_the_master,
        containers_stop_cleanly_and_keep_the_data,
        an_emptied_volume_founds_no_cluster,
    ):
        started = time.monotonic()
        try:
            up()
            test()
        except Exception:
            print(compose("logs --tail 15"))
            raise
        print(f"{test.__name__}: ok, {time.monotonic() - started:.0f} s", flush=True)


if __name__ == "__main__":
    main()
