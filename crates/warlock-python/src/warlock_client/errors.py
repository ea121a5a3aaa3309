"""The errors of the package. A refused login or a failed command raises redis-py's own error."""

import redis


class WarlockError(redis.RedisError):
    """The base of the errors below."""

    def __repr__(self) -> str:
        return Exception.__repr__(self)  # That of redis-py omits the message.


class LockLost(WarlockError):
    """The lock must not be relied on. A guarded command that raises this was not executed."""


class LockTimeout(WarlockError):
    """The lock was not granted within `wait`."""


class Unavailable(WarlockError, redis.ConnectionError):
    """No node has served within `timeout`. A command that raises this was not executed."""


class Rejected(WarlockError, redis.ConnectionError):
    """Trying again is of no use: TLS fails, or the server is not of the client's cluster."""


class OutcomeUnknown(WarlockError):
    """A command was sent, and the cluster has not told whether it was executed."""


class CommitFailed(WarlockError):
    """The cluster has refused the writes of a section, or has `executed` them with an error."""

    def __init__(self, message: str, executed: bool = False) -> None:
        super().__init__(message)
        self.executed = executed
