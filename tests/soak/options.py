"""The command line. As a program, it only checks its arguments."""

import argparse
import os
from dataclasses import dataclass
from pathlib import Path

# A shorter run has too few samples to tell growth from the warm-up.
MINUTES_MIN = 10
ABOUT = """Runs real programs on a secured cluster through the events of a year; see
docs/internals/soak.md. Needs root. WARLOCKD names the program to test, with the other programs
beside it. Exit codes: 0 nothing found, 1 something found, 2 usage, 3 could not run."""


@dataclass
class Options:
    minutes: int = 90
    seed: int = int(os.environ.get("WARLOCK_SEED", "1"))
    folder: Path | None = None


def parse() -> Options:
    parser = argparse.ArgumentParser("scripts/soak", description=ABOUT, allow_abbrev=False)
    parser.add_argument("--minutes", type=int, help=f"at least {MINUTES_MIN} (default: 90)")
    parser.add_argument("--seed", type=int, help="orders the events (default: WARLOCK_SEED, or 1)")
    parser.add_argument("--folder", type=Path, help="a new directory for logs, data and plots")
    options = parser.parse_args(namespace=Options())
    if options.minutes < MINUTES_MIN:
        parser.error(f"--minutes must be at least {MINUTES_MIN}")
    if options.folder and options.folder.exists():
        parser.error(f"{options.folder} exists: name a new directory")
    return options


if __name__ == "__main__":
    parse()
