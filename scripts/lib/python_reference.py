"""docs/reference/python.md, made from the SDK's signatures and docstrings.

The source is parsed, not imported: the adapters need no framework then, and the docstrings of attributes are visible.
"""

import ast
import contextlib
import functools
import inspect
import re
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

SDK = Path(__file__).resolve().parents[2] / "cluster/sdk/python"
HEAD = """\
# Python API

<!-- Generated from the SDK's signatures and docstrings by scripts/references. -->

Every public name of the package `meshnode`. Durations are seconds. [The guide](../guides/python.md) introduces the
package, and [Python behaviour](python-behaviour.md) has the rules for values, replays, actors and errors."""
# The SDK creates the other objects itself, so their initializers are not part of the API.
CREATED_BY_USERS = {
    "Mesh",
    "AgentMesh",
    "SyncClient",
    "ActorCall",
    "Table",
    "MeshError",
    "Usage",
    "FakeNode",
    "ToolCall",
    "MeshSaver",
    "MeshDurability",
}
# Users also set the fields of these classes. The defaults of other classes' fields matter only to the SDK.
FILLED_BY_USERS = {"AgentSpec", "Budget", "InputFile", "MeshError", "RestartBudget", "Retry"}
# These classes repeat the members of another, so the page only names those members.
MIRRORS = {
    "Base": "Workspace",
    "BlockingContext": "Context",
    "BlockingSteps": "Steps",
    "BlockingTable": "Table",
    "CatalogEntry": "AgentContract",
    "Steps": "Context",
    "SyncClient": "AgentMesh",
    "SyncRun": "Run",
}
# Members that only the SDK or a framework calls. None stands for all the members of a class.
CALLED_BY_OTHERS: dict[str, tuple[str, set[str] | None]] = {
    "FakeNode": ("the SDK", {"contracts", "passes", "peers", "work"}),
    "Handler": ("the SDK", None),
    "KVCondition": ("the SDK", None),
    "KVSource": ("the SDK", None),
    "MeshDurability": ("pydantic-ai", None),
    "MeshSaver": (
        "LangGraph",
        {"aget_tuple", "alist", "aput", "aput_writes", "get_next_version", "get_tuple", "list", "put", "put_writes"},
    ),
    "SubjectCondition": ("the SDK", None),
    "SubjectSource": ("the SDK", None),
}
# The methods of `AgentMesh` that start a run share these parameters.
RUN_OPTIONS = (
    "session: str | None = None, context: dict[str, Any] | None = None, budget: Budget | None = None, "
    "files: Files = (), labels: Mapping[str, str] | None = None, priority: int | None = None, "
    "user: str | None = None, on_busy: OnBusy | None = None, base: str | None = None"
)
Function = ast.FunctionDef | ast.AsyncFunctionDef


class Definition(NamedTuple):
    module: str
    node: ast.stmt


def file_of(module: str) -> Path:
    path = SDK / module.replace(".", "/")
    return path / "__init__.py" if path.is_dir() else path.with_suffix(".py")


@functools.cache
def parse(module: str) -> ast.Module:
    return ast.parse(file_of(module).read_text())


def name_of(node: ast.stmt) -> str:
    """The name that a statement defines, or an empty string."""
    if isinstance(node, ast.ClassDef | Function):
        return node.name
    target = node.targets[0] if isinstance(node, ast.Assign) else getattr(node, "target", None)
    return target.id if isinstance(target, ast.Name) else ""


def find(module: str, name: str) -> Definition | None:
    """Follows the package's own imports. Of overloads, it finds the implementation."""
    for node in reversed(parse(module).body):
        if name_of(node) == name:
            return Definition(module, node)
        if isinstance(node, ast.ImportFrom) and node.level:
            package = file_of(module).relative_to(SDK).parts[: -node.level]
            for alias in node.names:
                if node.module and (alias.asname or alias.name) == name:
                    return find(".".join([*package, node.module]), alias.name)
    return None


def exports(module: str) -> dict[str, Definition]:
    listed = find(module, "__all__")
    assert listed and isinstance(listed.node, ast.Assign), f"{module} needs an __all__"
    found = {name: find(module, name) for name in ast.literal_eval(listed.node.value)}
    assert all(found.values()), f"{module} exports a name that the SDK does not define"
    return {name: definition for name, definition in found.items() if definition}


def is_code(text: str) -> bool:
    """The formatter removes the indentation of an example that is alone below a docstring's summary."""
    for source in (text.removeprefix(">>> "), text + "\ndef decorated(): ..."):
        with contextlib.suppress(SyntaxError):
            return bool(ast.parse(source).body)
    return False


def prose(text: str | None, indent: str = "") -> str:
    """A docstring as Markdown. Its examples are fragments, so they are not marked as Python, which the tests run."""
    summary, _, rest = (text or "").partition("\n\n")
    parts = [summary]
    paragraphs = [rest] if is_code(rest) else rest.split("\n\n")
    rest = "\n\n".join(textwrap.indent(each, "    ") if is_code(each) else each for each in paragraphs)
    for block in re.split(r"(?m)((?:^    .*\n?|^\n(?=    ))+)", rest):
        if block.lstrip("\n").startswith("    "):
            parts.append("```\n" + textwrap.dedent(block).strip("\n") + "\n```")
        elif block.strip():
            parts.append(block.strip())
    return textwrap.indent("\n\n".join(parts), indent).lstrip()


def decorators(node: Function) -> set[str]:
    return {ast.unparse(each).rpartition(".")[2] for each in node.decorator_list}


def signature(node: Function, name: str, *, is_method: bool = False) -> str:
    result = ast.unparse(node.returns) if node.returns else "None"
    if decorators(node) & {"property", "cached_property"}:
        return f"{name}: {result}"
    arguments = re.sub(r"(: [^=,]*(?:\[[^=]*\])?[^=,]*)=", r"\1 = ", ast.unparse(node.args))
    if is_method:
        arguments = re.sub(r"^(self|cls)\b(, /)?(, )?", "", arguments)
    is_awaited = isinstance(node, ast.AsyncFunctionDef) and not result.startswith(("AsyncIterator", "AsyncGenerator"))
    if pending := re.fullmatch(r"Pending\[(.*)\]", result):
        is_awaited, result = True, pending[1]
    if "asynccontextmanager" in decorators(node):
        return f"async with {name}({arguments})"
    return f"{'await ' * is_awaited}{name}({arguments})" + ("" if result == "None" else f" -> {result}")


def bases(definition: Definition) -> list[Definition]:
    assert isinstance(definition.node, ast.ClassDef)
    found = [find(definition.module, ast.unparse(base).partition("[")[0]) for base in definition.node.bases]
    return [each for each in found if each and isinstance(each.node, ast.ClassDef)]


def members(definition: Definition, extended: set[str]) -> dict[str, tuple[str, str]]:
    """The signature and docstring of each public member, with the inherited ones except those of `extended`."""
    assert isinstance(definition.node, ast.ClassDef)
    found: dict[str, tuple[str, str]] = {}
    for base in bases(definition):
        if not any(name_of(each.node) in extended for each in ancestry(base)):
            found |= members(base, extended)
    for name, (text, doc) in entries(definition.node.body):
        earlier = found.get(name, ("", ""))
        found[name] = (earlier[0] if text == name and earlier[0] else text, doc or earlier[1])
    # Attributes as they are declared, and then methods by name.
    return dict(sorted(found.items(), key=lambda item: item[0] if f"{item[0]}(" in item[1][0] else ""))


def entries(body: list[ast.stmt], prefix: str = "") -> Iterator[tuple[str, tuple[str, str]]]:
    """The members in the body of a class, or with the prefix `self.` in that of its initializer."""
    for node, following in zip(body, [*body[1:], None], strict=True):
        if isinstance(node, Function) and not prefix and "setter" not in decorators(node):
            if node.name == "__init__":
                yield from entries(node.body, "self.")
            if not node.name.startswith("_") or node.name == "__init__":
                yield node.name, (signature(node, node.name, is_method=True), ast.get_docstring(node) or "")
        elif isinstance(node, ast.AnnAssign | ast.Assign):
            target = ast.unparse(node.target if isinstance(node, ast.AnnAssign) else node.targets[0])
            doc = ""
            if isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant):
                doc = inspect.cleandoc(str(following.value.value))
            for name in re.findall(rf"(?<![\w.]){re.escape(prefix)}([a-z]\w*)", target):
                if isinstance(node, ast.AnnAssign) and "ClassVar" not in ast.unparse(node.annotation):
                    yield name, (f"{name}: {ast.unparse(node.annotation)}{'' if prefix else default(node)}", doc)
                elif doc or (prefix and ast.unparse(node.value or node).partition(" or ")[0] == name):
                    yield name, (name, doc)


def default(node: ast.AnnAssign) -> str:
    return f" = {ast.unparse(node.value)}" if node.value and not isinstance(node.value, ast.Call) else ""


def code_list(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def member_list(name: str, found: dict[str, tuple[str, str]], extended: set[str]) -> Iterator[str]:
    """The members of a class. Those that need no description of their own are only named."""
    notes = []
    if original := MIRRORS.get(name):
        theirs = members(exports("meshnode")[original], extended)
        is_blocking = name.startswith(("Blocking", "Sync"))
        same = [
            key for key in found if key in theirs and (not found[key][1] if is_blocking else found[key] == theirs[key])
        ]
        found = {key: each for key, each in found.items() if key not in same}
        notes.append(f"As in [`{original}`](#{original.lower()}): {code_list(same)}.")
        if any(key in same for key in ("start", "retry")) and is_blocking:
            notes.append("A `SyncRun` takes the place of a `Run`.")
        if "stream" in same and is_blocking:
            notes.append("An iterator takes the place of an asynchronous generator.")
    if name in CALLED_BY_OTHERS:
        caller, chosen = CALLED_BY_OTHERS[name]
        named = [key for key in found if chosen is None or key in chosen]
        found = {key: each for key, each in found.items() if key not in named}
        notes.append(f"For use by {caller}: {code_list(named)}.")
    if name not in FILLED_BY_USERS:
        found = {key: (re.sub(r"^(\w+: .*) = .*", r"\1", text), doc) for key, (text, doc) in found.items()}
    if any(RUN_OPTIONS in text for text, _ in found.values()):
        yield f"In the signatures below, `RUN_OPTIONS` stands for `{RUN_OPTIONS}`."
    yield "\n".join(
        f"- `{text.replace(RUN_OPTIONS, 'RUN_OPTIONS')}`" + (f"\\\n  {prose(doc, '  ')}" if doc else "")
        for text, doc in found.values()
    )
    yield " ".join(notes)


def describe(name: str, definition: Definition, extended: set[str]) -> Iterator[str]:
    node = definition.node
    if isinstance(node, Function):
        yield from (f"`{signature(node, name)}`", prose(ast.get_docstring(node)))
    elif isinstance(node, ast.ClassDef):
        found = members(definition, extended)
        creation, _ = found.pop("__init__", ("", ""))
        facts = [f"Extends `{name_of(base.node)}`." for base in bases(definition) if name_of(base.node) in extended]
        facts += [f"Code `{ast.literal_eval(each.value)}`." for each in node.keywords if each.arg == "code"]
        if creation and name in CREATED_BY_USERS:
            yield f"`{creation.replace('__init__', name, 1)}`"
        yield " ".join([prose(ast.get_docstring(node)), *facts]).replace("``` ", "```\n\n")
        yield from member_list(name, found, extended)
    elif isinstance(node, ast.Assign | ast.AnnAssign) and node.value:
        yield f"`{ast.unparse(node.value)}`"


def ancestry(definition: Definition) -> Iterator[Definition]:
    yield definition
    if isinstance(definition.node, ast.ClassDef):
        for base in bases(definition):
            yield from ancestry(base)


def parameter_types(definition: Definition) -> Iterator[Definition]:
    """The aliases and typed dictionaries that its public signatures name."""
    for module, node in ancestry(definition):
        for member in node.body if isinstance(node, ast.ClassDef) else [node]:
            if isinstance(member, Function) and "overload" not in decorators(member):
                is_public = not member.name.startswith("_") or name_of(node) in CREATED_BY_USERS
                for word in re.findall(r"\b[A-Z][a-z]\w+", ast.unparse(member.args) if is_public else ""):
                    found = find(module, word)
                    if found and re.match(r"\w+ = (?!TypeVar)|class \w+\(TypedDict", ast.unparse(found.node)):
                        yield found


def page() -> str:
    folder = SDK / "meshnode"
    names = sorted(
        each.stem for each in folder.glob("[a-z]*") if each.suffix == ".py" or (each / "__init__.py").exists()
    )
    main = exports("meshnode")
    is_error = {name for name, each in main.items() if main["MeshError"] in ancestry(each)}
    first = ["Mesh", "AgentMesh", "Context", "Run"]
    chapters = {
        "meshnode": {name: main[name] for name in [*first, *main] if name not in is_error},
        "Errors": {name: main[name] for name in ["MeshError", *main] if name in is_error},
        **{f"meshnode.{name}": exports(f"meshnode.{name}") for name in names},
    }
    public = [each for definitions in chapters.values() for each in definitions.values()]
    types = {name_of(each.node): each for definition in public for each in parameter_types(definition)}
    chapters["Types in signatures"] = dict(sorted(types.items()))
    parts = [HEAD, " · ".join(f"[{title}](#{title.lower().replace('.', '').replace(' ', '-')})" for title in chapters)]
    for title, definitions in chapters.items():
        parts.append(f"## {title}")
        if title.startswith("meshnode."):
            parts.append(prose(ast.get_docstring(parse(title))))
        for name, definition in definitions.items():
            parts += [f"### {name}", *describe(name, definition, is_error | {"AgentMesh"})]
    return "\n\n".join(filter(None, parts)) + "\n"
