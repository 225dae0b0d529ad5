"""Gives a caller the `details["errors"]` of an `InvalidInput` with the keys that OpenAgentMesh's programs read.

The errors that a `Context` raises stay as they were recorded, since a later step may have them as its argument.
"""

from __future__ import annotations

import re
from typing import Any

from .._errors import InvalidInput, MeshError
from .._notices import warn_once

_VIOLATION = re.compile(r"(?:^|; )(/.*?): (.*?) \((\w+)\)(?=; /|$)")
#: Pydantic's names for the keywords of JSON Schema that have exactly one.
_TYPES = {
    "required": "missing",
    "additionalProperties": "extra_forbidden",
    "minimum": "greater_than_equal",
    "maximum": "less_than_equal",
    "exclusiveMinimum": "greater_than",
    "exclusiveMaximum": "less_than",
    "multipleOf": "multiple_of",
    "minLength": "string_too_short",
    "maxLength": "string_too_long",
    "minItems": "too_short",
    "maxItems": "too_long",
    "pattern": "string_pattern_mismatch",
}


class Problem(dict[str, Any]):
    """One item of the errors. It warns when a program reads a key for which pydantic has another value."""

    def __missing__(self, key: str) -> Any:
        if key == "input":
            warn_once("the `input` of an item of details['errors'] is None, since it may be a secret; use its `loc`")
            return None
        if key == "type":
            warn_once("the `type` of this item of details['errors'] is not pydantic's name; use its `loc` and `msg`")
            return self.get("keyword", "value_error")
        raise KeyError(key)

    def get(self, key: str, default: Any = None, /) -> Any:
        return self[key] if key in self or key in ("input", "type") else default


def with_input_errors(error: MeshError) -> MeshError:
    if not isinstance(error, InvalidInput) or not isinstance(error.details, dict):
        return error
    problems = error.details.get("errors")
    if problems is None and error.message.startswith("the input breaks the contract"):
        # The node checks an input before a worker does, and has the violations only in its message.
        problems = [_violation(*each) for each in _VIOLATION.findall(error.message.partition(": ")[2])]
    if isinstance(problems, list):
        error.details = {**error.details, "errors": [_problem(each) for each in problems]}
    return error


def _violation(pointer: str, message: str, keyword: str) -> dict[str, str]:
    named = {"type": _TYPES[keyword]} if keyword in _TYPES else {}
    return {"pointer": pointer.removesuffix("/"), "message": message, "keyword": keyword, **named}


def _problem(item: Any) -> Any:
    match item:
        case {"pointer": str(pointer), "message": message}:
            parts = (part.replace("~1", "/").replace("~0", "~") for part in pointer.split("/")[1:])
            return Problem({"loc": [int(part) if part.isdecimal() else part for part in parts], "msg": message, **item})
    return item
