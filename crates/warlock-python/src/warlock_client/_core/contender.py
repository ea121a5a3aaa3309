"""One acquisition of a lock, from its request to its release."""

import math
from contextlib import suppress
from functools import partial
from typing import Any

from redis import RedisError
from redis.exceptions import NoPermissionError

from ..errors import LockLost, LockTimeout, Unavailable
from .client import Client
from .events import Hold, Hook, LockEvent
from .lease import Loss
from .native import log, now
from .requests import CAUSES, Leftover, Request
from .resp import Words, checked, encode, is_error, pack, pairs
from .retry import Retry
from .runtime import LONG_INTERVAL
from .session import Session
from .terms import Terms

# Seconds that a single try or a short wait has to outlast a failover, and then to leave the queue.
ANSWER_TIMEOUT = 1.0
# Longer limits are not sent, as the cluster's clock could not hold their ends.
LIMIT_SECONDS_MAX = 10**9
BROKEN_OFF = "its holder was interrupted by an exception"
OVERDUE = CAUSES[b"overdue"]


class Done(Exception):
    """A job has succeeded within its period, or during the wait."""


class Contender:
    """Whoever acquires it calls `abandon` in the end, whatever was raised in between."""

    session: Session
    request: Request
    fence: tuple[bytes, bytes]  # The name and the token, as arguments of a command.
    _hold: Hold | None = None  # The grant, if the hook of the client awaits its end.

    def __init__(self, client: Client, terms: Terms, must_warn: bool) -> None:
        """`must_warn` says that the caller may be about to wait for a lock that it holds."""
        self.client, self.terms, self._must_warn = client, terms, must_warn
        self.token, self.hold_end = 0, math.inf
        self.is_released = self._is_entered = False
        self._may_exist = False  # Whether the cluster may have the request.
        self._loss: str | None = None
        self.values: dict[bytes, bytes | None] = {}  # What the grant has brought, until it is read.
        # `commit` has found a loss, which the end of the block reports too.
        self._owes_loss = False

    async def acquire(self) -> None:
        start, wait = now(), self.terms.wait
        deadline = start + wait
        answer_by = deadline if wait > ANSWER_TIMEOUT else start + ANSWER_TIMEOUT
        try:
            if session := self.client.latest_session():
                self._enter(session)
            while True:
                try:
                    # A waiter whose session is lost has nothing to stop, so it queues again.
                    if not self._is_entered or self.session.lease.loss():
                        self._retire(None)
                        self._enter(await self.client.session(answer_by))
                    await self._send(deadline, answer_by)
                except Unavailable as error:
                    # A cluster that has never answered is more likely a wrong address.
                    if now() >= answer_by or not self.client.members.cluster_id:
                        raise
                    log.warning("still waiting for lock %s: %s", self.terms, error)
                    continue
                if self._take_grant() or await self._await_grant(deadline, answer_by):
                    if hook := self.client.hook:
                        self._report_grant(hook, now() - start)
                    return
        except (GeneratorExit, RedisError):
            raise  # A coroutine that is being destroyed cannot wait, and a wait has one deadline.
        except BaseException:
            with suppress(RedisError):
                await self._give_up(ANSWER_TIMEOUT)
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
            # A loss is reported at once, and the session's thread can finish the release.
            if cause := await self._give_up(ANSWER_TIMEOUT if pending or loss else None):
                self._finish(loss := loss or cause)
        except RedisError as error:
            # The work was done under the lock, so it must not look as if it had failed.
            log.warning("lock %s will be released in the background: %s", self.terms, error)
        if loss and pending is None:
            self.check()

    async def commit(self, operations: Words) -> list[Any]:
        """Sends LOCK.COMMIT with these arguments, and returns its reply unless that is FENCED."""
        self.check()
        session = self.session
        head, tail = (b"LOCK.COMMIT", session.word), (*self.fence, *operations)
        self._finish(None)
        try:
            reply: list[Any] = await session.calls.call(self.client.runtime, head, tail)
            if type(reply) is not list and not session.is_ended_by(reply):
                checked(reply)
            if type(reply) is not list or reply[0] == b"FENCED":
                self._finish(await self._cause_of_fence())
                self._owes_loss = True
                self._retire(None)
                self.check()
            self._retire(None)
            return reply
        except RedisError:
            with suppress(RedisError):
                await self._give_up(ANSWER_TIMEOUT)
            raise
        finally:
            if self._is_entered or self._hold:
                self.abandon()

    def abandon(self) -> None:
        """Leaves whatever remains to the session's thread."""
        if self._is_entered and not self.session.lease.is_inherited:
            if not self.is_released:
                self._finish((self.token and self.loss()) or BROKEN_OFF)
            request, is_overdue = self.request, self._loss == OVERDUE
            leftover = Leftover(request.name, request.owner, self.token or None, is_overdue)
            self._retire(leftover if self._may_exist else None)
        if hold := self._hold:
            self._hold = None
            hold.end()

    def loss(self) -> str | None:
        if self._loss or self.is_released:
            return self._loss
        lease = self.session.lease
        if self.request.end.token >= self.token:
            loss: str | None = str(self.request.end)
        elif self.hold_end <= lease.deadline and now() >= self.hold_end:
            loss = OVERDUE
        elif not (loss := lease.loss()):
            return self._loss
        if not self.is_released:
            self._loss = loss
        return self._loss

    def check(self) -> None:
        if loss := self.loss():
            raise LockLost(f"lock {self.terms} is lost: {loss}")
        if self.is_released:
            raise LockLost(f"lock {self.terms} was released")

    def _finish(self, loss: str | None) -> None:
        """Tells work that outlives its block, such as a thread, before the lock is freed."""
        self.is_released, self._loss = True, self._loss or loss
        self.request.changed.notify()

    def _report_grant(self, hook: Hook, waited: float) -> None:
        def cause() -> str | None:
            """The cause of a loss. An exception in the holder counts as a release."""
            return None if (loss := self.loss()) == BROKEN_OFF else loss

        request, reporter = self.request, self.client.reporter(hook)
        grant = LockEvent("granted", request.name.decode(errors="replace"), self.token, waited)
        loss = Loss(self.session.lease, request.changed, cause, self.hold_end)
        self._hold = Hold(reporter, grant, loss)
        reporter.begin(self._hold)

    async def _await_grant(self, deadline: float, answer_by: float) -> bool:
        """Waits for news of a request that was sent. Returns whether the lock is held."""
        request, lease = self.request, self.session.lease
        if self._must_warn and not request.grant():
            self._warn_of_own_lock()
        await self.client.runtime.until(
            request.changed,
            lambda: request.grant() or request.must_send or request.is_done or lease.loss(),
            deadline,
            LONG_INTERVAL,
        )
        if self._take_grant():
            return True
        if request.is_done:
            raise Done
        if loss := lease.loss():
            if now() >= answer_by:
                self.client.check_open()
                raise Unavailable(f"the wait for lock {self.terms} has no answer: {loss}")
            return False
        return now() >= deadline and await self._time_out()

    def _enter(self, session: Session) -> None:
        # No other request has had this owner, or will have it.
        label = self.terms.candidate or session.cluster.name
        owner = f"{label}#{session.id}.{next(session.owners)}".encode()
        self.session, self.request = session, Request(self.terms.names[0], owner, self.client)
        self._is_entered, self._may_exist, self._unknown = True, False, session.calls.unknown
        session.enter(self.request)

    async def _send(self, deadline: float, answer_by: float) -> None:
        request, cluster = self.request, self.session.cluster
        retry = Retry(min(answer_by, now() + cluster.timeout))
        request.must_send, self._may_exist = False, True
        last_queued, command = self.session.requests.last_queued, partial(self._command, deadline)
        try:
            reply = await cluster.send(
                self.client.runtime, command, retry, None, request.name in last_queued
            )
        finally:
            if retry.unknown:
                request.may_be_late = True
        if type(reply) is int or type(reply) is list:
            if isinstance(reply, list) and len(reply) > 2:
                request.values[reply[0]] = reply[2]
            request.replied = (reply[0], reply[1]) if isinstance(reply, list) else (reply, 0)
            if request.replied[0] <= request.end.token:
                request.must_send = True  # The grant has ended already.
        elif reply is None:
            self._may_exist = False
        elif reply == b"QUEUED":
            last_queued[request.name] = request
        elif reply == b"DONE":
            self._may_exist = False
            raise Done
        elif not self.session.is_ended_by(reply):
            if is_error(reply, "NOPERM"):
                raise NoPermissionError(f"cannot request lock {self.terms}: {reply.text}")
            checked(reply)

    def _command(self, deadline: float) -> bytes:
        terms, request = self.terms, self.request
        words = [b"LOCK.ACQUIRE", request.name, request.owner, b"SESSION", self.session.word]
        if wait := terms.wait:
            words += b"QUEUE", b"0" if wait > LIMIT_SECONDS_MAX else milliseconds(deadline - now())
        if terms.max_hold <= LIMIT_SECONDS_MAX:
            words += b"HOLD", milliseconds(terms.max_hold)
        words += terms.mode
        if terms.period:
            if request.is_done:
                raise Done  # The period may be over, so another attempt could run the job again.
            words += b"ONCE", milliseconds(terms.period)
        # A call with an unknown outcome could change a value after the grant.
        if terms.reads and self.session.is_settled():
            words += terms.reads
        if len(terms.names) > 1:
            words += b"ALSO", *terms.names[1:]
        return pack(words)

    def _take_grant(self) -> bool:
        request = self.request
        if not (grant := request.grant()) or self.session.lease.loss():
            return False
        if self.terms.max_hold <= LIMIT_SECONDS_MAX:
            self.hold_end = self.session.hold_end(grant, self.terms.max_hold)
        self.token = request.held = grant[0]
        # A call that was given up during the wait is as dangerous as an earlier one.
        if request.values and self._unknown == self.session.calls.unknown:
            self.values = pairs(request.values.get(grant[0], []))
        self.fence = request.name, b"%d" % grant[0]
        return True

    async def _time_out(self) -> bool:
        """Leaves the queue and raises `LockTimeout`, unless the lock was granted just in time."""
        if self._may_exist and await self._cancel(ANSWER_TIMEOUT):
            # The stream may be late, and only it or this reply has the time of the grant.
            await self._send(now(), now() + ANSWER_TIMEOUT)
            if self._take_grant():
                return True
        else:
            self._retire(None)
        if self.request.is_done:
            raise Done
        text = f"lock {self.terms} was not free within {self.terms.wait} s"
        raise LockTimeout(text + await self._describe_holder())

    def _warn_of_own_lock(self) -> None:
        self._must_warn = False
        if self.terms.wait:
            advice = "release it first, or take it both times with lock(reentrant=True)"
            if self.terms.period:
                advice = "release it first, or give the job another name"
            elif self.terms.is_reentrant:
                advice = "only the same task enters again, with the same names and mode"
            log.warning("this thread or task waits for its own lock %s: %s", self.terms, advice)

    async def _describe_holder(self) -> str:
        """Names the oldest holder of the first name that has one, if the cluster tells in time."""
        cluster = self.session.cluster
        with suppress(RedisError):
            for name in self.terms.names:
                info = await cluster.send(
                    self.client.runtime, encode(("LOCK.INFO", name)), cluster.retry(0)
                )
                for holder in map(pairs, pairs(checked(info))[b"holders"]):
                    owner, age = holder[b"owner"], holder[b"age"] / 1000
                    if owner != self.request.owner:
                        shown, owner = (it.decode(errors="replace") for it in (name, owner))
                        return f": {owner} has held {shown!r} for {age:.1f} s"
        return ""

    async def _cancel(self, timeout: float | None) -> int | None:
        """Withdraws the request. Returns its token if it was granted."""
        cluster, command = self.session.cluster, ("LOCK.CANCEL", self.request.name)
        reply = await cluster.send(
            self.client.runtime, encode((*command, self.request.owner)), cluster.retry(timeout)
        )
        token: int | None = checked(reply)
        return token

    async def _give_up(self, timeout: float | None) -> str | None:
        """Ends the wait or the hold. Returns the cause if the hold had ended before."""
        if not self._is_entered:
            return None
        session, request, cause = self.session, self.request, None
        is_over = session.lease.loss() or 0 < self.token <= request.end.token
        if self._may_exist and not is_over and (token := self.token or await self._cancel(timeout)):
            command = session.release_command(request.name, token, self._loss == OVERDUE)
            retry = session.cluster.retry(timeout)
            reply = await session.cluster.send(self.client.runtime, pack(command), retry)
            if not (is_error(reply, "FENCED") or session.is_ended_by(reply)):
                checked(reply)
            elif self.token and not self._loss:
                cause = await self._cause_of_fence()
                # An attempt whose reply was lost may have been the release.
                if retry.unknown and request.end.cause in (b"", b"released"):
                    cause = None
        self._retire(None)
        return cause

    async def _cause_of_fence(self) -> str:
        """Why the token no longer holds the lock, as far as the stream tells."""
        session, request = self.session, self.request
        if request.end.token < self.token:
            await session.catch_up(self.client.runtime, now() + ANSWER_TIMEOUT)
        if request.end.token >= self.token:
            return str(request.end)
        return session.lease.loss() or "it was force-released or has expired"

    def _retire(self, leftover: Leftover | None) -> None:
        if self._is_entered:
            self.session.retire(self.request, leftover)
        self._is_entered = False


def milliseconds(seconds: float) -> bytes:
    return b"%d" % max(math.ceil(seconds * 1000), 1)
