"""N8: a credentials file means the same to every client."""

import json
import re
import subprocess
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path

from actors import Actor
from harness.cluster import STEADY, Cluster
from harness.names import NameServer
from harness.waiting import PATIENCE, eventually
from stage import Stage, acquire, at_once, needs_root

PASSWORD = "hidden = #[1]"
LOGIN = f"user = app\npassword = {PASSWORD}\n"
READ_ONLY = """set -e
findmnt --list --noheadings --output TARGET | grep -Ev '^/(proc|sys|dev/pts)|^/dev$' |
    while read -r folder; do mount --options remount,bind,ro "$folder"; done
exec "$@"
"""


def openssl(*arguments: object, text: str = "") -> str:
    command = ["openssl", *map(str, arguments)]
    return subprocess.run(command, input=text, text=True, capture_output=True, check=True).stdout


def secure(cluster: Cluster, folder: Path) -> Callable[..., str]:
    """Creates the CA, and returns `warlock-admin` with the login of the administrator."""
    cluster.admin("--timeout", PATIENCE, "secure", "init", "--out", folder / "root")
    return partial(cluster.admin, "--timeout", PATIENCE, "--credentials", folder / "root")


def encoded(text: str, encoding: str) -> str:
    """The text that becomes these bytes when it is written."""
    return text.encode(encoding).decode(errors="surrogateescape")


def valid_files(ca: str, other: str, issued: str) -> dict[str, str]:
    """Builds valid files. Only `ca` has signed the node's certificate.

    `issued` is the output of `cert issue`.
    """
    certificate, key = split_key(issued)
    forms = {
        "plain": ca,
        "old label": ca.replace(" CERTIFICATE", " X509 CERTIFICATE"),
        "trusted": openssl("x509", "-trustout", "-addtrust", "serverAuth", text=ca),
        "with text": "Bag Attributes\n" + openssl("x509", "-subject", "-issuer", "-text", text=ca),
        "indented": re.sub("(?m)^", "  ", ca),
        "byte order mark": f"\ufeff{ca}",
    }
    usual = f"{LOGIN}[ca]\n{ca}"
    return {
        "usual": usual,
        "from Windows": f"\ufeff# A comment\n\n{usual}".replace("\n", " \r\n"),
        "bare CR": usual.replace("\n", "\r"),
        "UTF-16 LE": encoded(f"\ufeff{usual}".replace("\n", "\r\n"), "utf-16-le"),
        "UTF-16 BE": encoded(f"\ufeff{usual}", "utf-16-be"),
        "login last": f"[ca]\n{ca}  user=app\npassword={PASSWORD}",
        "no user": f"password = {PASSWORD}, by default\n[ca]\n{ca}",
        **{f"first CA {name}": f"{LOGIN}[ca]\n{it}\n{other}" for name, it in forms.items()},
        **{f"second CA {name}": f"{LOGIN}[ca]\n{other}{it}" for name, it in forms.items()},
        "CAs share a line": f"{LOGIN}[ca]\n{other.strip()}{ca}",
        "certificate": f"[certificate]\n{certificate}[key]\n{key}[ca]\n{ca}",
        "cert issue": f"[certificate]\n{issued}[ca]\n{ca}",
        "cert issue twice": f"[certificate]\n{issued}[key]\n{issued}[ca]\n{ca}",
    }


def invalid_files(ca: str, other: str, issued: str) -> dict[str, str]:
    certificate, key = split_key(issued)
    usual = f"{LOGIN}[ca]\n{ca}"
    return {
        "empty": "",
        "only a comment": "\n# hidden\n",
        "too long": usual + "#" * 2**20,
        "no value": f"user = app\npassword =\n[ca]\n{ca}",
        "no setting": f"hidden\n{usual}",
        "unknown setting": f"pasword = hidden\n{usual}",
        "unknown setting in a section": f"{usual}pasword = hidden\n",
        "repeated setting": LOGIN + usual,
        "unknown section": f"{usual}[hidden]\n",
        "repeated section": f"{LOGIN}[ca]\n{other}[ca]\n{ca}",
        "empty section": f"{LOGIN}[ca]\n",
        "no key": f"{usual}[certificate]\n{certificate}",
        "no certificate": f"{usual}[key]\n{key}",
    }


def unusable_cas(other: str, issued: str) -> dict[str, str]:
    """An error must name each of these, although the CA before it would do."""
    lines = other.splitlines(keepends=True)
    return {
        "CA with a line missing": "".join(lines[:2] + lines[3:]),
        "CA that is not base64": "".join([*lines[:2], "!?", lines[2][2:], *lines[3:]]),
        "CA without an end": "".join(lines[:-1]),
        "key as a CA": split_key(issued)[1],
    }


def split_key(issued: str) -> tuple[str, str]:
    [key] = re.findall(r"(?s)-----BEGIN [A-Z ]*KEY-----.*KEY-----\n", issued)
    return issued.replace(key, ""), key


@needs_root
def test_files_mean_the_same_everywhere(solo: Stage) -> None:
    """No folder is writable. The host name has an underscore and a final dot."""
    settings = {"tls.names": "my_locks.test", "gateway.hosts": "my_locks.test"}
    solo.cluster = solo.stack.enter_context(Cluster(1, settings))
    admin = secure(solo.cluster, solo.folder)
    admin("exec", "ACL", "SETUSER", "app", "on", f">{PASSWORD}", "~*", "+@all")
    admin("exec", "CONFIG", "SET", "tls-auth-clients-user", "CN")
    ca, issued = admin("cert", "ca"), admin("cert", "issue", "app")
    admin("secure", "enforce", "--force")
    rules = ["reset", "on", f">{PASSWORD}, by default", "~*", "+@all"]
    admin("exec", "ACL", "SETUSER", "default", *rules)
    new_key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    other = openssl("req", "-x509", *new_key, "-keyout", solo.folder / "key", "-subj", "/CN=other")

    def create(name: str, text: str) -> str:
        (file := solo.folder / name.replace(" ", "-")).write_text(text, errors="surrogateescape")
        return str(file)

    # The pattern of the answer for each path.
    expected = {create(*it): "ok" for it in valid_files(ca, other, issued).items()}
    expected |= {create(*it): "invalid .*" for it in invalid_files(ca, other, issued).items()}
    expected |= dict.fromkeys(["", str(solo.folder), str(solo.folder / "missing")], "invalid .*")
    misencoded = {"Latin-1": f"# \udce9\n{LOGIN}", "unmarked": encoded(LOGIN, "utf-16-le")}
    for name, text in misencoded.items():
        expected[create(name, text)] = "invalid .*UTF-8.*"
    for name, block in unusable_cas(other, issued).items():
        expected[create(name, f"{LOGIN}[ca]\n{ca}{block}")] = r"invalid .*certificate 2\b.*"
    secrets = ["hidden", split_key(issued)[1].splitlines()[1]]

    def one(actor: Actor) -> None:
        wrong = {}
        for path, pattern in expected.items():
            answer = actor.ask(f"login {path}".strip())
            if not re.fullmatch(pattern, answer, re.DOTALL) or any(it in answer for it in secrets):
                wrong[Path(path).name] = answer
        assert not wrong, json.dumps(wrong, indent=1)

    names = solo.stack.enter_context(closing(NameServer(solo.folder)))
    solo.wrapper = [*names.wrapper, "sh", "-c", READ_ONLY, "sh"]
    at_once(one, solo.relayed(host="my_locks.test.", credentials=solo.folder / "usual", **STEADY))

    # The files above prove that a CA is used only if no client does without it.
    def distrusts(actor: Actor) -> None:
        assert not actor.first_outcome("request 1").isdigit()
        assert relays[actor].traffic, "it has tried the node"

    file = Path(create("other CA", f"{LOGIN}[ca]\n{other}"))
    at_once(distrusts, relays := solo.relayed(host="my_locks.test.", credentials=file, timeout=6))


def test_ca_and_password_replaced(solo: Stage) -> None:
    def issue(password: str) -> None:
        admin("exec", "ACL", "SETUSER", "app", "on", f">{password}", "~*", "+@all")
        file.write_text(f"user = app\npassword = {password}\n[ca]\n{admin('cert', 'ca')}")

    def one(actor: Actor) -> None:
        relays[actor].cut()
        assert actor.counts("1")
        actor.do("release")
        assert b"LOCK" not in relays[actor].traffic

    solo.cluster = solo.stack.enter_context(Cluster(1))
    admin, file = secure(solo.cluster, solo.folder), solo.folder / "app"
    issue("old")
    acquire(relays := solo.relayed(credentials=file, **STEADY))
    admin("cert", "rotate-ca")
    issue("new")
    admin("cert", "rotate-ca", "--finish")
    admin("exec", "ACL", "SETUSER", "app", "<old")
    at_once(one, relays)
    eventually(lambda: not json.loads(admin("--json", "locks"))["locks"])
