"""The type of an actor's state. Each of its fields is one stored key."""

from __future__ import annotations

import dataclasses
import zlib
from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel, PydanticUserError, RootModel, TypeAdapter, ValidationError

from .._errors import InvalidOutput
from .._values import _json
from .._values._exact import loss_of
from .._values._losses import Loss
from .._values._notes import note_of, with_sent_note
from .._values._parts import SCALARS
from ._declared import Declared, StateSchema
from ._read_back import ReadBack

VERSION = "$version"
NOTES = "$exact"
"""It has `[CHECKSUM, NOTE]` by key. The checksum of the key's JSON voids the note once other code has changed that."""
RESERVED = (VERSION, NOTES)
AS_STORED: dict[str, Any] = {"by_alias": True, "round_trip": True, "warnings": False}


class StateModel:
    def __init__(self, kind: Any, actor: str, *, noun: str = "the state") -> None:
        self.what = f"{noun} of {actor}"
        self._adapter: TypeAdapter[Any] | None = None
        self.schema: dict[str, Any] | None = None
        self.keys: dict[str, str] = {}
        """The name of each field, by its key."""
        self.generated: set[str] = set()
        self.has_code = False
        self.read_back = ReadBack()
        if kind is None or kind is type(None):
            return
        origin = getattr(kind, "__origin__", kind)
        is_model = isinstance(origin, type) and issubclass(origin, BaseModel) and not issubclass(origin, RootModel)
        if not is_model and not dataclasses.is_dataclass(origin):
            raise TypeError(f"{self.what} is a pydantic model or a dataclass with named fields, not {kind!r}")
        try:
            self._adapter = TypeAdapter(kind)
            self.schema = self._adapter.json_schema(schema_generator=StateSchema)
        except PydanticUserError as error:
            raise TypeError(f"{self.what} has a field that is not for JSON: {str(error).splitlines()[0]}") from error
        if "$ref" in self.schema:  # The type is recursive.
            self.schema |= self.schema["$defs"][self.schema.pop("$ref").rpartition("/")[2]]
        self.schema.pop("additionalProperties", None)  # Another version may have stored other keys.
        self._declared = declared = Declared(self._adapter.core_schema, origin)
        self.keys, self.generated, self.has_code = declared.names, declared.generated, declared.has_code

    @property
    def may_draw(self) -> bool:
        """Whether two reads of the same keys may give different defaults."""
        return bool(self.generated) or self.has_code

    def check(self) -> None:
        """Raises unless a new actor has a state, and each field reads back from the key that it is written to."""
        if self._adapter is None:
            return
        try:
            state = self._adapter.validate_json("{}")
        except ValidationError as error:
            fields = ", ".join(".".join(map(str, each["loc"])) or each["msg"] for each in error.errors())
            raise TypeError(f"{self.what} needs valid defaults, since a new actor starts with them: {fields}") from None
        if odd := _json.decode(self.encode(state)).keys() ^ (self.keys.keys() - set(RESERVED)):
            fix = "remove exclude=True, or give it the same alias for validation and serialization"
            raise TypeError(f"the field '{min(odd)}' of {self.what} would not read back as it was written; {fix}")
        self.check_declaration()
        if loss := self.loss(state, self.carry(state)):
            raise TypeError(f"{self.what} would not read back as it was: {loss.pointer}: {loss.cause}; {loss.fix}")

    def check_declaration(self) -> None:
        if problem := self._declared.problem():
            raise TypeError(f"{self.what} cannot be stored: {problem}")

    def load(self, stored: Mapping[str, Any]) -> Any:
        """An instance with the stored keys. It raises `InvalidOutput`."""
        fields = encode_fields({key: value for key, value in stored.items() if key not in RESERVED})
        return self.parse(_json.join(fields), fields, stored.get(NOTES))

    def parse(self, whole: bytes, fields: Mapping[str, bytes], notes: Any) -> Any:
        """`whole` is the object of the `fields`."""
        if self._adapter is None:
            return None
        try:
            state = self._adapter.validator.validate_json(whole)
        except ValidationError as error:  # Another version may have stored other keys.
            state = _json.parse(_json.without_forbidden(whole, error), self._adapter, self.what, InvalidOutput)
        for key, (checksum, note) in notes.items() if notes else ():
            if key in self.keys and key in fields and checksum == zlib.crc32(fields[key]):
                value = with_sent_note(getattr(state, self.keys[key]), note, self.what, InvalidOutput)
                object.__setattr__(state, self.keys[key], value)
        return state

    def encode(self, state: Any, **options: Any) -> bytes:
        """One JSON object, which may have lost a part of the state."""
        try:
            return b"{}" if self._adapter is None else self._adapter.serializer.to_json(state, **AS_STORED, **options)
        except ValueError as error:
            raise InvalidOutput(f"{self.what} cannot be serialised: {error}") from None

    def notes(self, state: Any, fields: Mapping[str, bytes]) -> dict[str, Any]:
        """The value of the key `NOTES`, for a state that is stored as these fields."""
        notes = {}
        for key, name in self.keys.items():
            if type(value := getattr(state, name, None)) not in SCALARS and key in fields and (note := note_of(value)):
                notes[key] = [zlib.crc32(fields[key]), note]
        return notes

    def migrated_notes(self, notes: Mapping[str, Any], state: Mapping[str, Any], data: Mapping[str, Any]) -> Any:
        """The notes of what `migrate` has returned, whose JSON is `data`. A field keeps its note under a new key."""
        by_checksum = {checksum: note for checksum, note in notes.values()}
        migrated = {}
        for key, value in state.items() if data.keys() == state.keys() else ():
            checksum = zlib.crc32(_json.encode(data[key]))
            own = notes[key][1] if key in notes and notes[key][0] == checksum else None
            if note := note_of(value) or own or (None if key in notes else by_checksum.get(checksum)):
                migrated[key] = [checksum, note]
        return migrated

    def carry(self, state: Any) -> Any:
        """The state as the next turn would read it."""
        fields = encode_fields(_json.decode(self.encode(state)))
        return self.parse(_json.join(fields), fields, self.notes(state, fields))

    def loss(self, state: Any, read: Any) -> Loss | None:
        """A secret or a NaN has a clearer cause than that it differs."""
        loss = loss_of(state, read, self.carry)
        return loss and (self.loss_in_json(state) or loss)

    def loss_in_json(self, state: Any) -> Loss | None:
        return _json.loss_in(state, self.encode(state), self._adapter)


def encode_fields(data: Mapping[str, Any]) -> dict[str, bytes]:
    return {key: _json.encode(value) for key, value in data.items()}
