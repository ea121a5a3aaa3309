"""What the workers of RQ do; they find a job by the name of its module."""

import rq


def square(number):
    return number * number


def fail_at_first():
    if rq.get_current_job().connection.incr("tries") == 1:
        raise RuntimeError("the first try")
    return "the second try"


def fail():
    raise RuntimeError("every try")
