"""One acquisition of a lock, from its request to its release."""

import math
from contextlib import suppress
from typing import Any, NamedTuple

from redis import RedisError
from redis.exceptions import NoPermissionError

from ..errors import LockLost, LockTimeout, Unavailable
from . import arguments
from .client import Client
from .connection import Command, checked, is_error, pairs
from .ledger import Claim, Request
from .native import log
from .runtime import now
from .session import Session

NAMES_MAX = 32
PERMITS_MAX = 2**31 - 1
BROKEN_OFF = "its holder was interrupted by an exception"
OVERDUE = "it was held for longer than max_hold"
REVOKED = "it was force-released or has expired, or the user may not read its name"


class Terms(NamedTuple):
    """What is asked for."""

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


class Contender:
    """Whoever acquires it calls `abandon` in the end, whatever was raised in between."""

    session: Session
    request: Request
    token: int

    def __init__(self, client: Client, terms: Terms, *, is_own_rival: bool) -> None:
        self.client, self.terms = client, terms
        self.is_released = False
        self.hold_end = math.inf
        self._must_warn = is_own_rival and terms.wait > 0
        self._is_entered = False
        self._final_loss: str | None = None
        # `release_after` has found a loss, which the end of the block reports too.
        self._owes_loss = False

    async def acquire(self) -> None:
        deadline = now() + self.terms.wait
        try:
            while not await self._contend(deadline):
                if now() >= deadline and not self.session.lease.loss():
                    text = f"lock {self.terms} was not free within {self.terms.wait} s"
                    raise LockTimeout(text + await self._holder())
        except GeneratorExit:
            raise  # A coroutine that is being destroyed cannot wait.
        except BaseException:
            with suppress(RedisError):
                await self._give_up(is_hurried=True)
            raise

    async def release(self, pending: BaseException | None, *, is_broken_off: bool) -> None:
        """Raises `LockLost` if the lock has not lasted, unless that would hide `pending`."""
        if self._owes_loss and pending is None:
            self._owes_loss = False
            self.check()
        if self.is_released or self.session.lease.is_inherited:
            return
        loss = self.loss()
        self._finish(loss or (BROKEN_OFF if is_broken_off else None))
        try:
            if not await self._give_up(is_hurried=pending is not None):
                self._finish(loss := loss or REVOKED)
        except RedisError as error:
            # The work was done under the lock, so it must not look as if it had failed.
            log.warning("lock %s will be released in the background: %s", self.terms, error)
        if loss and pending is None:
            self.check()

    async def release_after(self, commands: list[Command]) -> list[Any]:
        """Executes the commands and the release as one transaction, and returns their replies."""
        self.check()
        self._finish(None)
        release = ("LOCK.RELEASE", self.terms.names[0], self.token)
        try:
            call = self.session.lanes.call
            reply = await call(self.client.runtime, ["MULTI"], *commands, release, ["EXEC"])
            replies: list[Any] = checked(reply)
            if is_error(released := replies.pop(), "FENCED"):
                self._finish(REVOKED)
                self._owes_loss = True
                self.check()
            if not is_error(released):
                self._retire(None)
            return replies
        except RedisError:
            with suppress(RedisError):
                await self._give_up(is_hurried=True)
            raise
        finally:
            self.abandon()

    def abandon(self) -> None:
        """Leaves whatever remains to the session's threads."""
        if self._is_entered and not self.session.lease.is_inherited:
            if not self.is_released:
                self._finish(self.loss() or BROKEN_OFF)
            self._retire(self._claim())

    def loss(self) -> str | None:
        if self.is_released:
            return self._final_loss
        if now() >= self.hold_end:
            return OVERDUE
        return self.session.lease.loss() or (None if self.request.grant else REVOKED)

    def check(self) -> None:
        if loss := self.loss():
            raise LockLost(f"lock {self.terms} is lost: {loss}")
        if self.is_released:
            raise LockLost(f"lock {self.terms} was released")

    def _finish(self, loss: str | None) -> None:
        """Tells work that outlives its block, such as a thread, before the lock is freed."""
        self._final_loss, self.is_released = loss, True
        self.request.changed.notify()

    async def _contend(self, deadline: float) -> bool:
        """Asks, and waits for news. Returns whether the lock is held."""
        try:
            # A waiter whose session is lost has nothing to stop, so it joins the queue again.
            if not self._is_entered or self.session.lease.loss():
                self.session = session = await self.client.session()
                self.request = session.request(self.terms.candidate or session.cluster.name)
                self.request.client, self._is_entered = self.client, True
                session.enter(self.request)
            await self._ask()
        except Unavailable as error:
            # A cluster that has never answered is more likely a wrong address than an outage.
            if now() >= deadline or not self.client.members.cluster_id:
                raise
            log.warning("still waiting for lock %s: %s", self.terms, error)
            return False
        request, lease = self.request, self.session.lease
        if self._must_warn and not request.grant:
            self._must_warn = False
            advice = "release it first, or pass reentrant=True"
            if self.terms.is_reentrant:
                advice = "only the same task enters again, with the same names and mode"
            log.warning("this thread or task waits for its own lock %s: %s", self.terms, advice)
        await self.client.runtime.until(
            request.changed, lambda: request.grant or request.must_ask or lease.loss(), deadline
        )
        if (token := request.grant) is None or lease.loss():
            return False
        self.token = request.taken = token
        self.hold_end = now() + self.terms.max_hold
        request.limit = self.hold_end, self._claim()
        return True

    async def _holder(self) -> str:
        """Names the oldest holder of the first name that has one, if the cluster tells in time."""
        cluster, runtime = self.session.cluster, self.client.runtime
        with suppress(RedisError):
            for name in self.terms.names:
                answer = await cluster.call(runtime, ["LOCK.INFO", name], timeout=cluster.patience)
                for holder in map(pairs, pairs(checked(answer.reply))[b"holders"]):
                    owner, age = holder[b"owner"].decode(), holder[b"age"] / 1000
                    if owner != self.request.owner:
                        shown = name.decode(errors="replace")
                        return f": {owner} has held {shown!r} for {age:.1f} s"
        return ""

    async def _ask(self) -> None:
        self.request.must_ask = False
        reply = await self._send(channel := self.session.channel)
        if channel and is_error(reply, "NOPERM") and not is_error(reply := await self._send(None)):
            self.session.channel = None
        if is_error(reply, "NOPERM"):
            raise NoPermissionError(f"cannot request lock {self.terms}: {reply.text}")
        if not self.session.is_ended_by(reply) and isinstance(checked(reply), int):
            self.request.note_grant(reply)

    async def _send(self, channel: str | None) -> Any:
        name, *others = self.terms.names
        command = ["LOCK.ACQUIRE", name, self.request.owner, *self.terms.mode]
        command += ["SESSION", self.session.id]
        if self.terms.wait:
            command += ["QUEUE", 0]
        if channel:
            command += ["NOTIFY", channel]
        if others:
            command += ["ALSO", *others]
        return (await self.session.cluster.call(self.client.runtime, command)).reply

    async def _give_up(self, *, is_hurried: bool) -> bool:
        """False if the cluster says that the grant had ended before."""
        if not self._is_entered or self.session.lease.loss():
            return True
        timeout = self.session.cluster.patience if is_hurried else None
        has_lasted = await self.session.give_up(self.client.runtime, self._claim(), timeout)
        self._retire(None)
        return has_lasted

    def _retire(self, left_behind: Claim | None) -> None:
        self.request.client = None
        self.session.retire(self.request, left_behind)
        self._is_entered = False

    def _claim(self) -> Claim:
        return Claim(self.terms.names[0], self.request.owner, self.request.taken)
