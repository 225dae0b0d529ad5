"""The digest of an agent's code, which is its version unless one is given.

It covers the agent's file and the user's own modules that this imports, at any depth. Imports are read from the source,
and only contents are hashed, so the digest depends neither on paths nor on what has been imported so far.
"""

from __future__ import annotations

import ast
import functools
import hashlib
import importlib.util
import inspect
import re
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any

from .._values._annotations import annotations_of

_LIBRARIES = (Path(sysconfig.get_path("stdlib")).resolve(), Path(__file__).resolve().parents[1])
_INSTALLED = frozenset({"site-packages", "dist-packages"})
_IMPORT_CALL = re.compile(rb"""import_module\(\s*["']([\w.]+)["']\s*\)""")
Import = tuple[int, str]
"""The number of leading dots, and the name after them."""


def has_file(function: Any) -> bool:
    return _file_of(_innermost(function)) is not None


def source_digest(function: Any, declared_in: str | None = None) -> str:
    """12 hex digits. `declared_in` is the file that registered the function."""
    function = _innermost(function)
    parts, roots = [getattr(function, "__qualname__", "")], set()
    if (file := _file_of(function)) is not None:
        parts.append(str(getattr(getattr(function, "__code__", None), "co_firstlineno", "")))
        roots.add(file)
    else:
        parts += _definitions(function, set(), roots)
    if (declaring := _source_file(declared_in)) is not None and _is_own(declaring):
        roots.add(declaring)
    parts += sorted(_closure(roots, file and _installed_package(file)))
    return hashlib.blake2b("\n".join(parts).encode(errors="backslashreplace"), digest_size=6).hexdigest()


def _innermost(function: Any) -> Any:
    """The function or class that has the user's code."""
    while isinstance(function := inspect.unwrap(function), functools.partial):
        function = function.func
    function = getattr(function, "__func__", function)
    return function if inspect.isroutine(function) or inspect.isclass(function) else type(function)


def _file_of(definition: Any) -> Path | None:
    if isinstance(definition, FunctionType):
        return _source_file(definition.__globals__.get("__file__"))
    module = definition if isinstance(definition, ModuleType) else sys.modules.get(definition.__module__ or "")
    return _source_file(getattr(module, "__file__", None))


def _source_file(name: object) -> Path | None:
    return Path(name).resolve() if isinstance(name, str) and Path(name).is_file() else None


def _is_own(file: Path) -> bool:
    return _INSTALLED.isdisjoint(file.parts) and not any(map(file.is_relative_to, _LIBRARIES))


def _installed_package(file: Path) -> Path | None:
    """The package of an application that is itself installed."""
    return next((each for each in file.parents if each.parent.name in _INSTALLED), None)


def _closure(roots: set[Path], package: Path | None) -> Iterator[str]:
    """The digests of the files, and of the user's own files that they import."""
    seen, pending, resolved = set(roots), list(roots), set()
    while pending:
        file = pending.pop()
        try:
            status = file.stat()
            digest, imports = _read(file, status.st_mtime_ns, status.st_size)
        except OSError:
            continue
        yield digest
        for level, name in imports:
            base = file.parents[min(level, len(file.parents)) - 1] if level else None
            if (base, name) in resolved:
                continue
            resolved.add((base, name))
            for found in _files(base, name.split(".")):
                if found not in seen and (_is_own(found) or (package and found.is_relative_to(package))):
                    seen.add(found)
                    pending.append(found)


@functools.lru_cache(maxsize=16384)
def _read(file: Path, *_version: int) -> tuple[str, frozenset[Import]]:
    content = file.read_bytes().replace(b"\r\n", b"\n")
    imports = {(0, name.decode()) for name in _IMPORT_CALL.findall(content)}
    try:
        nodes: list[ast.AST] = [ast.parse(content)]
    except (SyntaxError, ValueError, RecursionError):  # It is compiled, or will fail when it is imported.
        nodes = []
    while nodes:
        node = nodes.pop()
        if isinstance(node, ast.Import):
            imports.update((0, each.name) for each in node.names)
        elif isinstance(node, ast.ImportFrom):
            imports.update((node.level, f"{node.module or ''}.{each.name}".lstrip(".")) for each in node.names)
        elif not isinstance(node, ast.expr):
            nodes += ast.iter_child_nodes(node)
    return hashlib.blake2b(content, digest_size=12).hexdigest(), frozenset(imports)


def _files(base: Path | None, parts: list[str]) -> Iterator[Path]:
    """The files that an import executes. Nothing is imported to find them."""
    if base is not None:
        candidates, directories = [base / "__init__.py"], [base]
    else:
        top, *parts = parts
        try:
            spec = None if top in sys.stdlib_module_names or top == "__main__" else importlib.util.find_spec(top)
        except (ImportError, ValueError):
            return
        if spec is None:
            return
        candidates = [Path(spec.origin)] if spec.origin and spec.has_location else []
        directories = [Path(each) for each in spec.submodule_search_locations or ()]
    for part in parts:
        candidates += [each / name for each in directories for name in (f"{part}.py", f"{part}/__init__.py")]
        directories = [each / part for each in directories]
    yield from (each.resolve() for each in candidates if each.suffix in (".py", ".pyc") and each.is_file())


def _definitions(value: Any, seen: set[int], files: set[Path]) -> list[str]:
    """For code without a file, as in a notebook: its bytecode, and the definitions and constants that it names."""
    if isinstance(value, str | bytes | int | float | None):
        return [repr(value)]
    if isinstance(value, tuple | frozenset):
        items = [" ".join(_definitions(each, seen, files)) for each in value]
        return items if isinstance(value, tuple) else sorted(items)
    if isinstance(value, CodeType):
        return [value.co_code.hex(), *value.co_names, *_definitions(value.co_consts, seen, files)]
    if not isinstance(value, FunctionType | ModuleType | type) or id(value) in seen:
        return []
    seen.add(id(value))
    if (file := _file_of(value)) is not None:
        files.update(filter(_is_own, [file]))
        return []
    if isinstance(value, type):
        members = [each for each in vars(value).values() if isinstance(each, FunctionType)]
        return [repr(vars(value).get("__annotations__")), *_definitions(tuple(members), seen, files)]
    if isinstance(value, ModuleType):
        return []
    named = [value.__globals__.get(name) for name in _names(value.__code__)]
    parts = (value.__code__, value.__defaults__, *annotations_of(value).values(), *named)
    return _definitions(parts, seen, files)


def _names(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names(constant)
