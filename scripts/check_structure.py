"""Checks that the engine names no framework or provider, that its turns never wait, and who takes an attempt's lock.

It also checks that the TypeScript client imports nothing that a browser lacks, that no TypeScript files import each
other in a circle, that no Swift code has a form that the compiler gets wrong, that planted bugs have one
spelling, that no folder of the sources is called Legacy, that no test imports another, and that each process test is in
the folder of an area.
"""

import re
import sys
from collections import Counter
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent / "lib"))

from repository import files

SOURCES = Path(__file__).resolve().parent.parent / "Sources"
TYPESCRIPT = SOURCES.parent / "cluster/sdk/typescript/src"
IMPORT = re.compile(r'(?m)^(?:import|export) (?:[^;]*?from )?"(.*)";')
FOREIGN = re.compile("openai|anthropic|ollama|pydantic|langgraph|langchain|asya|astromesh|a2a", re.I)
FUNCTION_ALIAS = re.compile(r"typealias (\w+) =\s+(?:@\w+ )*\(.*->")
MUTEX_CONTENT = re.compile(r"\bMutex<(.*)>")
TASK_LOCAL_TYPE = re.compile(r"@TaskLocal\s[^:=]*:([^=\n]*)")
COLLECTION = re.compile(r"\[[^][]*\]")
WAITING = re.compile(r"(?m)^[^/\"\n]*\b(async|await|Task|ActorClient|MeshClient|PartitionedMesh)\b")
TEST_IMPORT = re.compile(r"(?m)^\s*(?:from|import) (test_\w+)")
TUPLE_TOKEN = re.compile(r"[][(){},]|\bawait\b")
PLANTED_USE = re.compile(r"(?<!func )\bplanted\(")
PLANTED_SITE = re.compile(r"\s*if (?:\w+\.)*planted\(\.\w+\)(?:,| \{)")


def engine_files(*targets: str) -> Iterator[Path]:
    for target in targets:
        yield from files(SOURCES / "Engine" / target, "*.swift")


def problems() -> Iterator[str]:
    for path in engine_files("MeshJournal", "MeshRunActors", "MeshEngine"):
        if found := FOREIGN.search(path.read_text()):
            yield f"{path.relative_to(SOURCES)} names {found[0]}; move that code to a module above the engine"


def turns_that_wait() -> Iterator[str]:
    for path in engine_files("MeshJournal", "MeshRunActors"):
        if found := WAITING.search(path.read_text()):
            yield f"{path.relative_to(SOURCES)} uses `{found[1]}`; code that may wait belongs in MeshEngine"


def outside_uses_of_attempts() -> Iterator[str]:
    for path in engine_files("MeshEngine"):
        text = path.read_text()
        uses_lock = "attempt.state." in text or ("extension Attempt " in text and "self.state." in text)
        if uses_lock and not {"Attempts", "Replay"}.intersection(path.parts):
            yield f"{path.relative_to(SOURCES)} takes the lock of an attempt; call a method of Attempt instead"


def not_for_browsers() -> Iterator[str]:
    reached = [TYPESCRIPT / "index.ts"]
    for path in reached:
        for name in IMPORT.findall(path.read_text()):
            if not name.startswith("."):
                yield f"{path.name} imports {name}, and the TypeScript client imports {path.name}; browsers lack that"
            elif (found := (path.parent / name).resolve()) not in reached:
                reached.append(found)


def import_circles() -> Iterator[str]:
    graph = {
        path: [(path.parent / name).resolve() for name in IMPORT.findall(path.read_text())]
        for path in files(TYPESCRIPT, "*.ts")
    }
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        yield f"these files import each other in a circle: {', '.join(path.name for path in error.args[1][1:])}"


def tuples_that_await() -> Iterator[str]:
    for path in files(SOURCES, "*.swift"):
        text = path.read_text()
        for start in re.finditer(r"(?:\breturn|\bin|[{:])\s+\(", text):
            depth, has_comma = 1, False
            for token in TUPLE_TOKEN.finditer(text, start.end()):
                depth += (token[0] in "([{") - (token[0] in ")]}")
                has_comma |= token[0] == "," and depth == 1
                if token[0] == "await" and has_comma:
                    line = text.count("\n", 0, token.start()) + 1
                    yield f"{path.relative_to(SOURCES)}:{line} awaits inside a tuple; bind the value with `let` first"
                if depth == 0:
                    break


def bare_functions(pattern: re.Pattern[str], place: str) -> Iterator[str]:
    texts = {path: path.read_text() for path in files(SOURCES, "*.swift")}
    aliases = {name for text in texts.values() for name in FUNCTION_ALIAS.findall(text)}
    for path, text in texts.items():
        for found in pattern.finditer(text):
            content = COLLECTION.sub("", found[1])
            if "->" in content or aliases.intersection(re.findall(r"\w+", content)):
                line = text.count("\n", 0, found.start()) + 1
                yield f"{path.relative_to(SOURCES)}:{line} keeps a function in {place}; wrap it in a struct"


def misplaced_functions() -> Iterator[str]:
    # Each `withLock` wraps such a function in two more thunks, so its calls get slower while the node runs.
    yield from bare_functions(MUTEX_CONTENT, "a Mutex")
    # With -O, `withValue` asks the runtime for a type that it cannot make, and crashes.
    yield from bare_functions(TASK_LOCAL_TYPE, "a task-local value")


def misspelled_bugs() -> Iterator[str]:
    for path in files(SOURCES, "*.swift"):
        for number, line in enumerate(path.read_text().splitlines(), start=1):
            if PLANTED_USE.search(line.partition("//")[0]) and not PLANTED_SITE.match(line):
                yield f"{path.relative_to(SOURCES)}:{number} must begin with `if planted(.name)` on its own line"


def legacy_folders() -> Iterator[str]:
    for folder in sorted({parent for path in files(SOURCES, "*") for parent in path.relative_to(SOURCES).parents}):
        if folder.name == "Legacy":
            yield f"{folder} is called Legacy; put a reader of an older record beside that record's type"


def imported_tests() -> Iterator[str]:
    for directory in "Tests", "cluster/sdk/python/tests":
        for path in files(SOURCES.parent / directory, "*.py"):
            if found := TEST_IMPORT.search(path.read_text()):
                yield f"{path.relative_to(SOURCES.parent)} imports {found[1]}; move what they share to a support module"


def misplaced_tests() -> Iterator[str]:
    processes = SOURCES.parent / "Tests/processes"
    for path in files(processes, "*.py"):
        if path.parent == processes or (path.name.startswith("test_") and path.parent.parent != processes):
            yield f"{path.relative_to(SOURCES.parent)} belongs in one of the folders in docs/internals/testing.md"
    modules = [path for path in files(processes, "*.py") if path.parent.parent == processes]
    # scripts/test, pytest and Tests/cpu-times.txt know a file by its name alone.
    for name, count in Counter(path.name for path in modules).items():
        if count > 1:
            yield f"{count} folders of Tests/processes have a file {name}; give each file its own name"


if __name__ == "__main__":
    of_engine = problems, turns_that_wait, outside_uses_of_attempts
    of_sources = not_for_browsers, import_circles, tuples_that_await, misplaced_functions
    checks = *of_sources, *of_engine, misspelled_bugs, legacy_folders, imported_tests, misplaced_tests
    sys.exit("\n".join(problem for check in checks for problem in check()) or None)
