"""Runs the Python blocks of one page of the manual, in order and in one module.

usage: _reader.py PAGE URL TOKEN

A block may use `await` at its top level, and the names `mesh` and `TOKEN`. The node's default address and `DATA/` are
replaced. Every mesh with agents is served, `test_*` functions are called, and a block that begins with `# NAME.py` can
be imported. In the end, every global name that the blocks use must exist.

A file in this directory that is named like the page, such as guides_python.py, is executed first, in the same module.
It defines the names that the page leaves out, and may have:

    def before(block)   called with the text of each block, before it runs
    ENDLESS = [text]    a block that contains such a text never ends, and runs in the background
    async def check()   called last; `printed()` is what the blocks have printed
"""

import ast
import asyncio
import builtins
import contextlib
import dis
import inspect
import io
import os
import re
import sys
import textwrap
import threading
import traceback
import types
from pathlib import Path

from meshnode import AgentMesh, Mesh

ROOT = Path(__file__).resolve().parents[4]
BLOCK = re.compile(r"^( *)```python\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)


def name_of(page):
    return re.sub(r"\W", "_", str(page.relative_to(ROOT).with_suffix("")).removeprefix("docs/")).lower()


def blocks_of(page):
    """The number of lines before each block, and its text."""
    text = page.read_text()
    return [(text.count("\n", 0, match.start(2)), textwrap.dedent(match[2])) for match in BLOCK.finditer(text)]


def globals_of(code):
    yield from (each.argval for each in dis.get_instructions(code) if each.opname == "LOAD_GLOBAL")
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from globals_of(constant)


class Reader:
    """Meshes are served by a loop in another thread, so that a block can also block."""

    def __init__(self, page, url, token):
        self.page, self.url, self.output = page, url, io.StringIO()
        self.names = vars(sys.modules.setdefault("page", types.ModuleType("page")))
        self.names.update(mesh=Mesh(), TOKEN=token, printed=self.output.getvalue)
        self.served, self.endless, self.used = [], [], set()
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def start(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop)

    def read(self):
        if (file := Path(__file__).with_name(f"{name_of(self.page)}.py")).exists():
            exec(compile(file.read_text(), file, "exec"), self.names)
        with contextlib.redirect_stdout(self.output):
            for line, block in blocks_of(self.page):
                self.run(line, block)
            self.serve()
            if "check" in self.names:
                self.start(self.names["check"]()).result()
        for future in self.endless:
            assert not future.done(), f"an endless block has ended with {future.result()}"
        missing = self.used - self.names.keys() - vars(builtins).keys()
        assert not missing, f"define {', '.join(sorted(missing))} in the page or in {file}"

    def run(self, line, block):
        source = block.replace("http://127.0.0.1:7950", self.url).replace("127.0.0.1:7950", self.url.partition("//")[2])
        source = "\n" * line + source.replace("DATA/", os.environ["MESHNODE_DATA"] + "/")
        code = compile(source, self.page, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
        self.used.update(globals_of(code))
        if named := re.match(r"# (\w+)\.py\n", block):
            sys.modules[named[1]] = sys.modules["page"]
        self.serve()
        self.names.get("before", id)(block)
        earlier = dict(self.names)
        if not code.co_flags & inspect.CO_COROUTINE:
            exec(code, self.names)
        elif any(text in block for text in self.names.get("ENDLESS", ())):
            self.endless.append(self.start(eval(code, self.names)))
        else:
            self.start(eval(code, self.names)).result()
        for name, test in list(self.names.items()):
            if name.startswith("test_") and test is not earlier.get(name):
                # A test serves the mesh itself.
                while self.served:
                    self.start(self.served.pop().close()).result()
                if inspect.iscoroutine(result := test()):
                    asyncio.run(result)

    def serve(self):
        for mesh in list(self.names.values()):
            if isinstance(mesh, AgentMesh) and mesh not in self.served:
                self.served.append(self.start(mesh.__aenter__()).result())
        for mesh in self.served:
            self.start(mesh._ready()).result()


if __name__ == "__main__":
    AgentMesh.run = lambda self: None
    status = 0
    try:
        Reader(Path(sys.argv[1]), *sys.argv[2:]).read()
    except BaseException:
        traceback.print_exc()
        status = 1
    sys.stderr.flush()
    os._exit(status)
