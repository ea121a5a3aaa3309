"""Writes numbers of any type in plain digits."""

import math
import numbers
from decimal import Decimal

import redis

Number = numbers.Real | Decimal

# The greatest exponent of a number that is sent in plain digits.
EXPONENT_MAX = 4000


def plain_digits(number: Number) -> bytes:
    """A whole number of any type becomes an integer, and no number has an exponent."""
    if isinstance(number, numbers.Integral):
        return b"%d" % int(number)
    if not isinstance(number, Decimal):
        if not math.isfinite(number):
            return repr(float(number)).encode()
        is_exact = isinstance(number, numbers.Rational) and number.denominator == 1
        number = Decimal(str(number) if is_exact else repr(float(number)))
    if not number.is_finite() or abs(number.adjusted()) > EXPONENT_MAX:
        raise redis.DataError(f"{number} cannot be sent in plain digits: pass it as a string")
    return b"%d" % int(number) if number == int(number) else format(number, "f").encode()
