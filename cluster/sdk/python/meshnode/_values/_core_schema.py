"""Reads the declaration of a type from pydantic's core schema."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

RECORDS = ("model-fields", "dataclass-args", "typed-dict")


def nodes_in(schema: Any, config: Any, place: str) -> Iterator[tuple[Any, Any, str]]:
    """Each schema with its configuration, and the name of the field that it is in."""
    if isinstance(schema, list | tuple):
        for each in schema:
            yield from nodes_in(each, config, place)
    elif isinstance(schema, dict) and not isinstance(schema.get("type"), str):
        yield from nodes_in(list(schema.values()), config, place)
    elif isinstance(schema, dict):
        yield schema, (config := schema.get("config", config)), place
        for name, field in fields_in(schema) if schema["type"] in RECORDS else ():
            yield from nodes_in(field, config, name)
        for keyword in schema.keys() - {"fields", "metadata", "default", "expected", "config", "computed_fields"}:
            yield from nodes_in(schema[keyword], config, place)


def fields_in(record: Any) -> list[tuple[str, Any]]:
    fields = record["fields"]
    return list(fields.items()) if isinstance(fields, dict) else [(each["name"], each) for each in fields]


def excluded_field(schema: Any) -> str | None:
    """The name of a field, at any depth, that JSON leaves out."""
    fields = (each for node, _, _ in nodes_in(schema, {}, "") if node["type"] in RECORDS for each in fields_in(node))
    return next((name for name, field in fields if field.get("serialization_exclude")), None)


def computed_keys(schema: Any) -> set[str]:
    fields = (each for node, _, _ in nodes_in(schema, {}, "") for each in node.get("computed_fields") or ())
    return {each.get("alias") or each["property_name"] for each in fields}
