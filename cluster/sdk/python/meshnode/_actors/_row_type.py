"""The type of a table's values. They are stored by the rules of a state's field."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any

from pydantic import TypeAdapter

from .._errors import InvalidOutput, MeshError
from .._values import _json
from .._values._core_schema import excluded_field
from .._values._exact import is_same
from .._values._notes import Note, note_of, with_sent_note
from .._values._parts import fingerprint, plain_form
from ._declared import StateSchema
from ._drawn import drawn_default
from ._model import AS_STORED, StateModel
from ._renames import missed_rename


class RowType:
    """It treats a value as the field `value` of a state."""

    def __init__(self, kind: Any, title: str) -> None:
        self.bare: type | None = kind if kind in (str, int, bool) else None
        """The class of the values, if they are their own JSON data, cannot change, and have no constraints."""
        self._holder = dataclasses.make_dataclass("Row", [("value", kind)])
        self._model = StateModel(self._holder, title, noun="a row")
        self.what, self.has_code = self._model.what, self._model.has_code
        self._list: TypeAdapter[list[Any]] = TypeAdapter(list[kind])
        if name := excluded_field(self._list.core_schema):
            raise TypeError(f"{self.what} would lose its excluded field '{name}'; remove exclude=True")
        self._model.check_declaration()
        self.schema = TypeAdapter(kind).json_schema(schema_generator=StateSchema)
        if self.schema.get("additionalProperties") is False:  # Another version may have stored other keys.
            del self.schema["additionalProperties"]

    def store(self, value: Any) -> tuple[Any, Note]:
        """The JSON data and the note of a value. It raises `InvalidOutput` unless a read would give the value back."""
        if type(value) is self.bare:
            with contextlib.suppress(ValueError):  # The steps below explain why a text or a number has no JSON.
                return _json.decode(_json.encode(value)), {}
        model, row = self._model, self._holder(value)
        data, note = self._data(row), note_of(value)
        try:
            read = self._holder(self.load(data, note))
        except ValueError as error:
            _json.refuse(model.loss_in_json(row), self.what, InvalidOutput)
            raise InvalidOutput(str(error)) from None
        if type(value) is type(read.value) and (plain := _plain(value)) is not None and plain == _plain(read.value):
            return data, note
        if is_same(row, read, model.carry):
            return data, note
        _json.refuse(model.loss(row, read), self.what, InvalidOutput)
        return self._data(read), note_of(read.value)

    def load(self, data: Any, note: Note | None) -> Any:
        """It raises `ValueError` if the data does not fit."""
        try:
            value = self._model.parse(_json.encode({"value": data}), {}, None).value
            return with_sent_note(value, note, self.what, InvalidOutput)
        except MeshError as error:  # A validator may have raised it, and it must not count as a refusal.
            raise ValueError(error.message) from None

    def load_all(self, rows: Sequence[Mapping[str, Any]], stored: bytes) -> list[Any] | None:
        """The values at once, from `stored`, the array of their JSON. None if one of them needs `load`."""
        try:
            values = self._list.validate_json(stored)
            for index, row in enumerate(rows):
                if "exact" in row:
                    values[index] = with_sent_note(values[index], row["exact"], self.what, InvalidOutput)
        except (ValueError, MeshError):
            return None
        return values

    def encode_all(self, values: list[Any]) -> bytes | None:
        """The array of their JSON, or None if one of them has none."""
        try:
            return self._list.dump_json(values, **AS_STORED)
        except ValueError:
            return None

    def missed_rename(self, data: Any) -> str | None:
        return missed_rename(self._model, {"value": data})

    def drawn_default(self, data: Any, known: Any) -> str | None:
        """The pointer of a default that `data` lacks and each read draws anew. `known` is one read, as JSON."""
        pointer = drawn_default(self._model, {"value": data}, {"value": known})
        return pointer and pointer.removeprefix("/value")

    def _data(self, row: Any) -> Any:
        data = _json.decode(whole := self._model.encode(row))
        if _json.encode(data) != whole:  # A model may be set to write NaN, which is not JSON.
            _json.encode_result(data, None, self.what)
        return data["value"]


def _plain(value: Any) -> bytes | None:
    return fingerprint(value) or plain_form(value)
