"""Checks what the clients have written down. Each record is one line of JSON."""

import json
from itertools import pairwise
from pathlib import Path
from typing import Any

Record = dict[str, Any]


class Ledger:
    """A file to which several processes append."""

    def __init__(self, name: str) -> None:
        Path(name).touch()
        self.name, self.offset = name, 0
        self.records: list[Record] = []

    def read(self) -> list[Record]:
        with open(self.name, "rb") as file:
            file.seek(self.offset)
            lines = [line for line in file if line.endswith(b"\n")]
        self.offset += sum(map(len, lines))
        self.records += map(json.loads, lines)
        return self.records


def check_counter(records: list[Record], final: int | None = None) -> None:
    """A holder notes its token, when it held the lock and what it read, and then adds one.

    It notes `wrote` once that is acknowledged. `final` is the counter after the last holder.
    """
    acknowledged = {it["wrote"] for it in records if "wrote" in it}
    grants = sorted((it for it in records if "token" in it), key=lambda it: it["token"])

    def check_value(grant: Record, found: int) -> None:
        least = grant["read"] + (grant["token"] in acknowledged)
        assert found >= least, f"a write is lost: the counter is {found} after {grant}"
        assert found <= grant["read"] + 1, f"the counter has jumped to {found} after {grant}"

    for first, second in pairwise(grants):
        is_in_turn = first["token"] < second["token"] and first["until"] <= second["since"]
        assert is_in_turn, f"two holders of one lock: {first} and {second}"
        check_value(first, second["read"])
    if final is not None:
        check_value(grants[-1], final)


def open_jobs(records: list[Record]) -> set[str]:
    """The jobs that were acknowledged to the producer, and that no worker has run."""
    done = {it["done"] for it in records if "done" in it}
    return {it["added"] for it in records if "added" in it} - done
