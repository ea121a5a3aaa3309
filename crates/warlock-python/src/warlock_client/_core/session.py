"""A session, and the threads that keep it alive and in agreement with the cluster.

They are threads under asyncio too, so a blocked event loop costs no lock, and a cancelled task
cannot interrupt the cleaning up.
"""

import itertools
import logging
import math
import secrets
from collections.abc import Callable, Coroutine
from contextlib import closing, suppress
from typing import Any

from redis import RedisError
from redis.exceptions import NoPermissionError

from ..errors import LockLost
from .cluster import Cluster
from .connection import Command, Connection, checked, is_error, pairs
from .ledger import Claim, Lease, Ledger, Request
from .native import Mutex, report, spawn
from .once import Lanes
from .runtime import BLOCKING, LOOK_EVERY, Runtime, Signal, now, run

# Clock rates may differ by 5 %. The other 5 % of the TTL are for the holder to stop.
TRUSTED_SHARE = 0.9
# Seconds between two comparisons with the cluster: with lock events, and without.
AUDIT_EVERY, POLL_EVERY = 2.0, 0.1
# Seconds after which a session that holds nothing ends, and its threads with it.
IDLE_MAX = 60.0
IDLE = "the session held nothing"
ENDED = "the session has expired or was closed"


class Session:
    id: int

    def __init__(self, cluster: Cluster, ttl: float) -> None:
        self.cluster, self.lanes = cluster, Lanes(cluster)
        self.lease, self.changed = Lease(), Signal()
        # None if the user may not receive lock events.
        self.channel: str | None = f"__session__:{secrets.token_hex(16)}"
        self._ttl = ttl
        self._ledger = Ledger()
        self._serials = itertools.count()
        self._abandoned: set[Claim] = set()
        self._failure: RedisError | None = None
        self._is_subscribed = self._is_in_doubt = self._is_closing = self._is_closed = False
        self._mutex = Mutex()
        self._used_at, self._is_kept = now(), False
        self._spawn(self._keep)

    def use(self, *, keep: bool = False) -> bool:
        """Delays its end for being idle, with `keep` for ever. Returns whether it lasts."""
        with self._mutex:
            self._used_at, self._is_kept = now(), self._is_kept or keep
            return not self.lease.loss()

    async def opened(self, runtime: Runtime) -> None:
        def is_settled() -> bool:
            return self.lease.deadline < math.inf or self.lease.loss() is not None

        await runtime.until(self.changed, is_settled, math.inf)
        if self._failure:
            raise type(self._failure)(*self._failure.args)

    def close(self, reason: str = "the client was closed") -> None:
        """Begins to close it, without waiting."""
        self._is_closing = True
        self.end(reason)

    async def closed(self, runtime: Runtime) -> None:
        if self.lease.deadline < math.inf:
            # Long enough to leave a node that hangs, and short enough for Ctrl-C in an outage.
            seconds = max(2 * self.cluster.patience, self.cluster.timeout / 4)
            deadline = min(self.lease.deadline, now() + seconds)
            await runtime.until(self.changed, lambda: self._is_closed, deadline)

    def end(self, reason: str) -> None:
        self.lease.end(reason)
        self.changed.notify()
        for request in self._ledger.requests.copy().values():
            request.changed.notify()

    async def set(self, runtime: Runtime, key: bytes, value: bytes, nx: bool) -> bool:
        if not self.lease.loss():
            command: Command = ("SET", key, value, "SESSION", self.id, *(["NX"] if nx else []))
            if not self.is_ended_by(reply := await self.lanes.call(runtime, command)):
                return checked(reply) is not None
        raise LockLost(f"the session is lost: {self.lease.loss()}")

    def is_ended_by(self, reply: Any) -> bool:
        if has_ended := is_error(reply, "NOSESSION"):
            self.end(ENDED)
        return has_ended

    def request(self, label: str) -> Request:
        """A request with an owner that no other has had, or will have."""
        return Request(f"{label}#{self.id}.{next(self._serials)}".encode())

    def enter(self, request: Request) -> None:
        with self._mutex:
            self._ledger.requests[request.owner] = request

    def retire(self, request: Request, left_behind: Claim | None) -> None:
        """From now on, whatever the cluster has or gets of this request is given back."""
        self.use()
        if self._ledger.requests.pop(request.owner, None) and left_behind:
            self._abandoned.add(left_behind)
            self._doubt()

    async def give_up(self, runtime: Runtime, claim: Claim, timeout: float | None = None) -> bool:
        """Ends a wait or a grant. False if the grant had ended before."""
        name, owner, token = claim
        if token is None:
            answer = await self.cluster.call(runtime, ("LOCK.CANCEL", name, owner), timeout=timeout)
            if (token := checked(answer.reply)) is None:
                return True
        answer = await self.cluster.call(runtime, ("LOCK.RELEASE", name, token), timeout=timeout)
        if is_error(answer.reply, "FENCED"):
            return answer.was_unknown  # The attempt whose reply was lost may have ended it.
        checked(answer.reply)
        return True

    def _spawn(self, job: Callable[[], Coroutine[Any, Any, None]]) -> None:
        spawn(lambda: run(job()))

    async def _lasts(self, seconds: float) -> bool:
        """Waits so long, unless the session ends first."""
        return not await BLOCKING.until(self.changed, self.lease.loss, now() + seconds)

    async def _keep(self) -> None:
        try:
            await self._open()
            self._spawn(self._listen)
            self._spawn(self._audit)
            await self._renew()
            # Holders that were told of the loss have the rest of the TTL to stop.
            expiry = self.lease.deadline + self._ttl * (1 - TRUSTED_SHARE)
            await BLOCKING.until(self.changed, lambda: self._is_closing, expiry)
            with suppress(RedisError):  # The sessions then end with their TTLs.
                await self.cluster.call(BLOCKING, ("SESSION.CLOSE", self.id))
                await self.lanes.close(BLOCKING)
        except RedisError as error:
            self._failure = error
        finally:
            self._is_closed = True
            self.end(ENDED)

    async def _open(self) -> None:
        # A session whose reply was lost holds nothing, and ends by itself.
        command = ("SESSION.OPEN", math.ceil(self._ttl * 1000), "NAME", self.cluster.name)
        reply, sent, _ = await self.cluster.call(BLOCKING, command)
        self.id = checked(reply)
        self.use()
        self.lease.prolong(sent + self._ttl * TRUSTED_SHARE)
        self.changed.notify()

    async def _renew(self) -> None:
        trusted = self._ttl * TRUSTED_SHARE
        while await self._lasts(self.lease.deadline - trusted + self._ttl / 3 - now()):
            try:
                reply, sent, _ = await self.cluster.call(
                    BLOCKING, ("SESSION.RENEW", self.id), timeout=self.lease.deadline - now()
                )
                if not self.is_ended_by(reply):
                    checked(reply)
                    self.lease.prolong(sent + trusted)
            except RedisError as error:
                report(logging.WARNING, f"cannot renew Warlock session {self.id}: {error}")
                await self._lasts(self._ttl / 8)

    async def _listen(self) -> None:
        """Receives lock events from the node that serves the client's calls."""
        cluster = self.cluster
        while (channel := self.channel) and not self.lease.loss():
            try:
                node = cluster.members.current
                with closing(await cluster.connect(BLOCKING, node, cluster.patience)) as connection:
                    checked(*await connection.exchange(("SUBSCRIBE", channel)))
                    await self._hear(connection)
            except NoPermissionError:
                self.channel = None
            except (OSError, RedisError):
                await self._lasts(cluster.patience)

    async def _hear(self, connection: Connection) -> None:
        members, self._is_subscribed = self.cluster.members, True
        self._doubt()
        try:
            while members.leads_to(connection, members.current) and not self.lease.loss():
                if connection.has_input(LOOK_EVERY):
                    *_, message = checked(await connection.read())
                    if not self._ledger.hear(message):
                        self._doubt()
        finally:
            self._is_subscribed = False
            self._doubt()

    def _doubt(self) -> None:
        if not self._is_in_doubt:
            self._is_in_doubt = True
            self.changed.notify()

    async def _audit(self) -> None:
        """Finds what the events have not told, and gives back what nobody wants."""

        def is_due() -> bool:
            self._end_what_is_overdue()
            must_poll = self._ledger.requests and not (self._is_subscribed and self.channel)
            return bool(self._is_in_doubt or must_poll or self.lease.loss())

        while await self._lasts(POLL_EVERY):
            self._is_in_doubt = False
            try:
                await self._give_back()
                await self._compare()
            except RedisError as error:
                report(logging.INFO, f"cannot check Warlock session {self.id}: {error}")
                await self._lasts(self.cluster.patience)
            await BLOCKING.until(self.changed, is_due, now() + AUDIT_EVERY)

    def _end_what_is_overdue(self) -> None:
        for request in self._ledger.requests.copy().values():
            # The holder has as long to stop as before an expiry.
            if request.limit and now() > request.limit[0] + self._ttl * (1 - TRUSTED_SHARE):
                request.changed.notify()
                self.retire(request, request.limit[1])
        with self._mutex:
            if not (self._is_kept or self._ledger.requests) and now() > self._used_at + IDLE_MAX:
                self.close(IDLE)

    async def _compare(self) -> None:
        before = self._ledger.beliefs()
        reply, _, _ = await self.cluster.call(BLOCKING, ("SESSION.INFO", self.id))
        if self.is_ended_by(reply):
            return
        locks = map(pairs, pairs(checked(reply))[b"locks"])
        claims = [Claim(it[b"names"][0], it[b"owner"], it[b"token"]) for it in locks]
        if strays := {*self._ledger.compare(before, claims)} - self._abandoned:
            self._abandoned |= strays
            self._doubt()

    async def _give_back(self) -> None:
        for claim in self._abandoned.copy():
            try:
                await self.give_up(BLOCKING, claim)
            except NoPermissionError:
                # The cluster ends a wait when it takes the right away, but not a grant.
                if claim.token:
                    if not self._ledger.requests:
                        self.close("it was closed to free a lock that its user may not release")
                    continue
            self._abandoned.discard(claim)
