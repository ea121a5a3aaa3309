"""Commands that the cluster executes once, and only while a token holds its lock."""

import hashlib
from typing import Any, NoReturn

from redis.exceptions import NoScriptError

from ..errors import Unavailable
from .codec import Call
from .connection import Command, checked, is_error
from .contender import Contender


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

    async def _execute(self, call: Call) -> Any:
        if call.name == "SCRIPT LOAD":  # It cannot be guarded, and changes no key.
            client = self._contender.client
            reply = await client.cluster.query(client.runtime, *call.words)
        else:
            reply = await self._send(self._guard(call), is_read=call.is_read)
        return self._results([call], [reply], raise_on_error=True)[0]

    async def _send(self, *commands: Command, is_read: bool) -> Any:
        contender = self._contender
        session, runtime = contender.session, contender.client.runtime
        contender.check()
        try:
            if not is_read:
                return await session.lanes.call(runtime, *commands)
            await session.lanes.settle(runtime)
            return (await session.cluster.call(runtime, *commands)).reply
        except Unavailable:
            contender.check()
            raise

    def _guard(self, call: Call) -> Command:
        return ("LOCK.GUARD", self._contender.terms.names[0], self._contender.token, *call.words)

    def _results(self, calls: list[Call], replies: list[Any], raise_on_error: bool) -> list[Any]:
        contender = self._contender
        # A command can also be refused for another token, which is its own affair.
        if replies and is_error(replies[0], f"FENCED token {contender.token} "):
            contender.request.note_end(contender.token)
            contender.check()
        results = [self._codec.result(*pair) for pair in zip(calls, replies, strict=True)]
        for result in results:
            if raise_on_error and isinstance(result, Exception):
                raise result
        return results


class BasePipeline(BaseGuarded):
    """Collects commands for one transaction."""

    def __init__(self, contender: Contender) -> None:
        super().__init__(contender)
        self._calls: list[Call] = []
        self._scripts: dict[bytes, bytes] = {}

    def __len__(self) -> int:
        return len(self._calls)

    def __bool__(self) -> bool:
        return True

    def multi(self) -> None:
        """Does nothing, because every pipeline is a transaction."""

    def execute_command(self, *args: Any, **options: Any) -> Any:
        self._collect(self._codec.call(args, options))
        return self

    def _collect(self, call: Call) -> None:
        # A script that the cluster lacks would fail after the commands before it have run. So its
        # source is sent, which a registered script gives to `script_load` upon this error.
        if call.name in ("EVALSHA", "EVALSHA_RO"):
            if (source := self._scripts.get(call.words[1])) is None:
                raise NoScriptError("a pipeline needs the source: use register_script or eval")
            call.words[:2] = call.name.replace("SHA", "").encode(), source
        self._calls.append(call)

    def _note_script(self, script: Any) -> str:
        source = self._codec.encode(script)
        sha = hashlib.sha1(source, usedforsecurity=False).hexdigest()
        self._scripts[sha.encode()] = source
        return sha

    async def _commit(self, raise_on_error: bool, release: bool) -> list[Any]:
        if release and self._contender.terms.is_reentrant:
            raise ValueError("a reentrant lock takes no release=True: an outer block may need it")
        calls, self._calls = self._calls, []
        if release:
            replies = await self._contender.release_after([*map(self._guard, calls)])
        else:
            commands = ["MULTI"], *map(self._guard, calls), ["EXEC"]
            replies = checked(await self._send(*commands, is_read=all(it.is_read for it in calls)))
        return self._results(calls, replies, raise_on_error)
