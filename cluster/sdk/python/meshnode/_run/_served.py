"""Tells the node which call of a model the steps inside a tool belong to."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

_FRAMES = ("step", "mcp", "ask", "call", "actor")


@dataclass(frozen=True)
class ServedCall:
    """A tool's step, and the `serves` of its frame."""

    key: str
    serves: Mapping[str, Any]

    def with_part(self, kind: str, key: str, fields: dict[str, Any]) -> dict[str, Any]:
        """The fields of a frame inside the tool. They name the call only if the frame's key was shortened."""
        if kind not in _FRAMES or "serves" in fields or key.startswith(f"{self.key}/"):
            return fields
        return {**fields, "serves": {**self.serves, "part": True}}
