"""Converts arguments and replies as the installed redis-py does."""

from functools import lru_cache
from typing import Any

import redis
from redis.client import EMPTY_RESPONSE, NEVER_DECODE

from .resp import ErrorReply

INTERNAL_OPTIONS = (NEVER_DECODE, EMPTY_RESPONSE, "keys")


class Call:
    """What a command method of redis-py asks for."""

    __slots__ = ("arguments", "name", "options", "verb")

    def __init__(self, codec: "Codec", args: tuple[Any, ...], options: dict[str, Any]) -> None:
        # The arguments begin with the name of the command, and `verb` is the first in lower case.
        self.arguments, self.options = [*map(codec.encode, args)], options
        self.name, self.verb, self.arguments[:1] = spellings(self.arguments[0])


@lru_cache(maxsize=1024)
def spellings(name: bytes) -> tuple[str, bytes, list[bytes]]:
    words = name.split()
    return name.decode().upper(), words[0].lower(), words


class Codec:
    def __init__(self, decode_responses: bool) -> None:
        # This client never connects. With a pool of ours, it reads no metadata from the disk.
        pool = redis.ConnectionPool(protocol=2, decode_responses=decode_responses)
        self.model: Any = redis.Redis(connection_pool=pool)
        self.encoder: Any = self.model.get_encoder()
        self._decodes, self._callbacks = decode_responses, dict(self.model.response_callbacks)

    def encode(self, value: Any) -> bytes:
        if type(value) is str:
            return value.encode()
        if type(value) is int:
            return b"%d" % value
        if type(value) is bytes:
            return value
        from . import digits  # Most programs never need the module decimal, which is slow to load.

        if type(value) is not bool and isinstance(value, digits.Number):
            return digits.plain_digits(value)
        return bytes(self.encoder.encode(value))

    def decode(self, reply: Any) -> Any:
        if isinstance(reply, list):
            return [self.decode(item) for item in reply]
        return reply.exception() if isinstance(reply, ErrorReply) else self.encoder.decode(reply)

    def result(self, call: Call, reply: Any) -> Any:
        """What redis-py returns for this reply, or the exception that it raises."""
        if type(reply) is ErrorReply:
            return call.options.get(EMPTY_RESPONSE, reply.exception())
        if type(reply) is list or self._decodes:
            reply = reply if NEVER_DECODE in call.options else self.decode(reply)
        if not (callback := self._callbacks.get(call.name)):
            return reply
        options = {name: it for name, it in call.options.items() if name not in INTERNAL_OPTIONS}
        return callback(reply, **options)
