"""The schema against which a node checks an input. It must not refuse what pydantic would accept."""

from __future__ import annotations

import enum
from typing import Any

from pydantic import TypeAdapter
from pydantic.json_schema import GenerateJsonSchema

Schema = dict[str, Any]
DECLARED = "x-declared"
"""The keyword that holds the schema as it was annotated, which is the one to show to people and models."""

_INTEGER = r"^\s*[+-]?[0-9][0-9_]*(\.0+)?\s*$"
_NUMBER = r"^\s*[+-]?([0-9_.]*[0-9][0-9_.]*([eE][+-]?[0-9]+)?|[iI][nN][fF][a-zA-Z]*|[nN][aA][nN])\s*$"
_WORDS = ("0", "1", "t", "f", "y", "n", "on", "off", "no", "yes", "true", "false")
_BOOLEAN = "^(" + "|".join("".join(f"[{letter}{letter.upper()}]" for letter in word) for word in _WORDS) + ")$"


def input_schema(adapter: TypeAdapter[Any] | None) -> Schema:
    if adapter is None:
        return {}
    declared = adapter.json_schema()
    accepted = adapter.json_schema(schema_generator=_Accepted)
    if declared.get("type") == "object":  # Tools and the command line tell an object from other input by this.
        accepted["type"] = "object"
    return declared if accepted == declared else {**accepted, DECLARED: declared}


def answer_schema(adapter: TypeAdapter[Any]) -> Schema:
    """The schema against which a node checks the answer to a question."""
    return adapter.json_schema(schema_generator=_Accepted)


class _Accepted(GenerateJsonSchema):
    """Lets pass what pydantic's lax mode converts, and whatever a validator sees first. The worker checks the rest."""

    def int_schema(self, schema: Any) -> Schema:
        return self._also(super().int_schema(schema), schema, ["string", "boolean"], pattern=_INTEGER)

    def float_schema(self, schema: Any) -> Schema:
        declared = _without(super().float_schema(schema), "multipleOf")
        return self._also(declared, schema, ["string", "boolean"], pattern=_NUMBER)

    def bool_schema(self, schema: Any) -> Schema:
        rules = {"pattern": _BOOLEAN, "minimum": 0, "maximum": 1}
        return self._also(super().bool_schema(schema), schema, ["string", "integer"], **rules)

    def date_schema(self, schema: Any) -> Schema:
        return self._also(super().date_schema(schema), schema, ["number"])

    def time_schema(self, schema: Any) -> Schema:
        return self._also(super().time_schema(schema), schema, ["number"])

    def datetime_schema(self, schema: Any) -> Schema:
        return self._also(super().datetime_schema(schema), schema, ["number"])

    def timedelta_schema(self, schema: Any) -> Schema:
        declared = super().timedelta_schema(schema)
        return self._also(declared, schema, ["string" if declared["type"] == "number" else "number"])

    def str_schema(self, schema: Any) -> Schema:
        declared = super().str_schema(schema)
        if schema.get("strip_whitespace", self._config.str_strip_whitespace):
            declared = _without(declared, "maxLength")
        if schema.get("coerce_numbers_to_str", self._config.coerce_numbers_to_str):
            return self._also(declared, schema, ["number"])
        return declared

    def decimal_schema(self, schema: Any) -> Schema:
        return {"type": ["number", "string"]}

    def bytes_schema(self, schema: Any) -> Schema:
        """Its limits count bytes, and those of a schema characters."""
        return {"type": "string"}

    def enum_schema(self, schema: Any) -> Schema:
        declared = super().enum_schema(schema)
        if schema["cls"]._missing_.__func__ is not vars(enum.Enum)["_missing_"].__func__:
            return _without(declared, "enum", "const", "type")
        if schema.get("sub_type") in ("int", "float"):
            return self._also(declared, schema, ["string"], pattern=_NUMBER)
        return declared

    def set_schema(self, schema: Any) -> Schema:
        return _without(super().set_schema(schema), "uniqueItems", "maxItems")

    def frozenset_schema(self, schema: Any) -> Schema:
        return _without(super().frozenset_schema(schema), "uniqueItems", "maxItems")

    def tagged_union_schema(self, schema: Any) -> Schema:
        """Wider alternatives may overlap."""
        declared = super().tagged_union_schema(schema)
        return {"anyOf": declared["oneOf"]}

    def function_before_schema(self, schema: Any) -> Schema:
        return {} if is_users(schema) else super().function_before_schema(schema)

    def function_wrap_schema(self, schema: Any) -> Schema:
        return {} if is_users(schema) else super().function_wrap_schema(schema)

    def function_plain_schema(self, schema: Any) -> Schema:
        return {} if is_users(schema) else super().function_plain_schema(schema)

    def default_schema(self, schema: Any) -> Schema:
        return {} if schema.get("on_error", "raise") != "raise" else super().default_schema(schema)

    def generate_inner(self, schema: Any) -> Schema:
        return without_pattern(super().generate_inner(schema))

    def model_schema(self, schema: Any) -> Schema:
        declared = super().model_schema(schema)
        fields, config = schema["cls"].model_fields, schema["cls"].model_config
        by_name = config.get("populate_by_name") or config.get("validate_by_name")
        # A field with several names may arrive under one that the schema does not have.
        for name, field in fields.items():
            alias = field.validation_alias
            if alias is not None and (by_name or not isinstance(alias, str)):
                names = [name, alias, *getattr(alias, "choices", ())]
                declared["required"] = [each for each in declared.get("required", ()) if each not in names]
                if declared.get("additionalProperties") is False:
                    del declared["additionalProperties"]
        return declared

    def _also(self, declared: Schema, schema: Any, types: list[str], **rules: Any) -> Schema:
        """With `else`, a refusal names the declared type."""
        if schema.get("strict", self._config.strict):
            return declared
        return {"type": [declared["type"], *types], "if": {"type": types, **rules}, "else": declared}


def without_pattern(schema: Schema) -> Schema:
    """A node would match it by other rules than pydantic, and without its flags."""
    return _without(schema, "pattern") if "pattern" in schema else schema


def is_users(schema: Any) -> bool:
    """Pydantic builds some of its own types from validators, and describes those well."""
    module = getattr(schema["function"]["function"], "__module__", None) or ""
    return module.partition(".")[0] != "pydantic"


def _without(schema: Schema, *keywords: str) -> Schema:
    return {keyword: value for keyword, value in schema.items() if keyword not in keywords}
