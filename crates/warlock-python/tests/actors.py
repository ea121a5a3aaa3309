"""Drives each lock client for `test_contract.py`.

An actor is a program whose last argument is a JSON object: `addresses` with commas, the path of
`credentials`, the `name` of its lock and counter, `discover`, and in seconds `ttl`, `timeout` and
`max_hold`, which may be null. It answers each line of its input with one line:

    request   asks for the lock in the background
    token     waits for the grant, and prints the token
    held      prints true or false, without asking the cluster
    count     increments the counter under the lock, and prints it
    read      prints the counter, which it reads under the lock
    add       reads and increments it in a section, and prints what it has made of it
    misuse    sends a guarded command that is refused for another token
    release   releases the lock
    drop      has the client end its idle session now
    close     closes the client
    block     answers, and then blocks the event loop until the line `idle`
    fail      takes the lock for a block that is broken off, if the client has blocks
    fork      waits for a child that releases and closes all it has, if the program can fork

An action without a result prints ok. A failure prints lost, denied, unknown, or the error.
"""

import json
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from harness import ADMIN, IS_FULL, ROOT, WARLOCKD
from harness.child import Child
from harness.waiting import PATIENCE, eventually

TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
GO_PROGRAMS = TARGET / "go/programs"
# A race ends the program, so no test can pass over it.
os.environ["GORACE"] = "halt_on_error=1 atexit_sleep_ms=0"
# With these options, Java starts quickly, and adds no threads of its own later.
JAVA = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
JAVA += ["-XX:-UseDynamicNumberOfCompilerThreads", "-cp", str(TARGET / "java")]

FORKING = ["threads", "gevent", *(["eventlet"] if IS_FULL else [])]
PROGRAMS: dict[str, list[object]] = {
    "rust": [WARLOCKD.with_name("warlock-actor")],
    "node": ["node", ROOT / "crates/warlock-web/tests/actor.js"],
    "go": [GO_PROGRAMS / "actor"],
    "java": [*JAVA, "warlock.Actor"],
    **{
        it: [sys.executable, Path(__file__).with_name("actor.py"), it]
        for it in [*FORKING, "asyncio"]
    },
}
CLIENTS = [*PROGRAMS, "admin"]
GATEWAY_OFFSET = 300
TTL = 24


def port_of(client: str, node: int) -> int:
    return node + GATEWAY_OFFSET if client == "node" else node


class Actor:
    """A library. `wrapper` is the start of its command line."""

    child: Child

    def __init__(self, client: str, settings: dict[str, Any], wrapper: list[object]) -> None:
        # A guarded command in Rust waits half of this for a node that hangs.
        timeout = PATIENCE // 3 if client == "rust" else PATIENCE
        usual = {"ttl": TTL, "timeout": timeout, "max_hold": None, "discover": False}
        self.client, self.name, self.settings = client, settings["name"], usual | settings
        self._wrapper = wrapper
        self._start()

    def __repr__(self) -> str:
        return f"<{self.name}: {self.child.lines[-5:]}>"

    def stop(self) -> None:
        self.child.__exit__()

    def ask(self, line: str) -> str:
        return self.child.ask(line)

    def do(self, line: str) -> None:
        answer = self.ask(line)
        assert answer == "ok", (self, line, answer)

    def token(self) -> int:
        answer = self.ask("token")
        assert answer.isdigit(), (self, answer)
        return int(answer)

    def counts(self, *answers: str) -> bool:
        return self.ask("count") in answers

    def await_loss(self) -> None:
        eventually(lambda: self.ask("held") == "false")

    def threads(self) -> int:
        if self.client == "go":
            return int(self.ask("goroutines"))  # Its runtime keeps idle threads for ever.
        return len([*Path(f"/proc/{self.child.process.pid}/task").iterdir()])

    def _start(self) -> None:
        self.child = Child(*self._wrapper, *PROGRAMS[self.client], json.dumps(self.settings))


class Admin(Actor):
    """`warlock-admin lock`. It holds for as long as its job runs, which ignores SIGTERM."""

    JOB = "trap '' TERM; echo $WARLOCK_TOKEN $$; read line"

    def ask(self, line: str) -> str:
        match line:
            case "request":
                self._request()
            case "token":
                token, _, self._job = self.child.hear().partition(" ")
                return token if token.isdigit() else self._outcome()
            case "held":
                return "true" if Path("/proc", self._job).exists() else "false"
            case "release":
                if self.ask("held") == "true":
                    with suppress(BrokenPipeError):
                        self.child.tell("")
                return self._outcome()
            case "close":
                self.child.process.terminate()
                self.child.wait()
        return "ok"

    def counts(self, *answers: str) -> bool:
        return True  # It has no guarded commands.

    def _start(self) -> None:
        self.child = Child("true")

    def _request(self) -> None:
        it = self.settings
        words = ["--addr", it["addresses"], "--credentials", it["credentials"]]
        words += ["--timeout", it["timeout"], "lock", self.name, "--ttl", f"{it['ttl']}s"]
        for limit in filter(it.get, ["min_hold", "max_hold"]):
            words += [f"--{limit.replace('_', '-')}", f"{it[limit]}s"]
        self.stop()
        self.child = Child(*self._wrapper, ADMIN, *words, "--", "sh", "-c", self.JOB)

    def _outcome(self) -> str:
        status = self.child.wait()
        return {0: "ok", 12: "lost", 13: "denied", 143: "lost"}.get(status, f"status {status}")
