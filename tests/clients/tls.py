"""redis-py over TLS as the user app, with both versions of the protocol.

Arguments: the modes and the host:port of each node, both with commas; the file of the CA; a file
with a client certificate and its key. Prints "ok" at the end.
"""

import sys

import redis
from redis.cluster import ClusterNode, RedisCluster
from redis.sentinel import Sentinel


def connect(mode, protocol):
    """Connects as docs/using/secure-clients.md does."""
    addresses, ca, certificate = sys.argv[2:]
    nodes = [(it.split(":")[0], int(it.split(":")[1])) for it in addresses.split(",")]
    tls = {"ssl": True, "ssl_ca_certs": ca, "ssl_check_hostname": True, "protocol": protocol}
    login = {"username": "app", "password": "secret", **tls}
    if mode == "plain":
        return redis.Redis(*nodes[0], **login)
    if mode == "certificate":
        return redis.Redis(*nodes[0], ssl_certfile=certificate, ssl_keyfile=certificate, **tls)
    if mode == "sentinel":
        return Sentinel(nodes, sentinel_kwargs=login, **login).master_for("mymaster")
    return RedisCluster(startup_nodes=[ClusterNode(*node) for node in nodes], **login)


def converse(client, key):
    """Uses the user's keys, and is refused others."""
    long = b"x" * 300_000
    assert client.set(key, long)
    assert client.get(key) == long
    pipeline = client.pipeline(transaction=False)
    for _ in range(200):
        pipeline.incr(f"{key}:counter")
    assert pipeline.execute() == list(range(1, 201))
    try:
        client.get("other")
    except redis.exceptions.NoPermissionError:
        client.close()
    else:
        raise AssertionError("a key of another user must be refused")


def main():
    for mode in sys.argv[1].split(","):
        for protocol in (2, 3):
            converse(connect(mode, protocol), f"app:py:{mode}:{protocol}")
    print("ok")


main()
