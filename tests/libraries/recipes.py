"""The JavaScript of docs/using/recipes.md as printed, with the lock free, held, and lost."""

import os
import subprocess
import sys
from pathlib import Path

from common import clients
from harness.waiting import eventually

library = sys.argv[1].removeprefix("recipe-")
page = (Path(__file__).parents[2] / "docs/using/recipes.md").read_text()
recipe = page.split(f"\n## {library}\n")[1].split("```")[1].split("\n", 1)[1]
ip, port = sys.argv[2].split(":")
recipe = recipe.replace("127.0.0.1", ip).replace("7001", port)
interpreter, file, work = "node", "recipe.mjs", "console.log(`working with ${token}`)"
Path("node_modules").symlink_to(os.environ["NODE_PATH"])
call = clients(decode_responses=True, protocol=3)[2].execute_command


def start(old="", new=""):
    assert old in recipe, old
    Path(file).write_text(recipe.replace(old, new))
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    return subprocess.Popen([interpreter, file], **output)


def ends(program, status, text):
    said = program.communicate(timeout=60)[0]
    assert program.returncode == status and said.startswith(text), (program.returncode, said)
    return said


held = call("LOCK.ACQUIRE", "report", "rival", "PX", 600_000)
ends(start("10_000", "50"), 1, "busy")
waiting = start()
eventually(lambda: call("LOCK.INFO", "report")["waiters"], "it to stand in line")
assert call("GET", "report:state") is None
call("LOCK.RELEASE", "report", held)
assert int(ends(waiting, 0, "working with ").split()[-1]) > held
assert call("GETDEL", "report:state") == "done" and not call("LOCK.LIST")

ends(start(work, "undefined_name()"), 1, "")
assert not call("LOCK.LIST"), "work that fails gives the lock back"

ends(start(work, 'call("LOCK.FORCE", "report", "a test")'), 1, "lost")
assert call("GET", "report:state") is None
