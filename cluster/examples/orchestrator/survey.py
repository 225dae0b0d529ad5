"""An orchestrator and its workers: one agent splits a task, others do the parts in parallel, and the first sums up.

    meshnode dev cluster/examples/orchestrator
    meshnode run survey "json, csv, argparse"

The workers read modules of Python's standard library. Start this file on more machines, and they share the parts.
"""

import ast
import sysconfig
import threading
from pathlib import Path

from pydantic import BaseModel

from meshnode import AgentMesh, Context, InvalidInput

LIBRARY = Path(sysconfig.get_path("stdlib"))
# Plain functions run in threads, and Python 3.11.7 can raise SystemError if two of them parse at once.
PARSING = threading.Lock()

mesh = AgentMesh()


class Finding(BaseModel):
    file: str
    functions: int
    documented: int


def plan(modules: str) -> list[str]:
    """The files of the modules. How many parts there are depends on the input."""
    files: list[Path] = []
    for name in modules.replace(",", " ").split():
        found = name.isidentifier() and [*LIBRARY.glob(f"{name}.py"), *LIBRARY.glob(f"{name}/*.py")]
        if not found:
            raise InvalidInput(f"the standard library has no Python source for '{name}'")
        files += sorted(found)
    return [str(file.relative_to(LIBRARY)) for file in files]


@mesh.agent
def examine(file: str) -> Finding:
    """Counts the functions of one file, and those with a docstring."""
    if not (path := (LIBRARY / file).resolve()).is_relative_to(LIBRARY.resolve()):
        raise InvalidInput(f"'{file}' is not in the standard library")
    with PARSING:
        tree = ast.parse(path.read_bytes())
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]
    return Finding(file=file, functions=len(functions), documented=sum(bool(ast.get_docstring(f)) for f in functions))


@mesh.agent
async def survey(modules: str, ctx: Context) -> str:
    """Reports how well some modules are documented."""
    files = await ctx.step("plan", plan, modules)
    findings = await ctx.sequence(ctx.call(examine, file, returns=Finding) for file in files)
    findings.sort(key=lambda finding: finding.documented - finding.functions)
    return "\n".join(f"{each.file}: {each.documented} of {each.functions} functions documented" for each in findings)


if __name__ == "__main__":
    mesh.run()
