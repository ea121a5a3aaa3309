"""The names, the mode and the limits of a lock."""

import math
from collections.abc import Iterable

from . import arguments
from .arguments import Text

NAMES_MAX = 32
READS_MAX = 16
PERMITS_MAX = 2**31 - 1


class Terms:
    """The parameters of a lock request."""

    # Most requests leave these as they are.
    wait = max_hold = math.inf
    mode: tuple[bytes, ...] = ()
    has_other_writers = False  # Whether this is a semaphore whose holders may write at once.
    is_reentrant = False
    reads: tuple[bytes, ...] = ()  # The arguments that request values with the grant.
    candidate: str | None = None
    period = 0.0  # Of a job that runs once.

    def __init__(
        self,
        name: Text,
        also: tuple[Text, ...],
        wait: float | None,
        max_hold: float | None,
        permits: int | None = None,
        shared: bool = False,
        reentrant: bool = False,
        reads: Iterable[Text] = (),
    ) -> None:
        self.names = [arguments.lock_name(name)]
        if also:
            self.names = list(dict.fromkeys([*self.names, *map(arguments.lock_name, also)]))
            arguments.integer("the number of names", len(self.names), 1, NAMES_MAX)
        if shared is not False and arguments.flag("shared", shared):
            self.mode = (b"SHARED",)
        if permits is not None:
            if shared:
                raise ValueError("a lock is either shared or has permits: give only one of them")
            self.mode = (b"PERMITS", b"%d" % arguments.integer("permits", permits, 1, PERMITS_MAX))
            self.has_other_writers = permits > 1
        if wait is not None:
            self.wait = arguments.seconds("wait", wait)
        if max_hold is not None:
            self.max_hold = arguments.seconds("max_hold", max_hold, 0.001)
        if reentrant is not False:
            self.is_reentrant = arguments.flag("reentrant", reentrant)
        if isinstance(reads, Text):
            raise TypeError("reads must be a list of keys, not one key")
        for key in reads:
            self.reads += b"READ", arguments.text("each key of reads", key)
            if len(self.reads) > 2 * READS_MAX:
                raise ValueError(f"reads has at most {READS_MAX} keys: the others need no mention")

    def is_same_lock(self, other: "Terms") -> bool:
        is_alike = (self.mode, self.candidate) == (other.mode, other.candidate)
        return is_alike and {*self.names} == {*other.names}

    def may_wait_for(self, held: "list[Terms]") -> bool:
        """Whether a request that is not granted at once may need one of these to be released."""
        modes = [it.mode for it in held if {*it.names} & {*self.names}]
        if b"PERMITS" in self.mode and all(b"PERMITS" in it for it in modes):
            return len(modes) >= min(int(it[1]) for it in [self.mode, *modes])
        return bool(modes)

    def __str__(self) -> str:
        return ", ".join(repr(name.decode(errors="replace")) for name in self.names)
