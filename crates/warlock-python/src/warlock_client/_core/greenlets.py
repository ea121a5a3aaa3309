"""Waits of the application under gevent and eventlet, during which its other greenlets run."""

import _socket
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from importlib import import_module

from . import native

# A function that any thread may call, and one that waits so many seconds for that call.
Bell = tuple[Callable[[], object], Callable[[float], object]]


class Elapsed(Exception):
    """Differs from any time-out that the application throws into a greenlet."""


def hub() -> object:
    """The scheduler of this thread's greenlets."""
    return import_module("gevent" if native.patcher() == "gevent" else "eventlet.hubs").get_hub()


def ready(descriptor: int, seconds: float, *, write: bool = False) -> bool:
    native.log_reports()
    with suppress(Elapsed):
        if native.patcher() == "gevent":
            waits = import_module("gevent.socket")
            (waits.wait_write if write else waits.wait_read)(descriptor, seconds, Elapsed())
        else:
            hubs = import_module("eventlet.hubs")
            hubs.trampoline(descriptor, not write, write, seconds, Elapsed)
    return native.poll(descriptor, 0, write=write)


@contextmanager
def bell() -> Iterator[Bell]:
    native.log_reports()
    if native.patcher() == "gevent":
        loop, event = import_module("gevent").get_hub().loop, import_module("gevent.event").Event()
        yield lambda: loop.run_callback_threadsafe(event.set), event.wait
        return
    # Only a socket wakes the hub of eventlet from another thread.
    near, far = _socket.socketpair()
    unrung = [far]

    def ring() -> None:
        with suppress(IndexError):
            unrung.pop().close()

    with closing(near):
        try:
            yield ring, lambda seconds: ready(near.fileno(), seconds)
        finally:
            ring()
