"""Runs the soak, as the first process of its own namespaces. See docs/internals/soak.md."""

import os
import signal
import sys
import time
from pathlib import Path

from harness import WARLOCKD
from harness.processes import run

from . import archive, page
from .alerts import NO_ARCHIVER, OF_ONE_EVENT, Prometheus, wait_until_off
from .cluster import CLUSTER, OLD, USUAL_MASTER, found
from .etcd_clients import Kubernetes, Patroni
from .events import Events
from .options import Options, parse
from .program import FAILURES, Program, describe, in_background
from .recorder import Recorder
from .redis_clients import TARGET, Cache, Counters, Histories, Jobs

SAMPLE_S, CALM_S = 5, 20
PASSED = "OK: nothing found"
PROMETHEUS = Prometheus()


def set_up(programs: list[Program]) -> None:
    print("founding a cluster of the last release")
    found()
    for program in programs:
        program.user.create()
    for program in programs:
        print(f"starting {program.user.name}")
        program.start()


def conduct(recorder: Recorder, options: Options) -> None:
    events = Events(recorder.programs, options.seed)
    for step in events.schedule(lambda: recorder.now() > options.minutes * 60):
        time.sleep(CALM_S)
        names, began = [it.__name__.replace("_", " ") for it in step], recorder.now()
        print(recorder.line(" + ".join(names)))
        for thread in [in_background(it) for it in step]:
            thread.join()
        if FAILURES:
            return
        CLUSTER.wait_until_healthy()
        CLUSTER.make_master(USUAL_MASTER)
        wait_until_off(OF_ONE_EVENT)
        recorder.events += [(began, recorder.now(), it) for it in names]
    print(recorder.line("last checks"))
    # While the programs still work, because their load could be the cause of an alert.
    wait_until_off()
    finish(recorder)
    recorder.check_growth()
    print(recorder.line("restore"))
    resume_after_restore(recorder)
    finish(recorder)


def finish(recorder: Recorder) -> None:
    programs, recorder.working = recorder.working, []
    for program in programs:
        program.finish()
    CLUSTER.wait_until_healthy()


def resume_after_restore(recorder: Recorder) -> None:
    """Each program compares what it finds with what was acknowledged to it before."""
    PROMETHEUS.expected.add(NO_ARCHIVER)
    with PROMETHEUS.without_majority():
        archive.restore()
    programs = [it for it in recorder.programs if it.can_resume]
    for program in programs:
        program.start()
    time.sleep(CALM_S)
    for program in programs:
        recorder.wait_for_progress(program)
    recorder.working = programs


def watch(recorder: Recorder, options: Options) -> str:
    """Samples until the events are over or something is found, and returns the verdict."""
    try:
        recorder.sample()
        conductor = in_background(lambda: conduct(recorder, options))
        while conductor.is_alive() and not FAILURES:
            conductor.join(SAMPLE_S)
            recorder.sample()
        recorder.sample()
    except KeyboardInterrupt:
        return "interrupted"
    except Exception as error:  # noqa: BLE001 The plots are needed most after a failure.
        FAILURES.append(describe(error))
    return f"FOUND: {FAILURES[0]}" if FAILURES else PASSED


def reap_orphans() -> None:
    """Returns in a child. Patroni would wait for ever for a stopped server that nobody reaps."""
    if child := os.fork():
        # The first process of a namespace ignores signals without a handler.
        signal.signal(signal.SIGTERM, lambda *_: os.kill(child, signal.SIGTERM))
        while (ended := os.wait())[0] != child:
            pass
        sys.exit(os.waitstatus_to_exitcode(ended[1]))


def main() -> int:
    options = parse()
    reap_orphans()
    folder = (options.folder or TARGET / "soak" / time.strftime("%Y%m%d-%H%M%S")).resolve()
    folder.mkdir(parents=True)
    os.chdir(folder)
    print(f"logs and data are in {folder}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    programs = [Cache(), Counters("python"), Counters("node"), Jobs(), Histories()]
    programs += [Patroni(), Kubernetes(), PROMETHEUS]
    try:
        set_up(programs)
    except (Exception, KeyboardInterrupt) as error:  # noqa: BLE001 Nothing was tried yet.
        print(f"could not run: {describe(error)}")
        return 3
    recorder = Recorder(programs)
    verdict = watch(recorder, options)
    old, new = (run(it, "--version").strip() for it in (OLD, WARLOCKD))
    setup = f"From {old} to {new}, seed {options.seed}, {len(recorder.events)} events."
    Path("index.html").write_text(page.render(recorder, PROMETHEUS.fired, verdict, setup))
    print(f"{recorder.line('end')}\n\n{verdict}\n\nthe plots are in {folder}/index.html")
    return {PASSED: 0, "interrupted": 3}.get(verdict, 1)


sys.exit(main())
