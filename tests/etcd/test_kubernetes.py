"""Follows docs/operating/etcd.md with a kube-apiserver."""

import json
import shutil
from pathlib import Path
from typing import Any

from harness import WARLOCKD
from harness.network import MACHINES
from harness.processes import kill, run
from harness.waiting import wait_for

from .kubernetes import MAPS, create, get, make_certificates, request, start_apiserver
from .servers import NEW, OLD, Warlock, start_etcd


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
    tls = {"tls.cert_file": "server.crt", "tls.key_file": "server.key", "tls.ca_file": "own.crt"}
    for node in MACHINES:
        kill(f"m{node}")
        warlock.settings[node] |= tls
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

    for node in MACHINES:
        kill(f"m{node}")
        shutil.rmtree(f"m{node}")
    run(WARLOCKD, f"restore all.backup {warlock.write_settings(1)}")
    warlock.start(1)
    wait_for(lambda: cached_names() == ["saved"])
    assert wait_for(lambda: get(MAPS))["items"] == saved
    create("new")
    wait_for(lambda: cached_names() == ["new", "saved"])
