"""The actor of `test_scenarios.py` for both Python interfaces."""

import asyncio
import inspect
import sys
from typing import Any

from redis.exceptions import NoPermissionError, RedisError

import warlock_client.asyncio


async def main(interface: str, address: str, name: str, ttl: str) -> None:
    package = warlock_client.asyncio if interface == "asyncio" else warlock_client
    warlock = package.Warlock(address, username=name, password=name, ttl=int(ttl), timeout=60)
    lock: Any = None
    actions = {
        "acquire": warlock.lock(name).acquire,
        "count": lambda: lock.guarded.incr(name),
        "misuse": lambda: lock.guarded.execute_command("LOCK.CHECK", name, 1),
        "held": lambda: "false" if lock.lost.is_set() else "true",
        "release": lambda: lock.release(),
    }
    for line in map(str.strip, sys.stdin):
        try:
            if inspect.isawaitable(result := actions[line]()):
                result = await result
            if line == "acquire":
                lock, result = result, result.token
        except warlock_client.LockLost:
            result = "lost"
        except NoPermissionError:
            result = "denied"
        except RedisError as error:
            result = error
        print(result or "released", flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
