"""The errors of the package. A refused login or a failed command raises redis-py's own error."""

import redis


class WarlockError(redis.RedisError):
    """The base of the errors below."""

    def __repr__(self) -> str:
        return Exception.__repr__(self)  # redis-py's own method omits the message.


class LockLost(WarlockError):
    """The lock must not be relied on. A guarded command that raises this was not executed."""


class LockTimeout(WarlockError):
    """The lock was not granted within `wait`."""


class Unavailable(WarlockError, redis.ConnectionError):
    """No node has served within `timeout`. A command that raises this was not executed."""


class Rejected(WarlockError, redis.ConnectionError):
    """Trying again is of no use: TLS fails, or the server is too old or of another cluster."""


class OutcomeUnknown(WarlockError):
    """A command was sent, and the cluster has not told whether it was executed."""


class CommitFailed(WarlockError):
    """A write of a section has failed, and nothing was written.

    `write` is the number of that write, from 1, or 0 if none in particular is at fault. Only on the
    `redis` backend, which cannot undo, is `executed` ever true: the other writes then stay.
    """

    def __init__(self, message: str, executed: bool = False, write: int = 0) -> None:
        super().__init__(message)
        self.executed = executed
        self.write = write
