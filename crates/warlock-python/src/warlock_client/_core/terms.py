"""The names, the mode and the limits of a lock."""

import math
from typing import NamedTuple

from . import arguments
from .resp import Command

NAMES_MAX = 32
PERMITS_MAX = 2**31 - 1


class Terms(NamedTuple):
    """What a request asks for."""

    names: list[bytes]
    wait: float
    mode: Command = ()
    candidate: str | None = None
    max_hold: float = math.inf
    is_reentrant: bool = False

    @classmethod
    def of(
        cls,
        names: list[arguments.Text],
        wait: float | None,
        shared: bool,
        permits: int | None,
        reentrant: bool,
        max_hold: float | None,
    ) -> "Terms":
        unique = list(dict.fromkeys(map(arguments.lock_name, names)))
        arguments.integer("the number of names", len(unique), 1, NAMES_MAX)
        mode: Command = ("SHARED",) if arguments.flag("shared", shared) else ()
        if permits is not None:
            if shared:
                raise ValueError("a lock is either shared or has permits: give only one of them")
            mode = ("PERMITS", arguments.integer("permits", permits, 1, PERMITS_MAX))
        return cls(
            unique,
            arguments.limit("wait", wait),
            mode,
            max_hold=arguments.longest_hold(max_hold),
            is_reentrant=arguments.flag("reentrant", reentrant),
        )

    @property
    def has_other_writers(self) -> bool:
        """Whether this is a semaphore whose holders may write at the same time."""
        return "PERMITS" in self.mode and self.mode[1] != 1

    def is_same_lock(self, other: "Terms") -> bool:
        is_alike = (self.mode, self.candidate) == (other.mode, other.candidate)
        return is_alike and {*self.names} == {*other.names}

    def may_wait_for(self, held: "list[Terms]") -> bool:
        """Whether a request that is not granted at once may need one of these to be released."""
        modes = [it.mode for it in held if {*it.names} & {*self.names}]
        if "PERMITS" in self.mode and all("PERMITS" in it for it in modes):
            return len(modes) >= min(int(it[1]) for it in [self.mode, *modes])
        return bool(modes)

    def __str__(self) -> str:
        return ", ".join(repr(name.decode(errors="replace")) for name in self.names)
