"""The clients for Go and Java, beyond the files `test_contract_*.py`."""

import json
import os
import re
import signal
import subprocess
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from actors import GO_PROGRAMS, JAVA, LIBRARIES, TARGET, Actor, port_of
from harness import ADMIN, ROOT
from harness.child import Child
from harness.cluster import Cluster, frozen
from harness.waiting import LONG_PATIENCE, PATIENCE, eventually

# A compiler or a whole suite on a machine that is busy.
SLOW = 2 * LONG_PATIENCE


def run(*command: object, folder: Path, **variables: str) -> str:
    environment = os.environ | variables
    result = subprocess.run(
        [*map(str, command)],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        timeout=SLOW,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def start(client: str, address: str, credentials: Path, stack: ExitStack) -> Actor:
    settings = {"name": "app:count", "addresses": address, "credentials": str(credentials)}
    actor = Actor(client, settings | {"discover": True}, [])
    stack.callback(actor.stop)
    return actor


@pytest.mark.parametrize("client", ["go", "java"])
def test_their_own_tests(cluster: Cluster, tmp_path: Path, client: str) -> None:
    command = [GO_PROGRAMS / "tests", "-test.v"] if client == "go" else [*JAVA, "warlock.Tests"]
    output = run(*command, folder=tmp_path, WARLOCK_ADDRESS=cluster.address)
    assert output.endswith("PASS\n") and "SKIP" not in output


def go_program(main: str, fragments: list[str]) -> str:
    """The first example, which goes on with the others. A stall may outlast a single try."""
    calls = "".join(
        f"for err = warlock.ErrUnavailable; errors.Is(err, warlock.ErrUnavailable); {{\n"
        f"err = func() error {{\n{it}}}()\n}}\nif err != nil {{ log.Fatal(err) }}\n"
        for it in fragments
    )
    imports = '"errors"\n"expvar"\n"fmt"'
    return main.replace('"fmt"', imports).removesuffix("}\n") + calls + "}\n"


def java_program(main: str, fragments: list[str]) -> str:
    [connect] = re.findall(r"Warlock client = [^;]*", main)
    blocks = "".join(f"{{\n{it}}}\n" for it in fragments)
    return main.removesuffix("    }\n}\n") + f"try ({connect}) {{\n{blocks}}}\n}}\n}}\n"


@pytest.mark.parametrize("client", ["go", "java"])
def test_the_guide_works_in_an_empty_folder(cluster: Cluster, tmp_path: Path, client: str) -> None:
    page = (ROOT / f"docs/using/{client}.md").read_text()
    main, *fragments = re.findall(rf"```{client}\n(.*?)```", page, re.DOTALL)
    # The times are raised so that they outlast a stall.
    if client == "go":
        file, program, old = "main.go", go_program(main, fragments), '"127.0.0.1:7001"}'
        new = f'"{cluster.address}"}}, warlock.WithTTL(time.Hour), warlock.WithTimeout(time.Minute)'
    else:
        file, program, old = "Report.java", java_program(main, fragments), '"127.0.0.1:7001")'
        new = f'"{cluster.address}").ttl(Duration.ofHours(1)).timeout(Duration.ofMinutes(1))'
    (tmp_path / file).write_text(program.replace(old, new))
    cluster.call("DEL", "report:state", "report:runs", "report:queue")
    cluster.call("LOCK.FORCE", "nightly", "the other guide has run it", "MARK")
    output = run(
        *("sh", "-ec", "".join(re.findall(r"```sh\n(.*?)```", page, re.DOTALL))),
        folder=tmp_path,
        WARLOCK=str(ROOT),
        GOCACHE=str(TARGET / "go/cache"),
        GOPATH=str(TARGET / "go"),
        GOPROXY="off",
        JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1",
    )
    assert re.search(r"(?s)^working with \d+\n.*checking page 2\n10.0.0.7:8080 leads\n$", output)
    assert "has run: true\nnext task: nightly\n" in output
    assert cluster.call("MGET", "report:state", "report:runs") == ["done", "1"]
    eventually(lambda: cluster.call("GET", "workers:web3") is None)


def test_the_manifest_has_the_version_of_the_workspace() -> None:
    version = re.findall(r'(?m)^version = "(.*)"', (ROOT / "Cargo.toml").read_text())[0]
    for file in ["crates/warlock-java/pom.xml", "docs/using/java.md"]:
        assert f"<version>{version}</version>" in (ROOT / file).read_text()


def test_a_secured_cluster_takes_certificates_and_tells_mistakes(
    stack: ExitStack, tmp_path: Path
) -> None:
    cluster = stack.enter_context(Cluster(1))
    root, file = tmp_path / "root", tmp_path / "app"
    admin = partial(cluster.admin, "--timeout", PATIENCE, "--credentials", root)
    cluster.admin("--timeout", PATIENCE, "secure", "init", "--out", root)
    admin("exec", "ACL", "SETUSER", "app", "on", ">secret", "~app:*", "+@all")
    admin("exec", "CONFIG", "SET", "tls-auth-clients-user", "CN")
    admin("cert", "issue", "app", "--out", file)
    ca = admin("cert", "ca")
    admin("secure", "enforce", "--force")

    go, java = (start(it, cluster.address, file, stack) for it in ["go", "java"])
    go.do("request")
    for holder, waiter in [(go, java), (java, go)]:
        token = holder.token()
        waiter.do("request")
        eventually(lambda: admin("exec", "LOCK.INFO", "app:count").count("owner") == 2)
        holder.do("release")
    assert go.token() > token

    for content, advice in {
        f"user = app\npassword = wrong\n[ca]\n{ca}": "WRONGPASS",
        "user = app\npassword = secret\n": "TLS",
        re.sub(r"(?s)\[ca\].*?(?=\[|$)", "", file.read_text()): "check that the cluster has TLS",
    }.items():
        file.write_text(content)
        for client in ["go", "java"]:
            assert advice in start(client, cluster.address, file, stack).child.hear()


def test_java_checks_a_name_with_an_underscore_and_names_the_module_for_tls(
    stack: ExitStack, tmp_path: Path
) -> None:
    cluster = stack.enter_context(Cluster(1, {"tls.names": "my_locks.test"}))
    root, hosts = tmp_path / "root", tmp_path / "hosts"
    cluster.admin("--timeout", PATIENCE, "secure", "init", "--out", root)
    hosts.write_text("127.0.0.1 my_locks.test other_locks.test\n")

    def connect(host: str, modules: str) -> Child:
        settings = {"name": "a", "addresses": f"{host}:{cluster.nodes[0]}", "discover": False}
        settings |= {"credentials": str(root), "ttl": 3 * PATIENCE, "timeout": PATIENCE}
        options = [f"-Djdk.net.hosts.file={hosts}", "--limit-modules", modules]
        return stack.enter_context(Child(*JAVA, *options, "warlock.Actor", json.dumps(settings)))

    # The value takes many records of TLS, in both directions.
    actor, value = connect("my_locks.test", "jdk.crypto.ec"), "0123456789" * 300_000
    lines = [f"section write SET a {value}", "request", "token", "read"]
    assert [*map(actor.ask, lines)][-1] == value
    assert "is not for the name" in connect("other_locks.test", "jdk.crypto.ec").hear()

    # From version 22 on, java.base has the elliptic curves.
    version = int(re.findall(r"\d+", run("java", "--version", folder=tmp_path))[0])
    actor = connect("my_locks.test", "java.base")
    assert actor.ask("idle") == "ok" if version >= 22 else "jdk.crypto.ec" in actor.hear()


def test_five_languages_count_under_one_lock(stack: ExitStack, tmp_path: Path) -> None:
    cluster = stack.enter_context(Cluster())
    root, file = tmp_path / "root", tmp_path / "app"
    login = ("--timeout", PATIENCE, "--credentials", root)
    nodes = dict.fromkeys(LIBRARIES, cluster.master())
    cluster.admin("--timeout", PATIENCE, "secure", "init", "--out", root)
    cluster.admin(*login, "user", "add", "app", "--prefix", "app:", "--out", file)
    cluster.admin(*login, "secure", "enforce", "--force")

    def master() -> int:
        """Its process, once all nodes serve."""
        reports = []
        for address in cluster.addresses:
            command = [*map(str, [ADMIN, "--addr", address, *login, "exec"])]
            if subprocess.run([*command, "GET", "a"], capture_output=True, check=False).returncode:
                return 0
            reports += [run(*command, "INFO", folder=tmp_path)]
        masters = [it for it in reports if "role:master" in it]
        return int(re.findall(r"process_id:(\d+)", masters[0])[0]) if len(masters) == 1 else 0

    def count(client: str) -> None:
        actor = actors[client]
        while not is_over.is_set():
            answer = actor.ask("add")
            assert answer.isdigit(), (client, answer)
            counts[client].append(int(answer))

    def all_count() -> None:
        before = {client: len(it) for client, it in counts.items()}

        def have_counted() -> bool:
            for job in filter(Future.done, jobs):
                job.result()
            return all(len(counts[client]) >= it + 10 for client, it in before.items())

        eventually(have_counted)

    counts: dict[str, list[int]] = {it: [] for it in nodes}
    actors = {it: start(it, f"127.0.0.1:{port_of(it, nodes[it])}", file, stack) for it in counts}
    is_over = threading.Event()
    with ThreadPoolExecutor(len(counts)) as pool:
        jobs = [pool.submit(count, it) for it in counts]
        try:
            all_count()
            with frozen(eventually(master)):
                all_count()
            for _ in range(2):
                os.kill(eventually(master), signal.SIGKILL)
                all_count()
        finally:
            is_over.set()
    for job in jobs:
        job.result()
    seen = sorted(it for each in counts.values() for it in each)
    assert seen == [*range(1, len(seen) + 1)]
    assert int(actors["go"].ask("add")) == len(seen) + 1
