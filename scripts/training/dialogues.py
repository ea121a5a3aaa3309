"""Clients whose next command depends on a reply, or on another client."""

import json
from pathlib import Path
from random import Random

from mixes import value
from wire import Client, Command, Reply, expect

HOUR = 3_600_000
UNLOCK = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end"
EXTEND = """if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('pexpire', KEYS[1], ARGV[2])"""
PEEK = "return {redis.call('get', KEYS[1]), redis.call('pttl', KEYS[1])}"


def owner(chance: Random) -> str:
    return f"{chance.getrandbits(128):032x}"


def first(reply: Reply, *path: int) -> str:
    """The string that these indexes lead to."""
    for index in path:
        expect(isinstance(reply, list), f"an array, not {reply!r}")
        reply = reply[index] if isinstance(reply, list) else None
    return reply.decode() if isinstance(reply, bytes) else str(reply)


async def free_locks(client: Client, chance: Random, count: int) -> None:
    me, session = owner(chance), await client.word(f"SESSION.OPEN {HOUR} NAME worker")
    terms = [f"PX {HOUR}"] * 3 + [f"SESSION {session}", f"SESSION {session} BLOCK 900000"]
    terms += [f"PX {HOUR} {it}" for it in ("BLOCK 900000", "SHARED", "PERMITS 3")]
    for turn in range(count):
        name = f"order:{chance.getrandbits(48)}"
        token = await client.word(f"LOCK.ACQUIRE {name} {me} {chance.choice(terms)}")
        if turn % 4 == 0:
            held = (f"LOCK.CHECK {name} {token}", f"LOCK.GUARD {name} {token} INCR orders")
            await client.ask(chance.choice((*held, f"LOCK.INFO {name}")))
            await client.ask(f"LOCK.EXTEND {name} {token} {HOUR}")
            await client.ask(f"SESSION.RENEW {session}")
            await client.ask(f"SESSION.ONCE {session} {turn // 4 + 1} INCR paid")
        await client.ask(f"LOCK.RELEASE {name} {token}")
    await client.ask(f"SESSION.CLOSE {session}")


async def many_locks(client: Client, chance: Random, count: int) -> None:
    """Pipelines of locks, of which some are released and some expire."""
    me = owner(chance)
    sessions = await client.pipeline([f"SESSION.OPEN {HOUR}"] * 10)
    for _ in range(count):
        names = [f"row:{chance.getrandbits(48)}" for _ in range(25)]
        terms = f"{me} PX {HOUR} {chance.choice(('', 'BLOCK 900000'))}"
        tokens = await client.pipeline([f"LOCK.ACQUIRE {name} {terms}" for name in names])
        held = [f"{name} {first(token)}" for name, token in zip(names, tokens, strict=True)]
        await client.pipeline([f"LOCK.EXTEND {it} {HOUR}" for it in held[:10]])
        await client.pipeline([f"SESSION.RENEW {first(it)}" for it in sessions])
        await client.pipeline([f"LOCK.RELEASE {it}" for it in held])
        await client.pipeline([f"LOCK.ACQUIRE {name} {me} PX 50" for name in names[:3]])
    await client.pipeline([f"SESSION.CLOSE {first(it)}" for it in sessions])


async def contended_locks(client: Client, chance: Random, count: int) -> None:
    session = await client.word(f"SESSION.OPEN {HOUR}")
    for _ in range(count):
        # The delayed request of an owner that has just released would get -TRYAGAIN.
        name, me = f"leader:{chance.randrange(3)}", owner(chance)
        terms = chance.choice((f"SESSION {session}", f"PX {HOUR}", f"PX {HOUR} SHARED"))
        wait = chance.choice(("", f"BLOCK {HOUR}", f"BLOCK {HOUR}", f"BLOCK {HOUR}"))
        if token := await client.ask(f"LOCK.ACQUIRE {name} {me} {terms} {wait}"):
            await client.ask(f"LOCK.RELEASE {name} {first(token)}")
    await client.ask(f"SESSION.CLOSE {session}")


async def library_locks(client: Client, chance: Random, count: int) -> None:
    """The locks of libraries for Redis: `SET NX` and scripts."""
    unlock, extend, peek = [await load(client, it) for it in (UNLOCK, EXTEND, PEEK)]
    for turn in range(count):
        name, me = f"lock:{chance.randrange(300)}", owner(chance)
        if not await client.ask(f"SET {name} {me} NX PX 30000"):
            continue
        if turn % 4 == 0:
            await client.ask(f"EVALSHA {extend} 1 {name} {me} 30000")
            await client.ask(f"EVALSHA {peek} 1 {name}")
        script = ("EVAL", UNLOCK) if turn % 3 == 0 else ("EVALSHA", unlock)
        await client.ask((*script, "1", name, me))


async def load(client: Client, source: str) -> str:
    return await client.word(("SCRIPT", "LOAD", source))


async def jobs(client: Client, chance: Random, count: int) -> None:
    """A job queue that consists of scripts."""
    sha = await load(client, Path(__file__).with_name("queue.lua").read_text())
    queue, me = f"queue:{chance.randrange(3)}:", owner(chance)
    keys = [queue + it for it in ("id", "waiting", "active", "delayed", "done", "events", "meta")]
    call = ["EVALSHA", sha, str(len(keys)), *keys]
    for turn in range(count):
        now = str(1_800_000_000_000 + 1000 * turn)
        # MessagePack of {"attempts": 3, "name": "mail", "delay": 0 or 1, "tags": [1000, true]}.
        options = b"\x84\xa8attempts\x03\xa4name\xa4mail\xa5delay%c\xa4tags\x92\xcd\x03\xe8\xc3"
        data = json.dumps({"to": ["ana@example.org"], "cost": turn / 4, "text": value(chance)})
        add: list[Command] = [
            [*call, "add", queue, now, options % (it == 0), data] for it in range(5)
        ]
        await client.pipeline(add)
        for _ in add:
            if job := await client.ask([*call, "take", queue, now, me]):
                await client.ask([*call, "finish", queue, now, me, first(job, 0)])


async def producer(client: Client, chance: Random, count: int) -> None:
    for _ in range(count):
        await client.ask(f"LPUSH tasks {value(chance)}")
        await client.ask(f"ZADD timers {chance.random()} {owner(chance)}")
        await client.ask(f"XADD sales MAXLEN ~ 100000 * data {value(chance)}")


async def consumer(client: Client, chance: Random, count: int) -> None:
    """Takes what a producer with the same count gives."""
    me = owner(chance)
    for _ in range(count):
        await client.ask(chance.choice(("BRPOP urgent tasks 0", "BLMOVE tasks taken RIGHT LEFT 0")))
        await client.ask("BZPOPMIN timers 3600")
        entry = await client.ask(f"XREADGROUP GROUP all {me} COUNT 1 BLOCK 0 STREAMS sales >")
        await client.ask(f"XACK sales all {first(entry, 0, 1, 0, 0)}")


async def publisher(client: Client, chance: Random, count: int) -> None:
    for turn in range(count):
        await client.pipeline([f"PUBLISH news:today {value(chance)}"] * (1 + turn % 2 * 8))


async def subscriber(client: Client, count: int) -> None:
    """Receives what a publisher with this even count sends."""
    for _ in range(5 * count):
        expect(first(await client.read(), 0).endswith("message"), "a message")
