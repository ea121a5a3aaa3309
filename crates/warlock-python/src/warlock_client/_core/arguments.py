"""Checks of arguments, so that a mistake raises where it was made."""

import math
import re

Text = str | bytes

NAME_BYTES_MAX = 1024
LABEL_BYTES_MAX = 200


def seconds(what: str, value: float, least: float = 0, most: float = math.inf) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise TypeError(f"{what} must be a number of seconds, not {value!r}")
    if not least <= value <= most:
        bounds = f"at least {least}" if most == math.inf else f"from {least} to {most}"
        raise ValueError(f"{what} must be {bounds} seconds, not {value!r}")
    return value


def limit(what: str, value: float | None) -> float:
    """A time in seconds, where None means no limit."""
    return math.inf if value is None else seconds(what, value)


def flag(what: str, value: bool) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{what} must be True or False, not {value!r}")
    return value


def integer(what: str, value: int, least: int, most: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{what} must be an int, not {value!r}")
    if not least <= value <= most:
        raise ValueError(f"{what} must be from {least} to {most}, not {value}")
    return value


def text(what: str, value: Text) -> bytes:
    if not isinstance(value, Text):
        raise TypeError(f"{what} must be str or bytes, not {type(value).__name__}")
    return value.encode() if isinstance(value, str) else value


def lock_name(value: Text) -> bytes:
    name = value.encode() if type(value) is str else text("each name of a lock", value)
    if not 1 <= len(name) <= NAME_BYTES_MAX:
        raise ValueError(f"the name of a lock has 1 to {NAME_BYTES_MAX} bytes, not {len(name)}")
    return name


def label(what: str, value: str) -> str:
    """A part of the owner of a lock."""
    encoded = text(what, value)
    if len(encoded) > LABEL_BYTES_MAX or not re.fullmatch(rb"[!-~]+", encoded):
        raise ValueError(
            f"{what} must be 1 to {LABEL_BYTES_MAX} printable ASCII characters without spaces"
        )
    return encoded.decode()
