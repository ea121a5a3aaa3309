"""Mistakes raise before anything is sent."""

import math
from collections.abc import Iterator
from typing import Any

import pytest

import warlock_client.asyncio
from warlock_client import Warlock

UNUSED = "./unused.sock"


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"addresses": []}, "at least one"),
        ({"addresses": 7001}, "a string"),
        ({"addresses": [("a", 1)]}, "a string"),
        ({"addresses": "a:65536"}, "port"),
        ({"addresses": "http://a"}, "scheme"),
        ({"addresses": "redis://me:secret/@a"}, "percent-encoded"),
        ({"addresses": "rediss://a?ssl_cert_reqs=none"}, "query"),
        ({"addresses": "redis://a/1,redis://b/2"}, "differ in their db"),
        ({"ttl": 0.09}, "ttl"),
        ({"ttl": 86_401}, "ttl"),
        ({"ttl": "10"}, "ttl"),
        ({"timeout": math.nan}, "timeout"),
        ({"discover": "no"}, "discover"),
        ({"db": 16}, "db"),
        ({"name": "two words"}, "spaces"),
        ({"credentials": __file__}, "line 1"),
        ({"ssl_ca_certs": __file__}, "CA"),
        ({"ssl_certfile": __file__}, "certificate"),
    ],
)
def test_a_bad_option_names_its_cause(options: dict[str, Any], cause: str) -> None:
    with pytest.raises((TypeError, ValueError), match=cause) as raised:
        Warlock(**{"addresses": UNUSED, **options})
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    ("names", "options", "cause"),
    [
        ([""], {}, "1 to 1024 bytes"),
        (["a" * 1025], {}, "1 to 1024 bytes"),
        (["a", 30], {}, "str or bytes"),
        ([*map(str, range(33))], {}, "number of names"),
        (["a"], {"wait": -1}, "wait"),
        (["a"], {"wait": True}, "wait"),
        (["a"], {"max_hold": 0}, "max_hold"),
        (["a"], {"reentrant": "no"}, "reentrant"),
        (["a"], {"permits": 0}, "permits"),
        (["a"], {"permits": 2, "shared": True}, "either"),
    ],
)
def test_a_bad_lock_names_its_cause(names: list[Any], options: dict[str, Any], cause: str) -> None:
    with pytest.raises((TypeError, ValueError), match=cause):
        Warlock(UNUSED).lock(*names, **options)


def test_the_cluster_takes_the_largest_requests(warlock: Warlock) -> None:
    with warlock.lock(*(f"{n:1024}" for n in range(32))) as first:
        assert warlock.election("limit").campaign("c" * 200).acquire().token > first.token


def test_a_decorator_refuses_what_would_run_outside_the_lock() -> None:
    def generator() -> Iterator[None]:
        yield

    async def coroutine() -> None: ...

    pytest.raises(TypeError, Warlock(UNUSED).lock("a"), generator)
    pytest.raises(TypeError, Warlock(UNUSED).lock("a"), coroutine)
    other: Any = warlock_client.asyncio.Warlock(UNUSED).lock("a")
    pytest.raises(TypeError, other, print)


def test_addresses_have_many_forms() -> None:
    warlock = Warlock("a, :1,[::1]:2,REDIS://me:secret@b:3/4,unix:///run/w%20x")
    assert warlock.addresses == ["a:6379", "127.0.0.1:1", "[::1]:2", "b:3", "/run/w x"]
    assert "secret" not in repr(warlock)
