"""The type of an actor's state. Each of its fields is one stored key."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any, NamedTuple

from pydantic import BaseModel, PydanticUserError, RootModel, TypeAdapter, ValidationError

from .._errors import InvalidOutput
from .._values import _json
from .._values._losses import find_dropped_field, find_loss
from ._state import warn_of_change


class Dump(NamedTuple):
    whole: bytes
    fields: dict[str, bytes]
    """The JSON of each field, by key."""
    values: dict[str, Any]
    """The fields as Python data, such as dates."""


class StateModel:
    def __init__(self, kind: Any, actor: str) -> None:
        self._what = f"the state of {actor}"
        self._adapter: TypeAdapter[Any] | None = None
        self.schema: dict[str, Any] | None = None
        self.keys: tuple[str, ...] = ()
        if kind is None or kind is type(None):
            return
        origin = getattr(kind, "__origin__", kind)
        is_model = isinstance(origin, type) and issubclass(origin, BaseModel) and not issubclass(origin, RootModel)
        if not is_model and not dataclasses.is_dataclass(origin):
            raise TypeError(f"{self._what} is a pydantic model or a dataclass with named fields, not {kind!r}")
        try:
            self._adapter = TypeAdapter(kind)
            self.schema = self._adapter.json_schema()
        except PydanticUserError as error:
            raise TypeError(f"{self._what} has a field that is not for JSON: {str(error).splitlines()[0]}") from error
        if "$ref" in self.schema:  # The type is recursive.
            self.schema |= self.schema["$defs"][self.schema.pop("$ref").rpartition("/")[2]]
        self.schema.pop("additionalProperties", None)  # Another version may have stored other keys.
        self.keys = tuple(self.schema.get("properties", ()))

    def check(self) -> None:
        """Raises unless a new actor has a state, and each field reads back from the key that it is written to."""
        if self._adapter is None:
            return
        try:
            written = self.dump(self._adapter.validate_json("{}")).fields
        except ValidationError as error:
            fields = ", ".join(".".join(map(str, each["loc"])) or each["msg"] for each in error.errors())
            raise TypeError(
                f"{self._what} needs valid defaults, since a new actor starts with them: {fields}"
            ) from None
        if odd := written.keys() ^ set(self.keys):
            fix = "remove exclude=True, or give it the same alias for validation and serialization"
            raise TypeError(f"the field '{min(odd)}' of {self._what} would not read back as it was written; {fix}")

    def load(self, stored: Mapping[str, Any]) -> Any:
        """An instance with the stored keys that the type knows. It raises `InvalidOutput`."""
        return self.parse(_json.encode({key: stored[key] for key in self.keys if key in stored}))

    def parse(self, stored: bytes) -> Any:
        return None if self._adapter is None else _json.parse(stored, self._adapter, self._what, InvalidOutput)

    def encode(self, state: Any) -> bytes:
        """One JSON object, which may have lost a part of the state."""
        try:
            return b"{}" if self._adapter is None else self._adapter.dump_json(state, **_AS_STORED)
        except ValueError as error:
            raise InvalidOutput(f"{self._what} cannot be serialised: {error}") from None

    def dump(self, state: Any) -> Dump:
        """It raises `InvalidOutput` if JSON would lose a part of the state."""
        if self._adapter is None:
            return Dump(b"{}", {}, {})
        whole = self.encode(state)
        try:
            data = values = _json.decode(whole)
        except ValueError as error:
            raise InvalidOutput(f"{self._what} cannot be serialised: {error}") from None
        if not _has_fields(state, data):
            values = self._adapter.dump_python(state, **_AS_STORED)
            loss = None if _json.is_equal(values, data) else find_loss(values, data)
            _json.refuse(loss or find_dropped_field(state, data), self._what, InvalidOutput)
        fields = encode_fields(data)
        if _json.join(fields) != whole:  # A model may be set to write NaN, which is not JSON.
            _json.encode_result(data, None, self._what)
        return Dump(whole, fields, values)

    def warn_of_changes(self, written: Dump, again: Any, keys: set[str]) -> None:
        """Compares these fields with those of the instance that was read back. A bare `dict` restores no types."""
        if self._adapter is not None and not _has_fields(again, written.values):
            read = self._adapter.dump_python(again, **_AS_STORED)
            for key in keys:
                warn_of_change(key, written.values[key], read[key], "annotate the field with its whole type")


def encode_fields(data: Mapping[str, Any]) -> dict[str, bytes]:
    return {key: _json.encode(value) for key, value in data.items()}


def _has_fields(state: Any, data: Mapping[str, Any]) -> bool:
    """A shortcut for a state of plain data, which needs no closer look."""
    return _json.is_equal(getattr(state, "__dict__", None), data)


_AS_STORED: dict[str, Any] = {"by_alias": True, "round_trip": True, "warnings": False}
