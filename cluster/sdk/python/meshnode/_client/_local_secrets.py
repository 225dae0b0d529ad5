"""Keeps the credentials of a working copy out of the put of a directory. The command line has the same rules."""

from __future__ import annotations

import os
import re
import warnings
from pathlib import Path

from .._errors import InvalidInput

_ENVIRONMENT = re.compile(r"\.env$|^\.env(?!.*\.(example|sample|template|dist)$)\.")
# In a URL for HTTP, a token may also stand in place of the user's name.
_CREDENTIAL = re.compile(rb"(?im)^[^=\n]*(extraheader|password|token)\s*=|password=|https?://[^/\n]*@")


def leaves_out(path: str, name: str) -> bool:
    """`name` is the file's path in the archive. A repository needs its configuration, so that is refused instead."""
    *parents, last = name.split("/")
    if last == "config" and ".git" in parents and _CREDENTIAL.search(Path(path).read_bytes()):
        hint = "remove them, for example with 'git remote set-url', or put a clone that has none"
        raise InvalidInput(f"{name} has credentials, which the model and the agent's callers could read", hint=hint)
    if not _ENVIRONMENT.search(last) or _is_tracked(Path(path)):
        return False
    warnings.warn(f"{name} may hold secrets, and is left out; to include it, put that file by its name", stacklevel=1)
    return True


def _is_tracked(file: Path) -> bool:
    """Git would take a tracked file that is missing for a deletion, and the repository has its content anyway."""
    for directory in file.parents:
        if os.path.isfile(index := directory / ".git/index"):
            # An entry ends with its path's length, the path and a zero.
            path = os.fsencode(file.relative_to(directory).as_posix())
            return bytes([len(path) % 256]) + path + b"\0" in index.read_bytes()
    return False
