"""The archivers, and the restore from their store, as docs/operating/archive.md describes them."""

import json
from pathlib import Path

from harness import WARLOCKD
from harness.network import MACHINES
from harness.processes import crash, run, start
from harness.waiting import wait_for

from .cluster import CLUSTER, USUAL_FOLLOWER, USUAL_MASTER, admin, on_machine

ARCHIVE = WARLOCKD.with_name("warlock-archive")
# Neither machine restarts, so each archiver lasts through all faults and rotations.
ARCHIVERS = {f"archiver{it}": it for it in (USUAL_MASTER, USUAL_FOLLOWER)}


def store() -> str:
    return f"file://{Path.cwd()}/archive"


def set_up() -> None:
    Path("archive").mkdir()
    Path("archive.public").write_text(run(ARCHIVE, "keygen archive.key"))
    start_archivers()


def start_archivers() -> None:
    recipient = Path("archive.public").read_text().strip()
    for name, machine in ARCHIVERS.items():
        flags = f"--encrypt-to {recipient} --data-dir m{machine}/var/lib/warlock"
        program, words = on_machine(machine)
        start(name, program, f"{words} {ARCHIVE} run {store()} {flags}")


def restore() -> None:
    """Kills the cluster, and replaces it by one from the archive. Clients keep their logins."""
    applied = json.loads(admin("--json backup last.backup"))["applied"]

    def has_all_writes() -> bool:
        Path("ca.key").unlink(missing_ok=True)
        flags = "--key archive.key --ca-key-out ca.key --overwrite"
        state = json.loads(run(ARCHIVE, f"--json get {store()} {flags} archived.backup"))
        return bool(state["applied"] >= applied)

    wait_for(has_all_writes)
    run(ARCHIVE, f"verify {store()} --key archive.key")
    for name in [*ARCHIVERS, *(f"m{it}" for it in MACHINES)]:
        crash(name)
    CLUSTER.found("--restore archived.backup --ca-key ca.key --yes", "--yes")
    start_archivers()
