"""Converts arguments and replies as the installed redis-py does."""

from typing import Any, NamedTuple

import redis
from redis.client import EMPTY_RESPONSE, NEVER_DECODE

from .commands import READS
from .connection import ErrorReply


class Call(NamedTuple):
    """What a command method of redis-py asks for."""

    name: str
    words: list[bytes]
    options: dict[str, Any]

    @property
    def is_read(self) -> bool:
        return self.words[0].lower() in READS


class Codec:
    def __init__(self, decode_responses: bool) -> None:
        # It never connects.
        self.model: Any = redis.Redis(protocol=2, decode_responses=decode_responses)
        self.encoder: Any = self.model.get_encoder()

    def encode(self, value: Any) -> bytes:
        return bytes(self.encoder.encode(value))

    def decode(self, reply: Any) -> Any:
        if isinstance(reply, list):
            return [self.decode(item) for item in reply]
        return reply.exception() if isinstance(reply, ErrorReply) else self.encoder.decode(reply)

    def call(self, args: tuple[Any, ...], options: dict[str, Any]) -> Call:
        name, *rest = map(self.encode, args)
        return Call(name.decode().upper(), [*name.split(), *rest], options)

    def result(self, call: Call, reply: Any) -> Any:
        """What redis-py returns for this reply, or the exception that it raises."""
        if isinstance(reply, ErrorReply):
            return call.options.get(EMPTY_RESPONSE, reply.exception())
        if NEVER_DECODE not in call.options:
            reply = self.decode(reply)
        internal = (NEVER_DECODE, EMPTY_RESPONSE, "keys")
        options = {name: value for name, value in call.options.items() if name not in internal}
        callback = self.model.response_callbacks.get(call.name)
        return callback(reply, **options) if callback else reply
