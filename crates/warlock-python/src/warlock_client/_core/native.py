"""Threads of the system, also after gevent or eventlet has patched the standard library.

A greenlet would stand still while another one computes, and would run on in a forked child. The
patches may come at any time, so nothing here remembers whether there are any. The other modules
take their sockets, mutexes and queues from the interpreter's C modules, which no patch reaches.
"""

import _socket
import _thread
import asyncio
import logging
import os
import select
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import ModuleType
from typing import Any

# macOS has only the second clock, which counts sleep there, unlike `time.monotonic`.
CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)

log = logging.getLogger("warlock_client")

# The locks of the module logging belong to the greenlets, so those write these records.
UNLOGGED: deque[tuple[int, str]] = deque(maxlen=100)

# Seconds on a clock that ignores the date, and runs while the machine is suspended.
now: Callable[[], float] = partial(time.clock_gettime, CLOCK)

# An entry for each `os.fork` that has led to this process. Its length costs no system call.
FORKS: list[None] = []
os.register_at_fork(after_in_child=partial(FORKS.append, None))


def patcher() -> str | None:
    """The library that has patched the standard library, if any."""
    modules = sys.modules
    if "gevent.monkey" in modules and getattr(modules["gevent.monkey"], "saved", None):
        return "gevent"
    if "eventlet.patcher" in modules and vars(modules["eventlet.patcher"]).get("already_patched"):
        return "eventlet"
    return None


def original(module: ModuleType, name: str) -> Any:
    match patcher():
        case "gevent":
            return sys.modules["gevent.monkey"].get_original(module.__name__, name)
        case "eventlet":
            return getattr(sys.modules["eventlet.patcher"].original(module.__name__), name)
    return getattr(module, name)


# No patch is in progress during an import, as one may be later in another thread.
POLL, POLLIN, POLLOUT = (original(select, it) for it in ("poll", "POLLIN", "POLLOUT"))
new_lock: Callable[[], _thread.LockType] = original(_thread, "allocate_lock")


class Mutex:
    """A reentrant lock of the system, for `with`.

    eventlet's patch replaces each `RLock` that it finds with a lock for the greenlets of one
    thread. It does not search slots.
    """

    __slots__ = ("__enter__", "__exit__")
    __enter__: Callable[..., object]
    __exit__: Callable[..., None]

    def __init__(self) -> None:
        lock = vars(_thread)["RLock"]()
        self.__enter__, self.__exit__ = lock.__enter__, lock.__exit__


def poll(descriptor: int, seconds: float, *, write: bool = False) -> bool:
    """Blocks the thread until a socket is ready. False if the time has passed first."""
    poller = POLL()
    poller.register(descriptor, POLLOUT if write else POLLIN)
    return bool(poller.poll(seconds * 1000))


def poller(*descriptors: int) -> Callable[[float], list[tuple[int, int]]]:
    """A function for one caller at a time: waits milliseconds, lists descriptors with input."""
    watched = POLL()
    for descriptor in descriptors:
        watched.register(descriptor, POLLIN)
    wait: Callable[[float], list[tuple[int, int]]] = watched.poll
    return wait


class Socket(_socket.socket):
    """A socket that closes without a warning when it is dropped."""

    # A finalizer that is written in Python would swallow a KeyboardInterrupt.
    __del__ = _socket.socket.close


class Alarm:
    """Lets any thread wake the one that waits for a socket."""

    def __init__(self) -> None:
        self._ends = [Socket(fileno=end.detach()) for end in _socket.socketpair()]
        for end in self._ends:
            end.setblocking(False)
        self.descriptor = self._ends[1].fileno()

    def ring(self) -> None:
        with suppress(OSError):
            self._ends[0].send(b"!")

    def clear(self) -> None:
        self._ends[1].recv(4096)


def spawn(job: Callable[[], object]) -> None:
    # A `threading.Thread` that is older than a patch fails at its end.
    original(_thread, "start_new_thread")(job, ())


def caller() -> object:
    """The task, greenlet or thread that runs."""
    if (loop := asyncio._get_running_loop()) and (task := asyncio.current_task(loop)):
        return task
    greenlet = sys.modules["greenlet"].getcurrent() if "greenlet" in sys.modules else None
    return greenlet if greenlet and greenlet.parent else threading.current_thread()


def report(level: int, text: str) -> None:
    """Logs from a thread of `spawn`."""
    if patcher():
        UNLOGGED.append((level, text))
    elif log.isEnabledFor(level):
        # The module threading would list the calling thread for ever, and a handler may be slow.
        with suppress(RuntimeError):
            threading.Thread(target=log.log, args=(level, text), daemon=True).start()


def log_reports() -> None:
    with suppress(IndexError):
        while True:
            log.log(*UNLOGGED.popleft())
