"""The typed input of a run. Its note travels in the run's context, so the input itself is plain JSON."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._errors import InvalidInput
from . import _json
from ._exact import loss_of_argument
from ._losses import Loss
from ._notes import note_of, with_sent_note, without_unset
from ._outline import outline_of

NOTE = "$exact"
"""This member of a context is `DIGEST NOTE`. The digest ties the note to one input, since runs pass contexts on."""


def noted_context(value: Any, data: Any, context: Mapping[str, Any] | None) -> dict[str, Any]:
    """The request's field `context`, if the input, whose JSON is `data`, has a note."""
    return {"context": {**(context or {}), NOTE: note}} if (note := input_note(value, data)) else {}


def input_note(value: Any, data: Any) -> str | None:
    """The member of the run's context for an input whose JSON is `data`."""
    return f"{_json.digest((data,), {})} {_json.encode(note).decode()}" if (note := note_of(value)) else None


def with_input_note(value: Any, data: Any, context: Mapping[str, Any] | None) -> Any:
    """The input that was read from `data`, with what its caller has noted."""
    digest, _, note = str((context or {}).get(NOTE, "")).partition(" ")
    if not note or digest != _json.digest((data,), {}):
        return value
    try:
        return with_sent_note(value, _json.decode(note), "the input", InvalidInput)
    except ValueError as error:
        raise InvalidInput(f"the member '{NOTE}' of the context is invalid: {error}") from None


def input_loss(value: Any, data: Any, annotation: Any) -> Loss | None:
    """What an agent with this annotation would not get of the value, whose JSON is `data`."""
    try:
        return _loss(value, data, annotation)
    except InvalidInput:  # The agent itself refuses such an input.
        return None


def without_context(value: Any, annotation: Any, what: str) -> Any:
    """The JSON of an input that has no context of its own. It leaves out the unset fields that have their defaults."""
    data = _json.decode(_json.encode_input(value, what))
    adapter = _json.adapter_for(annotation)
    if adapter is not None and not outline_of(adapter).takes_json and (short := without_unset(value, data)) != data:
        try:
            if _loss(value, short, annotation) is None:
                return short
        except InvalidInput:  # A validator may need all fields.
            pass
    _json.refuse(input_loss(value, data, annotation), what, InvalidInput)
    return data


def _loss(value: Any, data: Any, annotation: Any) -> Loss | None:
    if (adapter := _json.adapter_for(annotation)) is None:
        return None

    def read() -> Any:
        converted = _json.convert(data, adapter, "the input", InvalidInput)
        return with_sent_note(converted, note_of(value), "the input", InvalidInput)

    return loss_of_argument(value, read, adapter)
