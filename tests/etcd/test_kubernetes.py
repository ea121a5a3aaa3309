"""Follows docs/operating/etcd.md with a kube-apiserver."""

import json
import os
import shutil
import ssl
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any

from .servers import (
    NEW,
    NODES,
    OLD,
    PATIENCE_S,
    WARLOCKD,
    Warlock,
    kill,
    run,
    start,
    start_etcd,
    wait_for,
)

MAPS = "/api/v1/namespaces/default/configmaps"


def make_certificates() -> None:
    """A CA of the operator's own, and certificates that it has signed."""
    new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    run("openssl", f"{new} -subj /CN=own -out own.crt -keyout own.key")
    new += " -CA own.crt -CAkey own.key -addext basicConstraints=CA:FALSE"
    new += " -addext subjectAltName=IP:127.0.0.1"
    for name in ("server", "kubernetes"):
        run("openssl", f"{new} -subj /CN={name} -out {name}.crt -keyout {name}.key")


def start_apiserver(hosts: list[str], ca: str, certificate: str, key: str) -> None:
    servers = ",".join(f"https://{host}" for host in hosts)
    flags = f"""--etcd-servers={servers} --etcd-cafile={ca} --etcd-certfile={certificate}
        --etcd-keyfile={key} --secure-port=31800 --bind-address=127.0.0.1
        --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --client-ca-file=own.crt
        --tls-cert-file=server.crt --tls-private-key-file=server.key --token-auth-file=tokens
        --service-account-key-file=server.crt --service-account-signing-key-file=server.key
        --service-account-issuer=https://kubernetes.invalid --authorization-mode=RBAC
        --service-cluster-ip-range=10.0.0.0/24"""
    Path("tokens").write_text("secret,admin,admin,system:masters\n")
    start("apiserver", Path(os.environ["KUBERNETES_BIN"], "kube-apiserver"), flags)
    wait_for(lambda: request("GET", "/readyz").read() == b"ok")


def request(method: str, path: str, body: object = None) -> HTTPResponse:
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.load_verify_locations("own.crt")
    connection = HTTPSConnection("127.0.0.1", 31800, context=trust, timeout=PATIENCE_S)
    headers = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
    connection.request(method, path, json.dumps(body) if body else None, headers)
    return connection.getresponse()


def get(path: str) -> Any:
    response = request("GET", path)
    assert response.status == 200, response.read()
    return json.load(response)


def create(name: str, length: int = 1) -> None:
    body = {"metadata": {"name": name}, "data": {"text": "x" * length}}
    # An attempt that has timed out may have created it.
    wait_for(lambda: request("POST", MAPS, body).status in (201, 409))


def objects() -> dict[str, Any]:
    """Everything that is stored, except for the leases that kube-apiserver keeps renewing."""
    groups = [f"/apis/{it['preferredVersion']['groupVersion']}" for it in get("/apis")["groups"]]
    return {
        item["metadata"]["uid"]: item
        for group in ["/api/v1", *groups]
        for kind in get(group)["resources"]
        if "watch" in kind["verbs"] and kind["name"] != "leases"
        for item in get(f"{group}/{kind['name']}")["items"]
    }


def test_a_control_plane_moves_and_survives_a_failover(warlock: Warlock) -> None:
    make_certificates()
    tls = "--cert-file=server.crt --key-file=server.key --trusted-ca-file=own.crt"
    start_etcd("https", f"{tls} --client-cert-auth --enable-grpc-gateway=false")
    start_apiserver([OLD], "own.crt", "kubernetes.crt", "kubernetes.key")
    create("long", 1_000_000)
    event = {"metadata": {"name": "leased"}, "involvedObject": {"namespace": "default"}}
    assert request("POST", "/api/v1/namespaces/default/events", event).status == 201
    warlock.secure()
    warlock.admin("user add kubernetes --all-keys --etcd --out kubernetes.credentials")
    warlock.admin("exec CONFIG SET tls-auth-clients-user CN")
    Path("kubernetes.pem").write_text(warlock.admin("cert issue kubernetes"))
    before = wait_for(lambda: it if (it := objects()) == objects() else {})
    assert len(before) > 150

    kill("apiserver")
    tls = "--source-ca own.crt --source-cert kubernetes.crt --source-key kubernetes.key"
    print(warlock.admin(f"import etcds://{OLD} {tls}"))
    kill("etcd")
    start_apiserver(NEW, "ca.pem", "kubernetes.pem", "kubernetes.pem")
    after = wait_for(objects)
    assert {uid: after.get(uid) for uid in before} == before

    version = get(MAPS)["metadata"]["resourceVersion"]
    warlock.kill_master()
    create("later")
    change = json.loads(request("GET", f"{MAPS}?watch=1&resourceVersion={version}").readline())
    # A long election ends the watches of kube-apiserver, which then lists again.
    assert change["object"].get("code") == 410 or change["object"]["metadata"]["name"] == "later"
    wait_for(lambda: cached_names() == ["later", "long"])


def cached_names() -> list[str]:
    return sorted(it["metadata"]["name"] for it in get(f"{MAPS}?resourceVersion=0")["items"])


def test_a_running_apiserver_shows_the_restored_state(warlock: Warlock) -> None:
    # A restore replaces the built-in CA, and kube-apiserver reads its CA only once.
    make_certificates()
    warlock.flags = "--tls.cert_file=server.crt --tls.key_file=server.key --tls.ca_file=own.crt"
    for node in NODES:
        kill(f"n{node}")
        warlock.start(node)
    warlock.wait_until_healthy()
    warlock.admin("exec ACL SETUSER kubernetes on ~* +@etcd")
    warlock.admin("exec CONFIG SET tls-auth-clients-user CN")
    warlock.admin("exec ACL SETUSER default -@etcd")
    start_apiserver(NEW, "own.crt", "kubernetes.crt", "kubernetes.key")
    create("saved")
    saved = get(MAPS)["items"]
    warlock.admin("backup all.backup")
    create("lost")
    wait_for(lambda: request("DELETE", f"{MAPS}/saved").status in (200, 404))
    wait_for(lambda: cached_names() == ["lost"])

    for node in NODES:
        kill(f"n{node}")
        shutil.rmtree(f"n{node}")
    run(WARLOCKD, f"restore all.backup {warlock.settings(1)}")
    warlock.start(1)
    wait_for(lambda: cached_names() == ["saved"])
    assert wait_for(lambda: get(MAPS))["items"] == saved
    create("new")
    wait_for(lambda: cached_names() == ["new", "saved"])
