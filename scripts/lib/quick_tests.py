"""Reads Tests/quick.txt, the tests of a plain scripts/test. As a program, it checks that list.

Every entry must exist, and the entries must include every test that the guarantees name.
"""

import ast
import functools
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import repository

ROOT = Path(__file__).resolve().parents[2]
LIST, GUARANTEES = "Tests/quick.txt", "docs/guides/guarantees.md"
PROCESSES, PYTHON_SDK, TYPESCRIPT_SDK = "Tests/processes", "cluster/sdk/python/tests", "cluster/sdk/typescript/tests"
# The forms that scripts/test can run.
ENTRY = re.compile(
    rf"{PROCESSES}/\w+/test_\w+\.py(::\w+){{0,2}}"
    rf"|{PYTHON_SDK}/test_\w+\.py|{TYPESCRIPT_SDK}/[\w-]+\.test\.ts|Tests/(\w+/)?\w+Tests"
)
NAMED_TEST = re.compile(r"`(test_\w+(?:\.py)?|[\w-]+\.test\.ts|[A-Z]\w*Tests)`")


def entries() -> list[str]:
    return [line for line in (ROOT / LIST).read_text().splitlines() if line and not line.startswith("#")]


def covers(selection: list[str], test: str) -> bool:
    return any(test == entry or test.startswith((f"{entry}::", f"{entry}/")) for entry in selection)


@functools.cache
def parse(file: Path) -> list[ast.stmt]:
    return ast.parse(file.read_text()).body


def methods(file: Path, name: str) -> Iterator[str]:
    """Yields the methods of a class that the file defines or imports, with the inherited ones."""
    for statement in parse(file):
        if isinstance(statement, ast.ClassDef) and statement.name == name:
            yield from (
                each.name for each in statement.body if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)
            )
            for base in statement.bases:
                yield from methods(file, ast.unparse(base))
        elif isinstance(statement, ast.ImportFrom) and any(alias.name == name for alias in statement.names):
            for directory in {file.parent, ROOT / PROCESSES / "support"}:
                source = directory / f"{statement.module}.py"
                yield from methods(source, name) if source.exists() else ()


@functools.cache
def process_tests() -> list[str]:
    return [
        f"{file.relative_to(ROOT)}::{case.name}::{method}"
        for file in sorted((ROOT / PROCESSES).glob("*/test_*.py"))
        for case in parse(file)
        if isinstance(case, ast.ClassDef) and case.bases
        for method in methods(file, case.name)
        if method.startswith("test")
    ]


def exists(entry: str) -> bool:
    path, *names = entry.split("::")
    if not names or not (ROOT / path).exists():
        return (ROOT / path).exists()
    tests = [method for method in methods(ROOT / path, names[0]) if method.startswith("test")]
    return names[1] in tests if names[1:] else bool(tests)


def places(name: str) -> list[str]:
    """Finds the tests that the manual means by the name of a file, of a Swift suite or of a function."""
    if name.endswith((".py", ".ts")):
        files = [*(ROOT / PROCESSES).glob(f"*/{name}"), ROOT / PYTHON_SDK / name, ROOT / TYPESCRIPT_SDK / name]
    elif name.endswith("Tests"):
        declaration = re.compile(rf"\bstruct {name}\b")
        sources = [
            file
            for file in repository.files(ROOT / "Tests", "*.swift")
            if "Tests/" in str(file.relative_to(ROOT / "Tests"))
        ]
        files = [file for file in sources if file.stem == name or declaration.search(file.read_text())]
    elif found := [test for test in process_tests() if test.endswith(f"::{name}")]:
        return found
    else:
        files = [file for file in (ROOT / PYTHON_SDK).glob("test_*.py") if f"def {name}(" in file.read_text()]
    return [str(file.relative_to(ROOT)) for file in files if file.exists()]


def problems(selection: list[str], guarantees: str) -> Iterator[str]:
    for entry in selection:
        if not ENTRY.fullmatch(entry):
            yield f"{LIST}: scripts/test cannot run '{entry}'; the top of the file lists the forms of an entry"
        elif not exists(entry):
            yield f"{LIST}: {entry} does not exist"
    for name in sorted(set(NAMED_TEST.findall(guarantees))):
        if not (found := places(name)):
            yield f"{GUARANTEES} names {name}, but scripts/test has no such test"
        for test in found:
            if not covers(selection, test):
                yield f"{GUARANTEES} names {name}, so {LIST} must include {test}"


if __name__ == "__main__":
    sys.exit("\n".join(problems(entries(), (ROOT / GUARANTEES).read_text())) or None)
