"""The driver of the case `section` for Python. docs/internals/benchmarks.md has the protocol.

section.py warlock|warlock-reads|socket|valkey[-asyncio] HOST:PORT TASKS LOCKS

The first lock of a process is timed too, so each way imports only what it needs.
"""

import sys

if __name__ == "__main__":
    way, address, tasks, locks = sys.argv[1:]
    numbers = [task % int(locks) for task in range(int(tasks))]
    if way.endswith("-asyncio"):
        from section_asyncio import serve
    else:
        from section_threads import serve
    serve(way.removesuffix("-asyncio"), address, [(f"lock:{n}", f"counter:{n}") for n in numbers])
