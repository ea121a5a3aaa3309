"""Commands that need no reply of an earlier one. Each function gives the next few of a client."""

from collections.abc import Callable, Iterator
from itertools import islice
from random import Random

Mix = Callable[[Random], list[str]]

SIZES = [3, 12, 30, 50, 90, 150, 400] * 12 + [1200, 1200, 2500, 6000, 20000]


def value(chance: Random) -> str:
    size = chance.choice(SIZES)
    return (f"{chance.getrandbits(60):x}" * (size // 8 + 1))[:size]


def key(chance: Random, kind: str) -> str:
    """A few keys are popular, so their collections outgrow the compact forms."""
    return f"{kind}:{chance.randrange(chance.choice((2, 100, 5000)))}"


def name(chance: Random) -> str:
    return f"user:{chance.randrange(chance.choice((50, 30000)))}:profile"


def reads(chance: Random) -> list[str]:
    return [f"GET {name(chance)}"]


def writes(chance: Random) -> list[str]:
    option = chance.choice(("", "", "", "", "EX 600", "NX PX 900"))
    return [f"SET {name(chance)} {value(chance)} {option}"]


def cache(chance: Random) -> list[str]:
    return chance.choice((reads, writes))(chance)


def strings(chance: Random) -> list[str]:
    one, two, counter = name(chance), name(chance), key(chance, "counter")
    return [
        f"MSET {one} {value(chance)} {two} {value(chance)}",
        f"MGET {one} {two} {name(chance)}",
        f"INCR {counter}",
        f"INCRBY {counter} {chance.randrange(-500, 500)}",
        f"PEXPIRE {counter} 700",
        f"SETEX {two} 60 {value(chance)}",
        f"EXISTS {one}",
        f"PTTL {two}",
        f"EXPIRE {one} 100",
        f"DEL {two}",
    ]


def hashes(chance: Random) -> list[str]:
    it, field = key(chance, "hash"), f"field{chance.randrange(900)}"
    small = f"cart:{chance.randrange(3000)}"
    return [
        f"HSET {it} {field} {value(chance)} state open",
        f"HGET {it} {field}",
        f"HINCRBY {it} visits 1",
        f"HMGET {it} state visits absent",
        f"HDEL {it} field{chance.randrange(900)}",
        f"HMSET {small} owner ana items 3 note {value(chance)}",
        f"HGETALL {small}",
        f"HEXISTS {small} owner",
    ]


def lists(chance: Random) -> list[str]:
    it = key(chance, "list")
    return [
        f"LPUSH {it} {value(chance)} b",
        f"RPUSH {it} {value(chance)} c",
        f"LRANGE {it} 0 9",
        f"{chance.choice(('LPOP', 'RPOP'))} {it}",
        f"LMOVE {it} {it}:taken RIGHT LEFT",
        f"LREM {it} 1 b",
        f"LTRIM {it}:taken 0 199",
        f"LLEN {it}",
    ]


def sets(chance: Random) -> list[str]:
    it, member = key(chance, "set"), chance.randrange(5000)
    small = f"tags:{chance.randrange(500)}"
    return [
        f"SADD {it} {member} m{member}",
        f"SISMEMBER {it} {member}",
        f"SREM {it} {chance.randrange(5000)}",
        f"SCARD {it}",
        f"SADD {small} {member % 20} {member % 7}",
        f"SMEMBERS {small}",
        f"SPOP {small}",
    ]


def sorted_sets(chance: Random) -> list[str]:
    it, score = key(chance, "board"), chance.randrange(100000)
    return [
        f"ZADD {it} {score} player{score} {score / 8} guest{score % 999}",
        f"ZINCRBY {it} 1.5 player{score}",
        f"ZSCORE {it} player{score}",
        f"ZRANK {it} player{score}",
        f"ZRANGE {it} 0 9 WITHSCORES",
        f"ZRANGEBYSCORE {it} {score} +inf LIMIT 0 5",
        f"ZREMRANGEBYSCORE {it} 0 500",
        chance.choice((f"ZREM {it} player{score}", f"ZPOPMIN {it}", f"ZCARD {it}")),
    ]


def streams(chance: Random) -> list[str]:
    it = key(chance, "stream")
    return [
        f"XADD {it} MAXLEN ~ 500 * kind click data {value(chance)}",
        f"XADD {it} * kind view",
        f"XREVRANGE {it} + - COUNT 3",
        f"XREAD COUNT 2 STREAMS {it} 0",
        f"XLEN {it}",
    ]


def transactions(chance: Random) -> list[str]:
    watch = [f"WATCH {name(chance)}", *reads(chance)] if chance.random() < 0.3 else []
    body = chance.choice((strings, hashes, lists, sorted_sets))(chance)[: chance.randrange(2, 6)]
    return [*watch, "MULTI", *body, *cache(chance), "EXEC"]


def others(chance: Random) -> list[str]:
    """Rarer commands, which should still not count as unused."""
    n, text, cursor = chance.randrange(200), key(chance, "text"), chance.randrange(1000)
    place = f"{chance.uniform(5, 15):.4f} {chance.uniform(45, 55):.4f}"
    groups = (
        f"APPEND {text} abc; GETRANGE {text} 0 9; STRLEN {text}; GETEX {text} EX 9; TYPE {text}",
        f"SETNX {text} a; GETSET {text} b; SET {text} c IFEQ b; PERSIST {text}; GETDEL {text}",
        f"SETBIT bits {cursor * n} 1; GETBIT bits {n}; BITCOUNT bits; BITFIELD bits INCRBY u8 8 1",
        f"PFADD visitors:{n % 3} {cursor} {n}; PFCOUNT visitors:{n % 3}; INCRBYFLOAT sum 0.25",
        f"GEOADD map {place} p{n}; GEOSEARCH map FROMLONLAT {place} BYRADIUS 90 km ASC",
        f"SCAN 0 MATCH user:* COUNT 50; HSCAN hash:{n} 0; SSCAN set:{n} 0; ZSCAN board:{n} 0",
        f"SINTER tags:{n} tags:1; SUNION tags:{n} tags:2; SRANDMEMBER set:1; ZCOUNT board:1 0 900",
        f"HSETNX cart:{n} a 1; HPEXPIRE cart:{n} 500 FIELDS 1 a; HKEYS cart:{n}; HLEN cart:{n}",
        f"LINDEX list:{n} 1; RPOPLPUSH list:{n} list:1; ZREVRANGE board:{n} 0 4; UNLINK hash:{n}",
        f"PING; DECR stock:{n}; TTL {text}; DBSIZE; PUBLISH none {n}; XRANGE stream:1 - + COUNT 9",
    )
    return chance.choice(groups).split(";")


def everything(chance: Random) -> list[str]:
    kinds = (strings, hashes, lists, sets, sorted_sets, streams, transactions, others)
    return chance.choice(kinds)(chance)


def batches(mix: Mix, chance: Random, count: int, depth: int) -> Iterator[list[str]]:
    """At least `count` commands, in batches of up to `depth`. No transaction is left open."""
    commands: list[str] = []
    while len(commands) < count:
        commands += mix(chance)
    rest = iter(commands)
    while batch := list(islice(rest, chance.randint((depth + 1) // 2, depth))):
        yield batch
