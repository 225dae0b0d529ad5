"""The part of JSON Schema against which the fake node checks an input or an answer."""

from __future__ import annotations

import operator
import re
from collections.abc import Iterator
from typing import Any

_TYPES: dict[str, tuple[type, ...]] = {
    "null": (type(None),),
    "boolean": (bool,),
    "integer": (int,),
    "number": (int, float),
    "string": (str,),
    "array": (list,),
    "object": (dict,),
}
_BOUNDS = {
    "minimum": ("number", operator.ge),
    "maximum": ("number", operator.le),
    "exclusiveMinimum": ("number", operator.gt),
    "exclusiveMaximum": ("number", operator.lt),
    "minLength": ("string", operator.ge),
    "maxLength": ("string", operator.le),
    "minItems": ("array", operator.ge),
    "maxItems": ("array", operator.le),
    "minProperties": ("object", operator.ge),
    "maxProperties": ("object", operator.le),
}


def fits(value: Any, schema: Any, root: Any = None) -> bool:
    return next(violations(value, schema, root), None) is None


def violations(value: Any, schema: Any, root: Any = None, pointer: str = "") -> Iterator[str]:
    """Each in the form of a node's message. `root` is the schema that has the `$defs`."""
    if not isinstance(schema, dict):
        yield from [f"{pointer or '/'}: is not allowed (additionalProperties)"] if schema is False else []
        return
    root = root or schema
    for keyword, rule in schema.items():
        if not _obeys(value, keyword, rule, root):
            yield f"{pointer or '/'}: does not fit {rule!r:.200} ({keyword})"
    for name in schema.get("required", ()) if isinstance(value, dict) else ():
        if name not in value:
            yield f"{pointer}/{name}: is missing (required)"
    for part, each, place in _parts(value, schema, root):
        yield from violations(part, each, root, pointer + place)


def _obeys(value: Any, keyword: str, rule: Any, root: Any) -> bool:
    """Other keywords accept every value."""
    if keyword in _BOUNDS:
        kind, compare = _BOUNDS[keyword]
        return not _has_type(value, kind) or compare(value if kind == "number" else len(value), rule)
    if keyword in ("anyOf", "oneOf"):
        return any(fits(value, each, root) for each in rule)
    if keyword == "pattern":
        return not isinstance(value, str) or re.search(rule, value, re.ASCII) is not None
    if keyword in ("enum", "const"):
        return value in (rule if keyword == "enum" else [rule])
    return keyword != "type" or _has_type(value, rule)


def _parts(value: Any, schema: dict[str, Any], root: Any) -> Iterator[tuple[Any, Any, str]]:
    """The further schemas that apply, each with its value and its place."""
    yield from ((value, each, "") for each in schema.get("allOf", ()))
    if "$ref" in schema:
        yield value, root.get("$defs", {}).get(schema["$ref"].removeprefix("#/$defs/")), ""
    if "if" in schema:
        yield value, schema.get("then" if fits(value, schema["if"], root) else "else"), ""
    if isinstance(value, list):
        first = dict(enumerate(schema.get("prefixItems", ())))
        yield from ((item, first.get(index, schema.get("items")), f"/{index}") for index, item in enumerate(value))
    if isinstance(value, dict):
        other = None if "patternProperties" in schema else schema.get("additionalProperties")
        yield from ((item, schema.get("properties", {}).get(name, other), f"/{name}") for name, item in value.items())


def _has_type(value: Any, names: str | list[str]) -> bool:
    kind = int if isinstance(value, float) and value.is_integer() else type(value)
    return any(kind in _TYPES.get(name, ()) for name in ([names] if isinstance(names, str) else names))
