"""A job succeeds once in a period: never twice, and never not at all."""

import os
import signal
import subprocess
from pathlib import Path
from uuid import uuid4

from actors import LIBRARIES, Actor, Admin
from harness import ADMIN
from harness.cluster import Cluster
from harness.waiting import eventually
from stage import Stage, at_once

PERIOD = 3600


def begin(stage: Stage, actor: Actor, word: str = "", period: float = PERIOD) -> Path:
    """Calls `once`. Its work waits until the returned file has a word."""
    (verdict := stage.folder / uuid4().hex).write_text(word)
    actor.begin_job(period, verdict)
    return verdict


def run(stage: Stage, actor: Actor, word: str = "count", period: float = PERIOD) -> str:
    begin(stage, actor, word, period)
    return actor.job_outcome()


def line_up(stage: Stage, runner: Actor, *waiters: Actor, period: float = PERIOD) -> Path:
    """Makes one actor run the job and others wait. Returns the file that ends the run."""
    verdict = begin(stage, runner, period=period)
    eventually(lambda: stage.cluster.holders(runner.name))
    for waiter in waiters:
        begin(stage, waiter, "count", period)
    stage.cluster.await_waiters(runner.name, len(waiters))
    return verdict


def await_stream(stage: Stage, name: str) -> None:
    """Waits until the only waiter has renewed its session a second after it queued. Before its
    stream is open, a waiter may repeat its request, and a repeat after the run is a new caller."""

    def has_renewed() -> bool:
        (waiter,) = stage.cluster.waiters(name)
        session = stage.cluster.call("SESSION.INFO", waiter["session"])
        return bool(waiter["age"] > session["timeout"] - session["ttl"] + 1000)

    eventually(has_renewed)


def has_run_once(stage: Stage, actor: Actor) -> bool:
    return isinstance(actor, Admin) or int(stage.cluster.call("GET", actor.name)) == 1


def test_waiters_and_later_callers_skip_until_the_mark_is_cleared(solo: Stage) -> None:
    def one(runner: Actor) -> None:
        line_up(solo, runner, waiter := waiters[runner]).write_text("count")
        assert (runner.job_outcome(), waiter.job_outcome()) == ("ran", "skipped")
        assert (run(solo, runner), run(solo, waiter)) == ("skipped", "skipped")
        assert has_run_once(solo, runner) and not solo.cluster.holders(runner.name)
        assert "done" in solo.cluster.admin("locks", runner.name)
        assert "--mark" in solo.cluster.admin("force-unlock", runner.name, "--reason", "again")
        solo.cluster.admin("force-unlock", runner.name, "--mark", "--reason", "again")
        assert (run(solo, waiter, "succeed"), run(solo, runner)) == ("ran", "skipped")

    at_once(one, waiters := dict(zip(solo.cast(), solo.cast(), strict=True)))


def test_a_waiter_skips_a_run_that_outlasts_its_period(solo: Stage) -> None:
    def one(runner: Actor) -> None:
        verdict = line_up(solo, runner, waiter := waiters[runner], period=0.001)
        await_stream(solo, runner.name)
        verdict.write_text("count")
        assert (runner.job_outcome(), waiter.job_outcome()) == ("ran", "skipped")
        assert has_run_once(solo, runner) and run(solo, waiter, period=0.001) == "ran"

    at_once(one, waiters := dict(zip(solo.cast(), solo.cast(), strict=True)))


def test_one_waiter_runs_after_a_failure(solo: Stage) -> None:
    def one(runner: Actor) -> None:
        line_up(solo, runner, *waiters[runner]).write_text("fail")
        assert runner.job_outcome() == "failed"
        assert sorted(it.job_outcome() for it in waiters[runner]) == ["ran", "skipped"]
        assert has_run_once(solo, runner)

    pairs = zip(solo.cast(), solo.cast(), strict=True)
    at_once(one, waiters := dict(zip(solo.cast(), pairs, strict=True)))


def test_the_tool_warns_of_a_nested_call(alone: Cluster, name: str) -> None:
    lock = [str(ADMIN), "--addr", alone.address, "lock", name]
    nested = [*lock, "--once-in", "1h", "--", *lock, "--wait", "0.1s", "--", "true"]
    result = subprocess.run(nested, capture_output=True, text=True, check=False)
    assert result.returncode != 0 and result.stderr.count("would wait for itself") == 1


def test_a_failed_write_is_no_success(solo: Stage) -> None:
    def one(actor: Actor) -> None:
        assert (run(solo, actor, "miswrite"), run(solo, actor)) == ("aborted 2", "ran")
        assert has_run_once(solo, actor)

    at_once(one, solo.cast(clients=LIBRARIES))


def test_a_waiter_runs_after_the_worker_is_killed(solo: Stage) -> None:
    def one(runner: Actor) -> None:
        line_up(solo, runner, waiter := waiters[runner])
        runner.child.process.kill()
        assert (waiter.job_outcome(), run(solo, waiter)) == ("ran", "skipped")
        assert has_run_once(solo, runner)

    at_once(one, waiters := dict(zip(solo.cast(ttl=10), solo.cast(), strict=True)))


def test_a_run_and_its_mark_survive_a_failover_and_a_restart_of_all_nodes(
    cluster: Cluster, stage: Stage
) -> None:
    def restart_all() -> None:
        for pid in [cluster.pid(node) for node in cluster.nodes]:
            os.kill(pid, signal.SIGKILL)
        cluster.master()

    def finish(runner: Actor) -> None:
        assert (runner.job_outcome(), waiters[runner].job_outcome()) == ("ran", "skipped")

    def skip(runner: Actor) -> None:
        assert run(stage, runner) == "skipped" and has_run_once(stage, runner)

    waiters = dict(zip(stage.cast(), stage.cast(), strict=True))
    verdicts = [line_up(stage, *pair) for pair in waiters.items()]
    restart_all()
    master = cluster.pid(cluster.master())
    for verdict in verdicts:
        verdict.write_text("count")
    os.kill(master, signal.SIGKILL)
    at_once(finish, waiters)
    restart_all()
    at_once(skip, waiters)
