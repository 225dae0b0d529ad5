"""What the JSON of a typed value lacks: the name of a time zone, the limit of a deque, and which fields were set.

A note travels beside the JSON, which any language can still read. It is a stored format:
`{"zone": NAME, "fold": 1, "maxlen": COUNT, "unset": [FIELD, ...], "computed": [KEY, ...],
"in": [[NOTE, [PART, ...]], ...]}`, with only what applies.
"""

from __future__ import annotations

import copy
import typing
import zlib
from collections import deque
from collections.abc import Iterable
from datetime import datetime, time
from typing import Any, Literal
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from pydantic import BaseModel, RootModel
from pydantic.fields import FieldInfo

from .._errors import InvalidOutput
from . import _json
from ._losses import fields_by_key
from ._parts import SCALARS, SETS, field_names, fingerprint, is_record, parts_of, plain_form, with_json

Note = dict[str, Any]
_MARK, _BLANKS = "\r\r\r", " \t\n\r"
_TO_BLANKS = str.maketrans({f"{digit:x}": _BLANKS[digit // 4] + _BLANKS[digit % 4] for digit in range(16)})
_IN_REPLY = "$exact.reply"


def note_of(value: Any) -> Note:
    """Empty if the JSON lacks nothing."""
    kind: type = type(value)
    if kind in SCALARS or (kind in (list, dict) and fingerprint(value) is not None):
        return {}
    if kind in (list, tuple):
        return _notes_in(enumerate(value))
    if isinstance(value, datetime | time):
        if name := zone_name(value):
            return {"zone": name}
        return {"fold": 1} if value.fold and value.tzinfo is None else {}
    note: Note = {}
    if isinstance(value, BaseModel):
        given, names = value.__pydantic_fields_set__, field_names(kind) or ()
        if not given.issuperset(names):
            note["unset"] = [name for name in names if name not in given]
        if (extra := value.__pydantic_extra__) is not None and (computed := kind.model_computed_fields):  # type: ignore[attr-defined]
            note["computed"] = sorted({each.alias or name for name, each in computed.items()} - extra.keys())
        if plain_form(value) is not None:
            return note
    elif isinstance(value, deque) and value.maxlen is not None:
        note["maxlen"] = value.maxlen
    return note | _notes_in((parts_of(value) or {}).items())


def _notes_in(parts: Iterable[tuple[Any, Any]]) -> Note:
    groups: dict[str, list[Any]] = {}
    for name, part in parts:
        if type(part) not in SCALARS and (inner := note_of(part)):
            groups.setdefault(repr(inner), [inner, []])[1].append(name)
    return {"in": list(groups.values())} if groups else {}


def with_note(value: Any, note: Note | None) -> Any:
    """The value that was read from JSON, with what the note says. Other code may have given it another shape."""
    if not note:
        return value
    if "in" in note and (parts := parts_of(value)):
        noted = {name: with_note(parts[name], inner) for inner, names in note["in"] for name in names if name in parts}
        if replaced := {name: part for name, part in noted.items() if part is not parts[name]}:
            value = _with_parts(value, parts, replaced)
    if "unset" in note and isinstance(value, BaseModel):
        value.__pydantic_fields_set__.difference_update(note["unset"])
    for key in note.get("computed", ()):  # A model that allows extra fields has taken it for one.
        (getattr(value, "__pydantic_extra__", None) or {}).pop(key, None)
        getattr(value, "__pydantic_fields_set__", set()).discard(key)
    if "maxlen" in note and isinstance(value, deque) and len(value) <= note["maxlen"]:
        return deque(value, note["maxlen"])
    if "zone" in note and isinstance(value, datetime) and value.tzinfo is not None:
        return _in_zone(value, note["zone"])
    if "zone" in note and isinstance(value, time):  # Without a date, its JSON has no offset.
        return value.replace(tzinfo=ZoneInfo(note["zone"]))
    if "fold" in note and isinstance(value, datetime | time):
        return value.replace(fold=1)
    return value


def with_sent_note(value: Any, note: Any, what: str, failure: _json.Failure) -> Any:
    """Like `with_note`, for the note of another process. That may be malformed, or name a zone that is missing here."""
    try:
        return with_note(value, note)
    except ZoneInfoNotFoundError as error:
        raise failure(f"{what} has a time zone that is missing here, so install tzdata: {error.args[0]}") from None
    except (LookupError, TypeError, ValueError, AttributeError, OverflowError, OSError) as error:
        raise failure(f"{what} has an invalid note: {error}") from None


def with_output_note(value: Any, text: str | None, what: str) -> Any:
    """A run's output with its note. That travels as text, since it is nested more deeply than the output."""
    if not text:
        return value
    try:
        note = _json.decode(text)
    except (TypeError, ValueError) as error:
        raise InvalidOutput(f"{what} has an invalid note: {error}") from None
    return with_sent_note(value, note, what, InvalidOutput)


def with_trailing_note(text: str, note: Note) -> str:
    """JSON text that ends with its note as white space, in base 4. A reader that knows no notes gets the same JSON."""
    return text + _MARK + zlib.compress(_json.encode(note)).hex().translate(_TO_BLANKS) if note else text


def note_in(text: str) -> Any:
    if not (digits := text.partition(_MARK)[2].translate(str.maketrans(_BLANKS, "0123"))):
        return None
    return _json.decode(zlib.decompress(int(digits, 4).to_bytes(len(digits) // 4, "big")))


def join_reply(value: Any, data: Any, note: Note) -> Any:
    """A reply's JSON with its note. A worker that knows no notes may replay it, and must skip the note or fail."""
    for part, json in (value, data), *((part, data[key]) for key, part in with_json(value, data)):
        config = getattr(part, "model_config", None) or getattr(part, "__pydantic_config__", {})
        is_object = is_record(part) and not isinstance(part, RootModel) and isinstance(json, dict)
        if is_object and config.get("extra") in (None, "ignore"):
            json[_IN_REPLY] = note
            return data
    return [_IN_REPLY, note, data]


def split_reply(data: Any) -> tuple[Any, Any]:
    """The JSON and the note that `join_reply` has joined."""
    if type(data) in SCALARS:
        return data, None
    if isinstance(data, list) and len(data) == 3 and data[0] == _IN_REPLY:
        return data[2], data[1]
    for json in data, *(parts_of(data) or {}).values():
        if isinstance(json, dict) and _IN_REPLY in json:
            plain = {key: each for key, each in json.items() if key != _IN_REPLY}
            return copy.deepcopy(data, {id(json): plain}), json[_IN_REPLY]
    return data, None


def zone_name(moment: datetime | time) -> str | None:
    """That of a zone of `zoneinfo`, pytz or dateutil."""
    zone = moment.tzinfo
    name = getattr(zone, "key", None) or getattr(zone, "zone", None)
    name = name or str(getattr(zone, "_filename", "")).partition("/zoneinfo/")[2]
    return name if name and isinstance(name, str) else None


def without_unset(value: Any, data: Any) -> Any:
    """The value's JSON without the unset fields that have their defaults, for a receiver that reads no notes."""
    if fingerprint(value) is not None:
        return data
    pruned = copy.copy(data)
    for key, part in with_json(value, data):
        pruned[key] = without_unset(part, data[key])
    if isinstance(value, BaseModel) and isinstance(data, dict):
        for key, (name, field) in fields_by_key(type(value)).items():
            if name not in value.model_fields_set and _is_implied(getattr(value, name, None), field):
                pruned.pop(key, None)
    return pruned


def _is_implied(value: Any, field: FieldInfo) -> bool:
    """A literal may choose the member of a union, and a factory may give another value next time."""
    if typing.get_origin(field.annotation) is Literal or field.default_factory not in (None, list, dict, set):
        return False
    return _json.is_equal(value, field.get_default(call_default_factory=True))


def _in_zone(moment: datetime, name: str) -> datetime:
    """The same wall time if the zone has it with this offset, as in a gap too, and otherwise the same instant."""
    zone = ZoneInfo(name)
    for fold in (0, 1):
        if (zoned := moment.replace(tzinfo=zone, fold=fold)).utcoffset() == moment.utcoffset():
            return zoned
    return moment.astimezone(zone)


def _with_parts(value: Any, parts: dict[Any, Any], replaced: dict[Any, Any]) -> Any:
    if is_record(value):
        extra = getattr(value, "__pydantic_extra__", None) or {}
        for name, part in replaced.items():
            if name in extra:
                extra[name] = part
            else:
                object.__setattr__(value, name, part)
        return value
    if isinstance(value, (tuple, *SETS)):
        return getattr(value, "_make", type(value))((parts | replaced).values())
    keys = dict(zip(parts, value, strict=True)) if isinstance(value, dict) else {}
    for name, part in replaced.items():
        value[keys.get(name, name)] = part
    return value
