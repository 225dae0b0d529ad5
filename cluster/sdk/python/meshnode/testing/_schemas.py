"""The part of JSON Schema against which the fake node checks an answer: types, choices and required fields."""

from __future__ import annotations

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


def fits(value: Any, schema: Any, root: Any = None) -> bool:
    """Other keywords accept every value. `root` is the schema that has the `$defs`."""
    if not isinstance(schema, dict):
        return schema is not False
    root = root or schema
    parts = [(value, each) for each in schema.get("allOf", ())]
    if "$ref" in schema:
        parts.append((value, root.get("$defs", {}).get(schema["$ref"].removeprefix("#/$defs/"))))
    if isinstance(value, list):
        parts += [(item, schema.get("items")) for item in value[len(schema.get("prefixItems", ())) :]]
    if isinstance(value, dict):
        if not value.keys() >= set(schema.get("required", ())):
            return False
        parts += [(value[name], each) for name, each in schema.get("properties", {}).items() if name in value]
    return (
        _has_type(value, schema.get("type", list(_TYPES)))
        and value in schema.get("enum", [value])
        and value == schema.get("const", value)
        and all(any(fits(value, each, root) for each in schema.get(name, [True])) for name in ("anyOf", "oneOf"))
        and all(fits(part, each, root) for part, each in parts)
    )


def _has_type(value: Any, names: str | list[str]) -> bool:
    kind = int if isinstance(value, float) and value.is_integer() else type(value)
    return any(kind in _TYPES.get(name, ()) for name in ([names] if isinstance(names, str) else names))
