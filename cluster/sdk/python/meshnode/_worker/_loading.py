"""Loads the files and modules that a command line names."""

from __future__ import annotations

import importlib
import importlib.util
import os
import sys
from pathlib import Path
from types import ModuleType


class UsageError(ValueError):
    """A target or an option cannot be served. The command line prints the message without a traceback."""


def split_target(target: str) -> tuple[str, str, str]:
    """`LOCATION:ATTRIBUTE` divided at its colon, which is not that of a Windows drive."""
    drive, rest = os.path.splitdrive(target) if target[2:3] in ("/", "\\") else ("", target)
    location, colon, attribute = rest.partition(":")
    return drive + location, colon, attribute


def import_module(name: str, may_be_handler: bool) -> ModuleType | None:
    if not all(part.isidentifier() for part in name.split(".")):
        raise UsageError(f"'{name}' is neither a FILE.py nor the name of a module")
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        # A package that lacks its metadata raises a subclass, with its own name.
        if type(error) is not ModuleNotFoundError or not f"{name}.".startswith(f"{error.name}."):
            raise
        if may_be_handler and "." in (error.name or ""):
            return None  # Asya writes a handler as module.function.
        raise UsageError(f"there is no module '{error.name}' in {os.getcwd()} or on PYTHONPATH") from None


def load_file(path: Path) -> ModuleType:
    if not path.is_file():
        raise UsageError(f"there is no file {path}")
    path, name = path.resolve(), path.stem
    sys.path.insert(0, str(path.parent))
    while (loaded := sys.modules.get(name)) is not None:
        if Path(getattr(loaded, "__file__", None) or "").resolve() == path:
            return loaded
        name += "_"
    spec = importlib.util.spec_from_file_location(name, path)
    assert spec is not None and spec.loader is not None
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
