"""The error of a read-only method that writes."""

from __future__ import annotations

from .._errors import MeshError


class WriteInRead(MeshError):
    """It is a refusal, since another attempt would write too."""


def write_in_read(method: str, action: str) -> WriteInRead:
    fix = "move that to another method, or remove readonly=True"
    return WriteInRead("read_only", f"{method} is read-only, so it cannot {action}; {fix}")
