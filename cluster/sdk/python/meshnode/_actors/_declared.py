"""What the declaration of a state's type shows about storing it, read from pydantic's core schema."""

from __future__ import annotations

import dataclasses
from typing import Any

from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema

from .._values._coercions import Schema, is_users, without_pattern
from .._values._core_schema import RECORDS, fields_in, nodes_in

_READS = "x-reads"


class Declared:
    def __init__(self, schema: Any, kind: type) -> None:
        self._nodes = list(nodes_in(schema, {}, ""))
        own = next(node for node, _, _ in self._nodes if node.get("cls") is kind)
        record: Any = next((node for node, _, _ in nodes_in(own, {}, "") if node["type"] in RECORDS), {"fields": {}})
        self.names = {_key(name, field): name for name, field in fields_in(record)}
        """The names of the type's own fields, by their stored keys."""
        self.has_code = any(node.get("post_init") or _has_function(node) for node, _, _ in self._nodes)
        """The user's code takes part in reading or writing a state."""
        self.generated = {
            _key(name, field)
            for node, _, _ in self._nodes
            if node["type"] in RECORDS
            for name, field in fields_in(node)
            if _may_vary(field["schema"].get("default_factory"))
        }
        """The keys, at any depth, whose defaults may differ each time."""

    def problem(self) -> str | None:
        """Why some field could not be read back, whatever is written to it."""
        for node, config, place in self._nodes:
            if node.get("now_op") == "future":
                return f"the field '{place}' would become invalid once its time has passed; check that in the method"
            for name, field in fields_in(node) if node["type"] in RECORDS and not self.has_code else ():
                if _key(name, field) not in _read_keys(name, field, config) and not field.get("serialization_exclude"):
                    fix = "give it the same alias for validation and serialization"
                    return f"the field '{name}' is written as '{_key(name, field)}', and not read from there; {fix}"
        return None


class StateSchema(GenerateJsonSchema):
    """Names the further keys that a type reads, so that a node can tell a renamed field from a dropped one.

    It leaves out patterns, which a node would match by other rules.
    """

    def generate_inner(self, schema: Any) -> Schema:
        return without_pattern(super().generate_inner(schema))

    def model_fields_schema(self, schema: Any) -> Schema:
        return self._with_reads(super().model_fields_schema(schema), schema)

    def dataclass_args_schema(self, schema: Any) -> Schema:
        return self._with_reads(super().dataclass_args_schema(schema), schema)

    def function_before_schema(self, schema: Any) -> Schema:
        return super().function_before_schema(schema) | ({_READS: True} if is_users(schema) else {})

    def function_wrap_schema(self, schema: Any) -> Schema:
        return super().function_wrap_schema(schema) | ({_READS: True} if is_users(schema) else {})

    def _with_reads(self, described: Schema, schema: Any) -> Schema:
        config = self._config.config_dict
        keys = {key for name, field in fields_in(schema) for key in _read_keys(name, field, config)}
        further = sorted(keys - described.get("properties", {}).keys())
        return {**described, _READS: further} if further else described


def _key(name: str, field: Any) -> str:
    return str(field.get("serialization_alias") or name)


def _read_keys(name: str, field: Any, config: Any) -> list[str]:
    alias = field.get("validation_alias")
    if alias is None or config.get("validate_by_alias") is False:
        return [name]
    paths = [[alias]] if isinstance(alias, str) else alias if isinstance(alias[0], list) else [alias]
    by_name = config.get("validate_by_name") or config.get("populate_by_name")
    return [path[0] for path in paths] + ([name] if by_name else [])


def _has_function(node: Any) -> bool:
    function = node.get("function")
    return function is not None and is_users(node if isinstance(function, dict) else {"function": node})


def _may_vary(factory: Any) -> bool:
    """The fields of a record count by themselves."""
    if not isinstance(factory, type):
        return factory is not None
    is_record = issubclass(factory, BaseModel) or dataclasses.is_dataclass(factory)
    return not is_record and factory.__module__ not in ("builtins", "collections")
