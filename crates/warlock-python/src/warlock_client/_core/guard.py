"""Commands that the cluster executes once, and only while a token holds its lock."""

import hashlib
from typing import Any, NoReturn

from redis.exceptions import NoScriptError

from ..errors import LockLost, Unavailable
from .cluster import Batch
from .codec import Call
from .contender import Contender
from .native import now
from .resp import ErrorReply, Words, checked, is_error, pack
from .retry import Retry


class BaseGuarded:
    """What the command methods of redis-py need of their class."""

    def __init__(self, contender: Contender) -> None:
        self._contender, self._codec = contender, contender.client.codec

    def get_encoder(self) -> Any:
        return self._codec.encoder

    def get_connection_kwargs(self) -> Any:
        return self._codec.model.get_connection_kwargs()

    def watch(self, *_: Any) -> NoReturn:
        raise TypeError("WATCH cannot be guarded: lock the key's name too, or use a script")

    def _is_read(self, call: Call) -> bool:
        return call.verb in self._contender.session.cluster.read_commands

    async def _execute(self, call: Call, is_read: bool) -> Any:
        contender = self._contender
        if call.name == "SCRIPT LOAD":  # The command cannot be guarded, and changes no key.
            client = contender.client
            reply = await client.cluster.query(client.runtime, *call.arguments)
        else:
            command = (b"LOCK.GUARD", *contender.fence, *call.arguments)
            reply = await self._send(command, (), is_read)
            if type(reply) is ErrorReply and reply.code == "FENCED":
                await self._check_fence()
        if isinstance(result := self._codec.result(call, reply), Exception):
            raise result
        return result

    async def _send(self, command: Words, before: Words, is_read: bool) -> Any:
        """Sends a guarded command. EXEC has its packed transaction `before` it."""
        contender = self._contender
        session, runtime = contender.session, contender.client.runtime
        contender.check()
        try:
            if not is_read:
                contender.values.clear()
                return await session.call(runtime, command, before)
            if session.calls.unknown:
                await session.settle(runtime)
            cluster, request, batch = session.cluster, pack(command), None
            if before:
                request, batch = b"".join((*before, request)), Batch(len(before) + 1)
            return await cluster.send(runtime, request, Retry(now() + cluster.timeout), batch)
        except (Unavailable, LockLost):
            contender.check()
            raise

    async def _check_fence(self) -> None:
        """Raises if the guard has replied FENCED. A command may reply so for another token."""
        contender = self._contender
        contender.check()
        session = contender.session
        await session.catch_up(contender.client.runtime, now() + session.cluster.timeout)
        contender.check()

    def _results(self, calls: list[Call], replies: list[Any], raise_on_error: bool) -> list[Any]:
        results = [self._codec.result(*pair) for pair in zip(calls, replies, strict=True)]
        for result in results:
            if raise_on_error and isinstance(result, Exception):
                raise result
        return results


class BasePipeline(BaseGuarded):
    """Collects commands for one transaction."""

    def __init__(self, contender: Contender) -> None:
        self._contender, self._codec = contender, contender.client.codec
        self._calls: list[Call] = []
        self._scripts: dict[bytes, bytes] = {}

    def __len__(self) -> int:
        return len(self._calls)

    def __bool__(self) -> bool:
        return True

    def multi(self) -> None:
        """Does nothing, because every pipeline is a transaction."""

    def execute_command(self, *args: Any, **options: Any) -> Any:
        self._collect(Call(self._codec, args, options))
        return self

    def _collect(self, call: Call) -> None:
        # A script that the cluster lacks would fail the commands around it, or follow them. So its
        # source is sent, which a registered script gives to `script_load` upon this error.
        if call.name in ("EVALSHA", "EVALSHA_RO"):
            if (source := self._scripts.get(call.arguments[1])) is None:
                raise NoScriptError("a pipeline needs the source: use register_script or eval")
            call.arguments[:2] = call.name.replace("SHA", "").encode(), source
        self._calls.append(call)

    def _note_script(self, script: Any) -> str:
        source = self._codec.encode(script)
        sha = hashlib.sha1(source, usedforsecurity=False).hexdigest()
        self._scripts[sha.encode()] = source
        return sha

    async def _execute_all(self, raise_on_error: bool, release: bool) -> list[Any]:
        contender = self._contender
        if release and (contender.terms.is_reentrant or contender.terms.period):
            raise ValueError("a reentrant lock takes no release=True: an outer block may need it")
        calls, self._calls = self._calls, []
        is_read = all(map(self._is_read, calls))
        if release and not is_read:
            status, *details = await contender.commit(operations(b"WRITE", calls))
            if status == b"ABORTED":
                raise details[1].exception()  # No command has a result.
            return self._results(calls, details[-1], raise_on_error)
        replies = []
        if calls:
            guard = (b"LOCK.GUARD", *contender.fence)
            queued = [pack([b"MULTI"]), *(pack((*guard, *it.arguments)) for it in calls)]
            replies = checked(await self._send([b"EXEC"], queued, is_read))
            if is_error(replies[0], "FENCED"):
                await self._check_fence()
        else:
            contender.check()
        if release:
            try:
                await contender.release(None, is_broken_off=False)
            finally:
                contender.abandon()
        return self._results(calls, replies, raise_on_error)


def operations(kind: bytes, calls: list[Call]) -> list[bytes]:
    """The calls as arguments of LOCK.COMMIT."""
    arguments: list[bytes] = []
    for call in calls:
        arguments += (kind, b"%d" % len(call.arguments))
        arguments += call.arguments
    return arguments
