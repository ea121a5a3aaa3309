"""Drives each lock client for the files `test_contract_*.py`.

An actor is a program whose last argument is a JSON object with these settings:

    addresses    with commas; those of `node-resp` begin with redis://
    credentials  the path of a credentials file
    name         of its lock and of its counter
    ttl, timeout, max_hold   in seconds; `max_hold` may be null
    discover     true, false, or null for the default of the library
    shared       true for a shared lock
    permits      the number of permits of a semaphore, or null
    reads        true if sections announce a read of the counter; or else absent

The actor uses one session where the library has a choice. It answers each line of its input with
one line. An action and its arguments are separated by single spaces.

    request [SECONDS]  requests the lock in the background; without SECONDS the wait has no limit
    token       waits for the grant, and prints the token
    held        prints true or false, without asking the cluster
    why         waits for the signal of loss, and prints its cause as the library words it
    count       increments the counter under the lock, and prints it
    burst N     starts N such increments at once, and prints how many have succeeded
    read        prints the counter, which it reads under the lock
    add         reads and increments the counter in a section, and prints the new value
    section STEP;STEP...   runs a section. A step is `read COMMAND...` or `write COMMAND...`, and
                an argument such as #2500000 is passed as a floating-point number
    once SECONDS PATH   calls `once` with this period, and prints ran, skipped or failed. The work
                waits until the file PATH has a word: it returns for `succeed`, increments the
                counter for `count`, raises an error for `fail`, and for `miswrite` increments the
                counter and then writes an INCR with a further argument
    events      prints what the hook has reported, as `KIND TOKEN WAITED HELD;...`. The kind is
                granted, released or lost, and the times are whole milliseconds
    misuse      sends a guarded command that is refused for another token
    release     releases the lock
    login [PATH]  opens a second client with this credentials file, or with an empty path, takes
                and releases the lock with it, and closes it
    drop        has the client end its idle session now
    close       closes the client
    block       answers, and then blocks the event loop until the line `idle`
    hog         occupies every thread of the runtime's shared pools for ever, if there are any
    crash       ends the thread or task that renews the session, as an unforeseen error would;
                not in Go, where such an error ends the program
    fail        takes the lock for a block that is broken off, if the client has blocks
    fork        waits for a child that releases and closes all it has, if the program can fork

At the end of its input, the actor closes the client and returns, without a call of `exit`.
An action without a result prints ok. A failure prints one of these, or else the error:

    lost          the lock is lost, or the client is closed
    denied        the login or a right is refused
    unknown       the outcome is unknown
    busy          the wait has ended, and another owner holds the lock
    unavailable   no node has answered
    aborted N     write N of a section, from 1, has failed, and nothing is written
    invalid TEXT  the library itself refuses a step of a section, or a credentials file

If the library fails as it starts, the actor prints the error and ends.
"""

import json
import os
import re
import sys
import tempfile
import time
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
PYTHON = [*FORKING, "asyncio"]
COMMANDS: dict[str, list[object]] = {
    "rust": [WARLOCKD.with_name("warlock-actor")],
    **{it: ["node", ROOT / "crates/warlock-web/tests/actor.js"] for it in ["node", "node-resp"]},
    "go": [GO_PROGRAMS / "actor"],
    "java": [*JAVA, "--limit-modules", "java.base,jdk.crypto.ec", "warlock.Actor"],
    **{it: [sys.executable, Path(__file__).with_name("actor.py"), it] for it in PYTHON},
}
# The variable selects some clients, as in CONTRACT_CLIENTS="go admin".
CLIENTS = os.environ.get("CONTRACT_CLIENTS", "").split() or [*COMMANDS, "admin"]
LIBRARIES = [it for it in CLIENTS if it != "admin"]
GATEWAY_OFFSET = 300
TTL = 24
# The time that counts as "at once". With STEADY, a renewal or a timeout takes three times as long.
PROMPT = PATIENCE / 3


def port_of(client: str, node: int) -> int:
    return node + GATEWAY_OFFSET if client == "node" else node


class Actor:
    """A library. `wrapper` is the start of its command line."""

    child: Child

    def __init__(self, client: str, settings: dict[str, Any], wrapper: list[object]) -> None:
        usual = {
            "ttl": TTL,
            "timeout": PATIENCE,
            "max_hold": None,
            "discover": False,
        }
        self.settings: dict[str, Any] = usual | {"shared": False, "permits": None} | settings
        self.client, self.name = client, settings["name"]
        if client == "node-resp":
            self.settings["addresses"] = re.sub("(^|,)", r"\1redis://", settings["addresses"])
        self._wrapper = wrapper
        self._start()

    def __repr__(self) -> str:
        return f"<{self.name}: {self.child.lines[-5:]}>"

    @property
    def pid(self) -> int:
        return self.child.process.pid

    def stop(self) -> None:
        self.child.__exit__()

    def ask(self, line: str) -> str:
        return self.child.ask(line)

    def ask_promptly(self, line: str) -> str:
        start, answer = time.monotonic(), self.ask(line)
        assert time.monotonic() - start < PROMPT, (self, "has waited for a renewal or a timeout")
        return answer

    def first_outcome(self, request: str) -> str:
        """The token or the error. A library may fail as it starts, or at its first request."""
        with suppress(BrokenPipeError):
            self.child.tell(request)
        answer = self.child.hear()
        return self.ask_promptly("token") if answer == "ok" else answer

    def do(self, line: str) -> None:
        answer = self.ask(line)
        assert answer == "ok", (self, line, answer)

    def token(self) -> int:
        answer = self.ask("token")
        assert answer.isdigit(), (self, answer)
        return int(answer)

    def begin_job(self, period: float, verdict: Path) -> None:
        self.child.tell(f"once {period} {verdict}")

    def job_outcome(self) -> str:
        return self.child.hear()

    def counts(self, *answers: str) -> bool:
        return self.ask("count") in answers

    def await_loss(self) -> None:
        eventually(lambda: self.ask("held") == "false")

    def threads(self) -> int:
        if self.client == "go":
            return int(self.ask("goroutines"))  # Its runtime keeps idle threads for ever.
        return len([*Path(f"/proc/{self.pid}/task").iterdir()])

    def _start(self) -> None:
        self.child = Child(*self._wrapper, *COMMANDS[self.client], json.dumps(self.settings))


class Admin(Actor):
    """`warlock-admin lock`. It holds for as long as its job runs, which ignores SIGTERM."""

    JOB = "trap '' TERM; echo $WARLOCK_TOKEN $$; read line"

    def __repr__(self) -> str:
        return f"<{self.name}: {self.child.lines[-5:]} {self._errors()}>"

    def stop(self) -> None:
        super().stop()
        self._stderr.close()

    def ask(self, line: str) -> str:
        action, _, argument = line.partition(" ")
        match action:
            case "request":
                self._request(self.settings["credentials"], argument, self.JOB)
            case "token":
                token, _, self._job = self.child.hear().partition(" ")
                return token if token.isdigit() else self._outcome()
            case "held":
                return "true" if Path("/proc", self._job).exists() else "false"
            case "why":
                self.child.wait()
                return self._errors()
            case "release":
                if self.ask("held") == "true":
                    with suppress(BrokenPipeError):
                        self.child.tell("")
                return self._outcome()
            case "login":
                self._request(argument, "", "true")
                return self._outcome()
            case "close":
                self.child.process.terminate()
                self.child.wait()
            case "crash":
                self.child.process.kill()
        return "ok"

    def first_outcome(self, request: str) -> str:
        self.do(request)
        return self.ask_promptly("token")

    def begin_job(self, period: float, verdict: Path) -> None:
        job = f"until [ -s {verdict} ]; do sleep 0.05; done; grep -q 'succeed\\|count' {verdict}"
        self._request(self.settings["credentials"], "", job, "--json", "--once-in", f"{period}s")

    def job_outcome(self) -> str:
        if self.child.wait() == 1:
            return "failed"
        ran = "skipped" if '"skipped":true' in self._errors() else "ran"
        return ran if (outcome := self._outcome()) == "ok" else outcome

    def counts(self, *answers: str) -> bool:
        return True  # The command has no guarded commands.

    def _start(self) -> None:
        self.child = Child("true")
        self._stderr = tempfile.TemporaryFile("a+b")  # noqa: SIM115 (`stop` closes the file)

    def _request(self, credentials: str, wait: str, job: str, *flags: str) -> None:
        it = self.settings
        options = ["--addr", it["addresses"], "--credentials", credentials]
        options += ["--timeout", it["timeout"], "lock", self.name, "--ttl", f"{it['ttl']}s"]
        for limit in filter(it.get, ["min_hold", "max_hold"]):
            options += [f"--{limit.replace('_', '-')}", f"{it[limit]}s"]
        if wait:
            options += ["--wait", f"{wait}s"]
        super().stop()
        self._stderr.truncate(0)
        self._stderr.seek(0)
        command = [*self._wrapper, ADMIN, *options, *flags, "--", "sh", "-c", job]
        self.child = Child(*command, stderr=self._stderr)

    def _errors(self) -> str:
        return os.pread(self._stderr.fileno(), 1 << 16, 0).decode()

    def _outcome(self) -> str:
        status = self.child.wait()
        if status in (1, 2):
            return f"invalid {self._errors()}"
        outcomes = {0: "ok", 3: "unavailable", 4: "unavailable", 11: "busy", 13: "denied"}
        return (outcomes | {12: "lost", 143: "lost"}).get(status, f"status {status}")
