"""What a completed fake run does to its files, by the rules of a node."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Any

from .._derived_keys import digest


def commit(writes: Mapping[str, Mapping[str, Any]], stored: dict[str, bytes]) -> str | None:
    """Stores all writes. If one would undo another run's, it stores none and returns that path."""
    for path, write in sorted(writes.items()):
        present = digest(stored[path]) if path in stored else ""
        if "appended" not in write and write.get("base", present) != present:
            return path
    for path, write in writes.items():
        before = stored.pop(path, b"")
        if "data" in write:
            data = base64.b64decode(write["data"])
            stored[path] = before + data[len(data) - write["appended"] :] if "appended" in write else data
    return None
