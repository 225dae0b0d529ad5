"""The SDK changes the interpreter only in `_patches.py`, and the manual lists each change."""

import re
import subprocess
import sys
from pathlib import Path

import meshnode

ROOT = Path(meshnode.__file__).parent
MANUAL = Path(__file__).parents[4] / "docs/reference/python-behaviour.md"
# Prints the functions of the standard library that differ during a run.
PROGRAM = """
import asyncio, concurrent.futures.thread, multiprocessing.process, sys
import aiohttp.web, pydantic

def functions():
    modules = [each for name, each in list(sys.modules.items()) if name.partition(".")[0] in sys.stdlib_module_names]
    classes = [each for module in modules for each in vars(module).values() if isinstance(each, type)]
    holders = [*modules, *classes, asyncio.get_running_loop()]
    return {(id(holder), name): value for holder in holders for name, value in vars(holder).items()}

def is_ours(value):
    value = getattr(value, "func", value) if type(value).__name__ == "partial" else value
    module = value.__globals__.get("__name__") if type(value) is type(is_ours) else type(value).__module__
    return str(module).startswith("meshnode")

async def main():
    from meshnode import Mesh
    from meshnode._processes import stopping_on_signal
    from meshnode.testing import FakeNode

    @(mesh := Mesh()).agent
    async def look(_: str) -> list[str]:
        return sorted({name for (_, name), value in functions().items() if is_ours(value)})

    async with FakeNode(mesh):
        with stopping_on_signal(print):
            print(*await mesh.call(look, ""))

asyncio.run(main())
"""


def test_the_manual_lists_what_a_worker_replaces() -> None:
    replaced = subprocess.check_output([sys.executable, "-c", PROGRAM], cwd=ROOT.parent, text=True).split()
    section = MANUAL.read_text().partition("## Changes to the interpreter")[2].partition("\n## ")[0]
    listed = {name.rpartition(".")[2] for name in re.findall(r"`([\w.]+)`", section)}
    assert {"call_soon", "set", "submit", "system", "open"} <= set(replaced)
    assert set(replaced) - listed == {"_task_factory"}


def test_no_other_module_installs_a_hook() -> None:
    hook = re.compile(r"(?<!_patches)\.(set_task_factory|setprofile|settrace|register_at_fork|addaudithook)\(")
    assert [file.name for file in ROOT.rglob("*.py") if hook.search(file.read_text())] == ["_patches.py"]
