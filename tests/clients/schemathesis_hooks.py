"""Keeps generated requests from waiting, and gives generated arguments to real commands."""

import zlib

import schemathesis

COMMANDS = ["SET", "GET", "MSET", "INCRBYFLOAT", "HSET", "HGETALL", "ZADD", "SADD", "LOCK.INFO"]


def name_commands(body):
    if isinstance(body, dict):
        for member in ("command", "commands"):
            name_commands(body.get(member))
    elif isinstance(body, list) and body:
        if isinstance(body[0], str):
            body[0] = COMMANDS[zlib.crc32(ascii(body).encode()) % len(COMMANDS)]
        for element in body:
            if isinstance(element, list):
                name_commands(element)


@schemathesis.hook
def before_call(context, case, kwargs):
    if case.path == "/v1/command":
        name_commands(case.body)
    waits = [it for it in (case.query, case.body) if isinstance(it, dict) and "wait" in it]
    if waits and case.path_parameters:
        # A lock of its own is free.
        case.path_parameters["name"] = f"{case.path_parameters.get('name')}{case.id}"
