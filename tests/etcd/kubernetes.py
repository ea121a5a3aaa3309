"""Runs a kube-apiserver, and calls it."""

import json
import os
import ssl
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any

from harness.processes import run, start
from harness.waiting import LONG_PATIENCE, wait_for

MAPS = "/api/v1/namespaces/default/configmaps"


def make_certificates() -> None:
    """A CA of the operator's own, and certificates that it has signed."""
    new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    run("openssl", f"{new} -subj /CN=own -out own.crt -keyout own.key")
    new += " -CA own.crt -CAkey own.key -addext basicConstraints=CA:FALSE"
    new += " -addext subjectAltName=IP:127.0.0.1,IP:127.0.0.2,IP:127.0.0.3"
    for name in ("server", "kubernetes"):
        run("openssl", f"{new} -subj /CN={name} -out {name}.crt -keyout {name}.key")


def start_apiserver(hosts: list[str], ca: str, certificate: str, key: str, more: str = "") -> None:
    servers = ",".join(f"https://{host}" for host in hosts)
    flags = f"""--etcd-servers={servers} --etcd-cafile={ca} --etcd-certfile={certificate}
        --etcd-keyfile={key} --secure-port=31800 --bind-address=127.0.0.1
        --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --client-ca-file=own.crt
        --tls-cert-file=server.crt --tls-private-key-file=server.key --token-auth-file=tokens
        --service-account-key-file=server.crt --service-account-signing-key-file=server.key
        --service-account-issuer=https://kubernetes.invalid --authorization-mode=RBAC
        --service-cluster-ip-range=10.0.0.0/24 {more}"""
    Path("tokens").write_text("secret,admin,admin,system:masters\n")
    start("apiserver", Path(os.environ["KUBERNETES_BIN"], "kube-apiserver"), flags)
    wait_for(lambda: request("GET", "/readyz").read() == b"ok")


def request(method: str, path: str, body: object = None) -> HTTPResponse:
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.load_verify_locations("own.crt")
    connection = HTTPSConnection("127.0.0.1", 31800, context=trust, timeout=LONG_PATIENCE)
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
