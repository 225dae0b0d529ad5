"""The record of a step's result, and the value that the handler gets from it."""

from __future__ import annotations

import contextlib
import dataclasses
from typing import Any

from pydantic import TypeAdapter, ValidationError

from .._errors import InvalidOutput
from . import _json
from ._exact import loss_of
from ._losses import Loss, find_dropped_field
from ._notes import note_in, note_of, with_note, with_sent_note, with_trailing_note
from ._outline import outline_of
from ._typed import Packer, Unpackable, Unpacker

Record = str | dict[str, str]
"""JSON text, which may end with a note, or `{"typed": TEXT}` with the types of `_typed`."""
OPTION = "AgentMesh(keep_types=True)"


def record(result: Any, adapter: TypeAdapter[Any] | None, what: str, keep_types: bool) -> tuple[Record, Any]:
    """The record, and the value that a replay makes of it."""
    result = _json.validate(result, adapter, what)
    typed = _as_typed(result, what) if keep_types else None
    if isinstance(typed, dict):
        return typed, restore(typed, adapter, what)
    if adapter is None:  # An annotation may describe what has no type that a replay could find.
        _json.refuse(typed, what, InvalidOutput)
    try:
        text, value = _as_json(result, adapter, what)
    except InvalidOutput as error:
        if not keep_types and isinstance(_as_typed(result, what), dict):
            error.hint = f"{error.hint}; or use {OPTION}" if error.hint else f"use {OPTION}"
        raise
    return (text, value) if adapter is None else _exactly(result, text, value, adapter, what)


def restore(recorded: Record, adapter: TypeAdapter[Any] | None, what: str, *, has_changed: bool = False) -> Any:
    """It follows the record and not the option, so a run that is open while the option changes keeps its values.

    With `has_changed`, other code has made the record, so its types may differ from today's.
    """
    if isinstance(recorded, str):
        return with_sent_note(
            _json.parse(recorded, adapter, what, InvalidOutput), note_in(recorded), what, InvalidOutput
        )
    try:
        value = (_CheckingUnpacker() if has_changed else Unpacker()).unpack(_json.decode(recorded["typed"]))
    except (LookupError, TypeError, ValueError, AttributeError) as error:
        hint = "keep the class under its old name until its open runs have ended"
        raise InvalidOutput(f"{what} cannot be rebuilt: {error}", hint=hint) from None
    if has_changed and adapter is not None and (problem := _type_error(value, adapter)):
        raise InvalidOutput(f"{what} does not match its annotation: {problem}")
    return value


class _CheckingUnpacker(Unpacker):
    """Refuses an instance whose class has since gained a required field, or changed the type of one."""

    def build(self, form: str, name: Any, value: Any) -> Any:
        built = super().build(form, name, value)
        kind = type(built)
        if form == "model":
            fields = {name: field.annotation for name, field in kind.model_fields.items()}
        elif dataclasses.is_dataclass(kind):
            fields = {field.name: field.type for field in dataclasses.fields(kind) if field.init}
        else:
            return built
        for field, annotation in fields.items():
            if not hasattr(built, field):
                raise LookupError(f"it lacks the field '{field}' of {kind.__name__}")
            item = getattr(built, field)
            # Libraries build models without validation, and leave None in fields of any type.
            if annotation in (str, int, float, bool) and item is not None and not _is_a(item, annotation):
                raise TypeError(f"the field '{field}' of {kind.__name__} has a {type(item).__name__}")
        return built


def _is_a(value: Any, kind: type) -> bool:
    return isinstance(value, int | float if kind is float else kind)


def _type_error(value: Any, adapter: TypeAdapter[Any]) -> str | None:
    """The user's own validators are no measure, since they have already changed the value once."""
    with contextlib.suppress(Exception):
        try:
            adapter.validate_python(value)
        except ValidationError as error:
            problems = (each for each in error.errors() if each["type"] not in ("value_error", "assertion_error"))
            return next((each["msg"] for each in problems), None)
    return None


def hint_for(error: BaseException) -> str | None:
    """For a handler that may have used a result as the object that it was before it became JSON data."""
    if isinstance(error, AttributeError) and type(error.obj) in (dict, list, str):
        return f"ctx.step and ctx.call return JSON data; with {OPTION} they return their own types"
    return None


def _as_json(result: Any, adapter: TypeAdapter[Any] | None, what: str) -> tuple[str, Any]:
    data = _json.encode_lossy(result, what, InvalidOutput, adapter)
    _json.refuse(_json.loss_in(result, data, adapter, all_fields=False), what, InvalidOutput)
    value = _json.parse(data, adapter, what, InvalidOutput)
    if not _json.is_equal(value, result):
        _json.refuse(find_dropped_field(result, _json.decode(data)), what, InvalidOutput)
    return data.decode(), value


def _exactly(result: Any, text: str, value: Any, adapter: TypeAdapter[Any], what: str) -> tuple[Record, Any]:
    """The record of an annotated result whose JSON reads back as `value`. It has the types only if it needs them."""

    def carry(each: Any) -> Any:
        return with_note(_as_json(each, adapter, what)[1], note_of(each))

    note = note_of(result)
    value = with_note(value, note)
    loss = loss_of(result, value, carry, outline_of(adapter))
    if loss is not None and isinstance(typed := _as_typed(result, what), dict):
        return typed, restore(typed, adapter, what)
    _json.refuse(loss, what, InvalidOutput)
    return with_trailing_note(text, note), value


def _as_typed(result: Any, what: str) -> dict[str, str] | Loss:
    try:
        return {"typed": _json.encode_lossy(Packer().pack(result), what, InvalidOutput).decode()}
    except Unpackable as error:
        return error.loss
    except RecursionError:
        return Loss("", "it contains itself, or is nested too deeply", "return the parts that you need")
