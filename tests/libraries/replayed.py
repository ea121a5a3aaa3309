"""Lock libraries for Java, Go and Ruby that Debian does not have, played by redis-py.

The scripts are not theirs: they send the same commands, and return the same kinds of values. So
this shows that the server does what those libraries rely on, and nothing about their own code.
"""

import hashlib
import time
import uuid
from contextlib import contextmanager

import redis
from common import clients, count_under, raises, run_named
from harness.waiting import eventually

TTL = 60_000


def sha(script):
    return hashlib.sha1(script.encode()).hexdigest()


def by_hash_or_text(client, script, keys, *arguments):
    try:
        return client.evalsha(sha(script), len(keys), *keys, *arguments)
    except redis.exceptions.NoScriptError:
        return client.eval(script, len(keys), *keys, *arguments)


def next_message(listener):
    message = eventually(lambda: listener.get_message(timeout=1), "a message")
    return message["type"], message["data"]


def polling(take, release):
    """A lock for `count_under`, of two functions of a client and an owner."""
    @contextmanager
    def held(client):
        owner = uuid.uuid4().hex
        while not take(client, owner):
            time.sleep(0.01)
        yield
        assert release(client, owner)

    return held


def if_owner(then, otherwise):
    return f"""
        if redis.call('GET', KEYS[1]) ~= ARGV[1] then return {otherwise} end
        return redis.call({then})"""


DELETE = if_owner("'DEL', KEYS[1]", 0)
PROLONG = if_owner("'PEXPIRE', KEYS[1], ARGV[2]", 0)

REDISSON_TAKE = """
    local name, ttl, owner = KEYS[1], ARGV[1], ARGV[2]
    local taken = redis.call('exists', name) == 1
    if taken and redis.call('hexists', name, owner) == 0 then return redis.call('pttl', name) end
    redis.call('hincrby', name, owner, 1)
    redis.call('pexpire', name, ttl)"""
REDISSON_RENEW = """
    local holds = redis.call('hexists', KEYS[1], ARGV[2])
    if holds == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end
    return holds"""
# The third key remembers the outcome for a request that is sent twice.
REDISSON_RELEASE = """
    local name, channel, outcome = unpack(KEYS)
    local message, ttl, owner, publish, remembered = unpack(ARGV)
    local earlier = redis.call('get', outcome)
    if earlier then return tonumber(earlier) end
    if redis.call('hexists', name, owner) == 0 then return nil end
    local freed = redis.call('hincrby', name, owner, -1) <= 0 and 1 or 0
    if freed == 1 then
        redis.call('del', name)
        redis.call(publish, channel, message)
    else
        redis.call('pexpire', name, ttl)
    end
    redis.call('set', outcome, freed, 'px', remembered)
    return freed"""


def test_redisson():
    """RLock: reentrant, renewed by a watchdog, with waiters that subscribe."""
    a, b, c = clients(protocol=2)
    channel = "redisson_lock__channel:{report}"
    # With several addresses it probes both ways to wait for replicas, and fails a lock that none
    # of those that INFO names has confirmed.
    b.pipeline(transaction=False).wait(0, 0).execute_command("WAITAOF", 0, 0, 0).execute()
    info = b.info("all")
    replicas = info["connected_slaves"]
    assert replicas == 2, info

    def synced(client, script, keys, *arguments):
        batch = client.pipeline(transaction=False)
        batch.evalsha(sha(script), len(keys), *keys, *arguments)
        if info["aof_enabled"]:
            batch.execute_command("WAITAOF", 1, replicas, 1000)
        else:
            batch.wait(replicas, 1000)
        try:
            reply, confirmed = batch.execute()
        except redis.exceptions.NoScriptError:
            client.script_load(script)
            return synced(client, script, keys, *arguments)
        assert (confirmed[1] if info["aof_enabled"] else confirmed) > 0, confirmed
        return reply

    def take(client, owner):
        return synced(client, REDISSON_TAKE, ["report"], TTL, owner)

    def release(client, owner, request=None, publish="PUBLISH"):
        keys = ["report", channel, f"redisson_unlock_latch:{{report}}:{request or uuid.uuid4()}"]
        return synced(client, REDISSON_RELEASE, keys, 0, TTL, owner, publish, TTL)

    assert b.pubsub_numpat() == 0 and b.pubsub_shardnumsub(channel) == [(channel.encode(), 0)]
    for publish, subscribe in [("PUBLISH", "subscribe"), ("SPUBLISH", "ssubscribe")]:
        assert take(b, "one:1") is None and take(b, "one:1") is None
        assert 0 < take(a, "two:1") <= TTL
        with c.pubsub() as listener:
            getattr(listener, subscribe)(channel)
            assert next_message(listener) == (subscribe, 1)
            assert synced(b, REDISSON_RENEW, ["report"], 10 * TTL, "one:1") == 1
            assert synced(a, REDISSON_RENEW, ["report"], 1, "two:1") == 0 and c.pttl("report") > TTL
            assert release(a, "two:1") is None
            assert [release(b, "one:1", request=publish) for _ in range(2)] == [0, 0]
            assert release(b, "one:1", publish=publish) == 1
            assert next_message(listener)[1] == b"0"
    count_under(polling(lambda client, owner: take(client, owner) is None, release))


def test_shedlock():
    """A job runs on one machine, and with `lockAtLeastFor` its lock outlasts it."""
    a, b, c = clients()
    key = "job-lock:default:report"

    def take(client, owner):
        return client.set(key, f"ADDED:{owner}", nx=True, px=TTL)

    def release(client, owner):
        return client.eval(DELETE, 1, key, f"ADDED:{owner}")

    assert take(a, "one") and not take(b, "two") and not release(b, "two")
    assert a.eval(PROLONG, 1, key, "ADDED:one", 10 * TTL) == 1 and c.pttl(key) > TTL
    assert a.set(key, "ADDED:one", xx=True, px=50)
    eventually(lambda: take(b, "two"), "the end of the lock")
    assert not release(a, "one") and release(b, "two")
    assert not a.set(key, "ADDED:one", xx=True, px=TTL)
    count_under(polling(take, release))


SPRING_TAKE = """
    local holder = redis.call('GET', KEYS[1])
    if not holder then
        redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
    elseif holder == ARGV[1] then
        redis.call('PEXPIRE', KEYS[1], ARGV[2])
    end
    return not holder or holder == ARGV[1]"""
SPRING_RELEASE = """
    local freed = redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('UNLINK', KEYS[1]) == 1
    if freed then redis.call('PUBLISH', ARGV[2], KEYS[1]) end
    return freed"""


def test_spring():
    """RedisLockRegistry of Spring Integration: true and false, and waiters on a pattern."""
    a, b, c = clients(protocol=3)

    def take(client, owner):
        return by_hash_or_text(client, SPRING_TAKE, ["locks:report"], owner, TTL)

    def release(client, owner):
        return by_hash_or_text(client, SPRING_RELEASE, ["locks:report"], owner, "locks-end:report")

    assert [take(a, "one"), take(a, "one"), take(b, "two")] == [1, 1, None]
    with c.pubsub() as listener:
        listener.psubscribe("locks-end:*")
        assert next_message(listener) == ("psubscribe", 1)
        assert [release(b, "two"), release(a, "one")] == [None, 1]
        assert next_message(listener) == ("pmessage", b"locks:report")
    count_under(polling(take, release))


REDSYNC_RELEASE = """
    local holder = redis.call('GET', KEYS[1])
    if holder == false then return -1 end
    return holder == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"""
REDSYNC_EXTEND_OR_TAKE = """
    local name, value, ttl = KEYS[1], ARGV[1], ARGV[2]
    if redis.call('GET', name) == value then return redis.call('PEXPIRE', name, ttl) end
    return redis.call('SET', name, value, 'PX', ttl, 'NX') and 1 or 0"""


def test_redsync():
    """Its release tells a lock that has run out from one that another has."""
    a, b, c = clients(protocol=3)

    def take(client, value):
        return client.execute_command("set", "report", value, "ex", TTL // 1000, "nx")

    def release(client, value):
        return by_hash_or_text(client, REDSYNC_RELEASE, ["report"], value)

    assert take(a, "one") and not take(b, "two") and release(b, "two") == 0
    assert by_hash_or_text(b, REDSYNC_EXTEND_OR_TAKE, ["report"], "two", TTL) == 0
    assert by_hash_or_text(a, PROLONG, ["report"], "one", 50) == 1
    eventually(lambda: not c.exists("report"), "the end of the lock")
    assert release(a, "one") == -1
    assert by_hash_or_text(b, REDSYNC_EXTEND_OR_TAKE, ["report"], "two", TTL) == 1
    assert release(b, "two") == 1
    count_under(polling(take, lambda client, value: release(client, value) == 1))


RUBY_TAKE = """
    local name, value, ttl, may_begin = KEYS[1], ARGV[1], ARGV[2], ARGV[3] == 'yes'
    local begins = redis.call('exists', name) == 0 and may_begin
    if not begins and redis.call('get', name) ~= value then return end
    return redis.call('set', name, value, 'PX', ttl)"""
RUBY_LOOK = "local name = KEYS[1] return {redis.call('get', name), redis.call('pttl', name)}"


def test_redlock_rb():
    """It knows the hashes of its scripts, and loads all of them when one is missing."""
    a, b, c = clients(protocol=3)

    def call(client, script, *arguments):
        return client.evalsha(sha(script), 1, "report", *arguments)

    def take(client, value):
        return call(client, RUBY_TAKE, value, TTL, "yes")

    with raises(redis.exceptions.NoScriptError):
        take(a, "one")
    for script in (RUBY_TAKE, RUBY_LOOK, DELETE):
        assert a.script_load(script) == sha(script)
    assert call(c, RUBY_LOOK) == [None, -2] and call(a, RUBY_TAKE, "one", TTL, "no") is None
    assert take(a, "one") == b"OK" and take(b, "two") is None
    assert call(a, RUBY_TAKE, "one", 10 * TTL, "no") == b"OK"
    holder, left = call(c, RUBY_LOOK)
    assert holder == b"one" and left > TTL
    assert [call(b, DELETE, "two"), call(a, DELETE, "one")] == [0, 1]
    count_under(polling(take, lambda client, value: call(client, DELETE, value)))


run_named(globals())
