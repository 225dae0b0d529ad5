"""Reads Python files without executing them, to find out how their functions are marked."""

from __future__ import annotations

import ast
import io
import re
import sys
import tokenize
from pathlib import Path

from .._worker._loading import UsageError

Function = ast.FunctionDef | ast.AsyncFunctionDef

MARKERS = ("flow", "actor", "inline", "unfold")
_DIRECTIVE = re.compile(r"#\s*asya:\s*(\w+)")
_IMPORT_DEPTH = 8


class FlowError(UsageError):
    """A flow uses a construct that cannot run durably. The message starts with the file and the line."""


class Source:
    """One parsed file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            with tokenize.open(path) as file:
                text = file.read()
            self._tree = ast.parse(text, str(path))
        except (OSError, SyntaxError, ValueError) as error:
            raise FlowError(f"cannot read {path}: {error}") from None
        self.functions = {node.name: node for node in self._tree.body if isinstance(node, Function)}
        self._directives = {
            token.start[0]: match[1]
            for token in tokenize.generate_tokens(io.StringIO(text).readline)
            if token.type == tokenize.COMMENT and (match := _DIRECTIVE.search(token.string))
        }
        self._imports: dict[str, str] = {}
        for node in self._tree.body:
            if isinstance(node, ast.ImportFrom):
                module = "." * node.level + (f"{node.module}." if node.module else "")
                self._imports.update({alias.asname or alias.name: module + alias.name for alias in node.names})
            elif isinstance(node, ast.Import):
                for alias in node.names:
                    top = alias.name.partition(".")[0]
                    self._imports[alias.asname or top] = alias.name if alias.asname else top

    def error(self, node: ast.stmt | ast.expr | ast.ExceptHandler, message: str) -> FlowError:
        return FlowError(f"{self.path}:{node.lineno}: {message}")

    def marked(self, marker: str) -> list[str]:
        return [name for name, function in self.functions.items() if self.marker(function) == marker]

    def marker(self, function: Function) -> str | None:
        """The function's `# asya:` comment, or else its marker decorator."""
        names = (ast.unparse(decorator).rpartition(".")[2] for decorator in function.decorator_list)
        last_line = max(function.lineno, function.body[0].lineno - 1)
        return self.directive(function.lineno, last_line) or next((name for name in names if name in MARKERS), None)

    def directive(self, first_line: int, last_line: int) -> str | None:
        for line in range(first_line, last_line + 1):
            if (directive := self._directives.get(line)) is not None:
                if directive not in MARKERS:
                    raise FlowError(f"{self.path}:{line}: `# asya: {directive}` is unknown; use {', '.join(MARKERS)}")
                return directive
        return None

    def qualified(self, name: str) -> str:
        """A dotted name with its import resolved, such as `tenacity.retry` for `retry`."""
        first, dot, rest = name.partition(".")
        return self._imports.get(first, first) + dot + rest

    def binds(self, name: str) -> bool:
        """Whether the file defines or imports a function. A method is taken to be its own."""
        return "." in name or name in self.functions or name in self._imports

    def marker_of(self, name: str, depth: int = _IMPORT_DEPTH) -> str | None:
        """The marker at the definition of a function, which may be imported from another file."""
        if name in self.functions:
            return self.marker(self.functions[name])
        module, dot, function = (qualified := self.qualified(name)).rpartition(".")
        # The name may also be a module that has a function of the same name: `from stages import tidy`.
        places = [module + dot] if dot else []
        places += [qualified] if name.partition(".")[0] in self._imports else []
        for place in places if depth else ():
            path = find_module(place, self.path)
            if path and (marker := Source(path).marker_of(function, depth - 1)):
                return marker
        return None


def find_module(module: str, importer: Path | None = None) -> Path | None:
    level = len(module) - len(module.lstrip("."))
    parents = list(importer.resolve().parents) if importer else []
    for root in parents[level - 1 : level] if level else [*parents[:1], Path.cwd(), *map(Path, sys.path)]:
        base = root.joinpath(*module.split("."))
        for path in (base / "__init__.py", Path(f"{base}.py")):
            if path.is_file():
                return path
    return None
