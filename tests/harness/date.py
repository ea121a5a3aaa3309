"""Steps the date of some programs, and leaves the machine's clock alone.

A time namespace cannot shift the date, and libfaketime does not reach Go.
"""

import struct
import subprocess
from pathlib import Path


class Date:
    def __init__(self, folder: Path) -> None:
        library, self._file = folder / "date.so", folder / "date-offset"
        source = Path(__file__).with_suffix(".c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        self._file.write_bytes(bytes(8))
        # The start of a command line whose program gets this date.
        self.wrapper: list[object] = ["env", f"LD_PRELOAD={library}", f"DATE_OFFSET={self._file}"]

    def shift(self, seconds: int) -> None:
        """Sets the date this many seconds ahead of the machine's."""
        with self._file.open("r+b") as file:
            file.write(struct.pack("q", seconds))
