"""Uses the client that OpenAPI Generator makes of the description. Takes the gateway's URL."""

import sys

import openapi_client as api

client = api.ApiClient(api.Configuration(host=sys.argv[1]))
keys, locks = api.KeysApi(client), api.LocksApi(client)

for value in [b"text", b"\xff\0bytes"]:
    keys.put_key("a/b", value, ttl="1m")
    assert keys.get_key("a/b") == value

grant = locks.acquire_lock("report", owner="generated", ttl="10s")
assert grant.token > 2**32
locks.extend_lock("report", token=grant.token, ttl="1h")
assert locks.inspect_lock("report").holders[0].ttl_ms > 10_000
locks.release_lock("report", token=grant.token)
print("done")
