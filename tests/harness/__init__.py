"""What the Python tests and the training share. Only `cluster` needs more than Python itself.

`cluster.Cluster` is the shipped test cluster, and the first choice. `nodes.Nodes` is for tests that
decide which program each node runs, where, and when.
"""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The shipped test cluster reads the variable too.
WARLOCKD = Path(os.environ.setdefault("WARLOCKD", str(ROOT / "target/debug/warlockd"))).absolute()
ADMIN = WARLOCKD.with_name("warlock-admin")
IS_FULL = "FULL" in os.environ
