"""Runs the tests of libraries and prints the table. scripts/libraries.sh installs and calls it."""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections import namedtuple
from contextlib import ExitStack
from importlib import metadata
from pathlib import Path

HERE = Path(__file__).resolve().parent
TEST_SECONDS_MAX = 240

# A driver is called with the name of the test and the addresses of the three nodes of a cluster
# that is empty, a follower first. One that makes faults gets no addresses, and starts its own.
# It passes if it ends with 0. What it prints after `result: ` goes into the table.
Test = namedtuple("Test", "name driver package half")
TESTS = [
    Test("redis-py", "locks.py", "pypi redis", True),
    Test("redlock-py", "locks.py", "pypi redlock-py", False),
    Test("pottery", "locks.py", "pypi pottery", True),
    Test("python-redis-lock", "locks.py", "pypi python-redis-lock", True),
    Test("aioredlock", "locks.py", "pypi aioredlock", False),
    Test("node-redlock", "libraries.js", "npm redlock", True),
    Test("rslock", "rslock", "crate rslock", False),
    Test("laravel-predis", "laravel.php", "debian php-predis", False),
    Test("laravel-phpredis", "laravel.php", "debian php-redis", False),
    Test("redisson", "replayed.py", "replayed", True),
    Test("shedlock", "replayed.py", "replayed", False),
    Test("spring", "replayed.py", "replayed", True),
    Test("redsync", "replayed.py", "replayed", True),
    Test("redlock-rb", "replayed.py", "replayed", False),
    Test("sidekiq", "sidekiq.rb", "debian ruby-sidekiq", False),
    Test("celery", "frameworks.py", "pypi celery", True),
    Test("rq", "frameworks.py", "pypi rq", False),
    Test("bullmq", "libraries.js", "npm bullmq", True),
    Test("django-redis", "frameworks.py", "pypi django-redis", True),
    Test("django-eviction", "caches.py", "pypi django-redis", True),
    Test("connect-redis", "libraries.js", "npm connect-redis", False),
    Test("limits", "frameworks.py", "pypi limits", True),
    Test("rate-limiter-flexible", "libraries.js", "npm rate-limiter-flexible", True),
    Test("recipe-node-redis", "recipes.py", "npm redis", True),
    Test("redis-rs", "rust-clients", "crate redis", False),
    Test("fred", "rust-clients", "crate fred", False),
    Test("follow-redis-py", "follow.py", "pypi redis", True),
    Test("follow-ioredis", "follow.py", "npm ioredis", False),
    Test("follow-node-redis", "follow.py", "npm redis", False),
    Test("faults-celery", "workers.py", "pypi celery", True),
    Test("faults-arq", "workers.py", "pypi arq", True),
    Test("lock-test", "contest.py", "pypi redis", True),
    Test("lock-test-redlock-py", "contest.py", "pypi redlock-py", False),
    Test("lock-test-pottery", "contest.py", "pypi pottery", False),
    Test("lock-test-python-redis-lock", "contest.py", "pypi python-redis-lock", False),
    Test("lock-test-on-redis", "contest.py", "debian redis-server", False),
]
MAKE_FAULTS = ("follow.py", "workers.py", "contest.py")


def needs(test):
    """What has to be installed for a test, in the words of scripts/libraries.sh."""
    of_driver = {"laravel.php": "php", "sidekiq.rb": "ruby"}
    of_driver["contest.py"] = "namespaces"
    if test.driver in of_driver:
        yield of_driver[test.driver]
    if test.package.startswith("crate"):
        yield test.driver
    if test.package.startswith("npm"):
        yield "node"
    if test.package == "debian redis-server":
        yield "redis"


def version(test, installed):
    """The version that is there, which for Debian's packages nobody has pinned."""
    source, _, name = test.package.partition(" ")
    if source == "pypi":
        return metadata.version(name)
    if source == "npm":
        manifest = installed / "node_modules" / name / "package.json"
        return json.loads(manifest.read_text())["version"]
    if source == "debian":
        query = ["dpkg-query", "--show", "--showformat=${source:Upstream-Version}", name]
        return subprocess.run(query, capture_output=True, text=True).stdout.split("+")[0]
    if source == "crate":
        locked = (HERE / test.driver / "Cargo.lock").read_text()
        return locked.split(f'name = "{name}"\nversion = "')[1].split('"')[0]
    return source


def command(test, installed):
    if test.package.startswith("crate"):
        return [installed / f"rust/debug/warlock-{test.driver}-driver", test.name]
    interpreters = {".py": sys.executable, ".js": "node", ".rb": "ruby", ".php": "php"}
    driver = HERE / test.driver
    private = ["unshare", "--net", "--mount"] if test.driver == "contest.py" else []
    return [*private, interpreters[driver.suffix], driver, test.name]


def drive(words, place):
    """Whether a driver passed, and what it said. Nothing that it has started outlives it."""
    with tempfile.TemporaryFile("w+", errors="replace") as said:
        driver = subprocess.Popen(
            words, cwd=place, stdin=subprocess.DEVNULL, stdout=said, stderr=said,
            start_new_session=True,
        )
        try:
            passed, remark = driver.wait(TEST_SECONDS_MAX) == 0, ""
        except subprocess.TimeoutExpired:
            passed, remark = False, f"no end within {TEST_SECONDS_MAX} s\n"
        finally:
            try:
                driver.terminate()
                driver.wait(10)
            except subprocess.TimeoutExpired:
                pass
            try:
                os.killpg(driver.pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        said.seek(0)
        return passed, said.read() + remark


def emptied(cluster):
    """The addresses, the master's in the middle, of a cluster without keys and scripts."""
    master = cluster.nodes.index(cluster.master())
    assert cluster.call("FLUSHALL") and cluster.call("SCRIPT", "FLUSH")
    return [cluster.addresses[(master + step) % 3] for step in (-1, 0, 1)]


def run(tests, installed, stack):
    """Yields a row of the table for each test."""
    from harness.cluster import Cluster  # Not at the top: --needs runs before any installation.

    cluster = None
    for number, test in enumerate(tests, 1):
        print(f"[{number:2}/{len(tests)}] {test.name} ... ", end="", flush=True)
        began = time.monotonic()
        words = command(test, installed)
        if test.driver not in MAKE_FAULTS:
            cluster = cluster or stack.enter_context(Cluster())
            words += emptied(cluster)
        with tempfile.TemporaryDirectory() as own:
            passed, said = drive(words, own)
        verdict = "ok" if passed else "FAILED"
        print(verdict if passed else f"{verdict}\n{said[-6000:]}", flush=True)
        results = [line[8:] for line in said.splitlines() if line.startswith("result: ")]
        seconds = time.monotonic() - began
        yield test.name, version(test, installed), verdict, seconds, "; ".join(results)


def main():
    parser = argparse.ArgumentParser(prog="scripts/libraries.sh")
    parser.add_argument("names", nargs="*", metavar="NAME", help="these tests instead of all")
    parser.add_argument("--half", action="store_true", help="a representative half")
    parser.add_argument("--list", action="store_true", help="show the names")
    parser.add_argument("--programs", type=Path, metavar="DIR", help="where warlockd is")
    parser.add_argument("--installed", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--needs", action="store_true", help=argparse.SUPPRESS)
    asked = parser.parse_intermixed_args()
    if unknown := set(asked.names) - {test.name for test in TESTS}:
        parser.error(f"no such test: {', '.join(sorted(unknown))}; --list shows the names")
    everything = not asked.half and not asked.names
    tests = [it for it in TESTS if everything or it.name in asked.names or asked.half and it.half]
    if asked.list:
        return print("\n".join(test.name for test in tests))
    for program in ("warlockd", "warlock-admin"):
        if not (asked.programs / program).is_file():
            parser.error(f"no {program} in {asked.programs}: cargo build, or give --programs")
    if asked.needs:
        return print(*sorted({need for test in tests for need in needs(test)}))

    os.environ["PATH"] = f"{asked.programs.resolve()}:{os.environ['PATH']}"
    os.environ["WARLOCKD"] = str(asked.programs.resolve() / "warlockd")
    os.environ["NODE_PATH"] = str(asked.installed / "node_modules")
    # What Python compiles is kept, but not among the sources.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ["PYTHONPYCACHEPREFIX"] = str(asked.installed / "compiled")
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    with ExitStack() as stack:
        rows = list(run(tests, asked.installed, stack))
    print()
    for name, its_version, verdict, seconds, result in rows:
        print(f"{name:28} {its_version:9} {verdict:6} {seconds:4.0f} s  {result}".rstrip())
    failures = sum(row[2] != "ok" for row in rows)
    print(f"{failures} of {len(rows)} failed" if failures else f"all {len(rows)} passed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
