"""What a node takes from its machine, and whether that keeps growing."""

import os
import re
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from statistics import median

Series = list[tuple[float, float]]

MIB = 1 << 20
# Eviction keeps the sum of all data level, so a leak of keys shows only in this part.
OTHER_DATA = "data without the cache, MiB"
# Growth up to this much over a whole run counts as noise.
TOLERANCES = {"memory, MiB": 6, OTHER_DATA: 3, "disk, MiB": 24, "threads": 2, "descriptors": 16}


def measure(pid: int, data: Path) -> dict[str, float]:
    status = dict(
        re.findall(r"^(\w+):\s+(\d+)", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    )
    descriptors = list(Path(f"/proc/{pid}/fd").iterdir())
    # A removed file keeps its space while it is open.
    files = {}
    for path in [*data.rglob("*"), *descriptors]:
        with suppress(FileNotFoundError):
            if Path(os.path.realpath(path)).is_relative_to(data):
                stat = path.stat()
                files[stat.st_ino] = stat.st_blocks * 512
    return {
        "memory, MiB": (int(status["RssAnon"]) + int(status["VmSwap"])) / 1024,
        "disk, MiB": sum(files.values()) / MIB,
        "threads": int(status["Threads"]),
        "descriptors": len(descriptors),
    }


def judged(resource: str, nodes: dict[str, Series]) -> dict[str, Series]:
    """Clients move their connections between nodes, so descriptors count as one sum."""
    if resource != "descriptors":
        return nodes
    samples = zip(*nodes.values(), strict=False)
    return {" and ".join(nodes): [(it[0][0], sum(value for _, value in it)) for it in samples]}


def levels(series: Series) -> list[float]:
    """The medians of the last four fifths. The first fifth is the warm-up."""
    values = [value for _, value in series]
    return [
        median(values[len(values) * it // 5 : len(values) * (it + 1) // 5]) for it in (1, 2, 3, 4)
    ]


def keeps_growing(series: Series, tolerance: float) -> bool:
    """One small step is no leak: the level must rise at least twice, or by much."""
    steps = [later - earlier for earlier, later in pairwise(levels(series))]
    is_steady = sum(it > tolerance / 6 for it in steps) >= 2
    return sum(steps) > (tolerance if is_steady else 4 * tolerance)
