"""The package's modules import in one direction, and the names that are stored in journals keep their meaning."""

import ast
import graphlib
import json
import pickle
from collections.abc import Iterator
from pathlib import Path

import pytest

import meshnode
from meshnode._values import _exceptions
from meshnode._values._typed import find_class

ROOT = Path(meshnode.__file__).parent


def imports_of(file: Path) -> Iterator[Path]:
    """Also those inside functions and below `if TYPE_CHECKING`."""
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import):
            names = [(ROOT.parent, each.name) for each in node.names]
        elif isinstance(node, ast.ImportFrom):
            base = file.parents[node.level - 1] if node.level else ROOT.parent
            names = [(base, f"{node.module or ''}.{each.name}".lstrip(".")) for each in node.names]
        else:
            continue
        for base, name in names:
            path = base.joinpath(*name.split("."))
            candidates = [c for each in (path, path.parent) for c in (each.with_suffix(".py"), each / "__init__.py")]
            yield from [each for each in candidates if each.is_relative_to(ROOT) and each.is_file()][:1]


def test_neither_modules_nor_packages_import_each_other_in_a_cycle() -> None:
    modules = {file: set(imports_of(file)) for file in ROOT.rglob("*.py")}
    assert ROOT / "_values/_json.py" in modules[ROOT / "_run/_steps.py"]
    graphlib.TopologicalSorter(modules).prepare()

    packages: graphlib.TopologicalSorter[str] = graphlib.TopologicalSorter()
    for file, imported in modules.items():
        package = file.relative_to(ROOT).parts[0]
        packages.add(package, *{each.relative_to(ROOT).parts[0] for each in imported} - {package})
    packages.prepare()


@pytest.mark.parametrize(
    "name",
    [
        *("_actor:RestartBudget", "_artifacts:ArtifactInfo", "_context:Answer", "_contract:AgentContract"),
        *("_entries:KVEntry", "_input_files:InputFile", "_operations:BulkResult", "_runs:RunInfo", "_runs:Question"),
        *("_schedules:ScheduleInfo", "_steps:Retry", "_subjects:MeshMessage", "_usage:Usage", "_usage:Budget"),
    ],
)
def test_a_class_is_found_by_its_former_name(name: str) -> None:
    module, _, kind = f"meshnode.{name}".partition(":")
    assert find_class(f"{module}:{kind}") is getattr(meshnode, kind)
    assert pickle.loads(f"c{module}\n{kind}\n.".encode()) is getattr(meshnode, kind)


@pytest.mark.parametrize("name", ["meshnode._kv.KVKeyExists", "meshnode._errors.NotFound"])
def test_an_exception_keeps_its_recorded_name(name: str) -> None:
    details = {"exception": json.dumps([[name, "Exception"], ["taken"], {}])}
    error = _exceptions.rebuild({"code": "conflict", "message": "taken", "details": details})
    assert type(error) is getattr(meshnode, name.rpartition(".")[2])
    assert _exceptions.describe(error)["details"]["type"] == name
