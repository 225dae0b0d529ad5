"""The rule for typed values: what arrives equals what was given, or else it is refused before anything commits.

The sender reads its own JSON back as the receiver will, and compares the two instances, with their classes. They may
differ only where an annotation converts what was assigned, as a validator that trims does, and only once.
"""

from __future__ import annotations

import contextlib
import copy
import functools
import pickle
import typing
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterator
from datetime import datetime, time
from typing import Any

from pydantic import BaseModel, TypeAdapter

from .._errors import InvalidInput, InvalidOutput, MeshError
from . import _json
from ._losses import Loss
from ._notes import Note, note_of, with_note, zone_name
from ._outline import Outline, outline_of
from ._parts import SCALARS, SETS, fingerprint, identities, is_record, parts_of, plain_form
from ._private import loaded_attributes, looks_initial, private_attributes, records_in

_AGREE = "make its serializer, alias and validator agree, so that reading its JSON changes nothing"
_ANNOTATE = "annotate it with its own class, and give the members of a union a Literal field that tells them apart"
_NO_OUTLINE = Outline()


def difference(given: Any, read: Any) -> Loss | None:
    """The first part in which two values differ, apart from their private attributes."""
    return _Comparison().of(given, read, is_json=False)


def is_same(given: Any, read: Any, carry: Callable[[Any], Any]) -> bool:
    """Whether a value has come back with neither a loss nor a conversion."""
    return _Comparison(writes=_PrivateWrites(read, carry)).of(given, read, is_json=False) is None


def loss_of(
    given: Any,
    read: Any,
    carry: Callable[[Any], Any],
    outline: Outline = _NO_OUTLINE,
    *,
    is_public: bool = False,
    validate: Callable[[Any], Any] | None = None,
) -> Loss | None:
    """What a value has lost on its way. `carry` takes a value the same way again, and `outline` is of its annotation.

    With `is_public`, the fields of a record may become JSON data too, if their annotations take any.
    `validate` is for a value that has yet to be converted to its annotation.
    """
    if isinstance(read, Iterator):  # An `Iterable` can be read only once.
        return None
    if outline.has_sequence and type(given) is tuple and type(read) is list:
        given = list(given)
    writes = _PrivateWrites(read, carry)
    if _Comparison(outline.records, writes).of(given, read, outline.takes_json) is None:
        return None
    comparison = _Comparison(outline.records, writes, identities(given, set()), is_public)
    if validate is not None:
        with contextlib.suppress(Exception):
            given = validate(given)
    if (loss := comparison.of(given, read, outline.takes_json)) or not comparison.has_converted:
        return loss
    try:
        loss = difference(read, carry(read))
    except (MeshError, ValueError) as error:
        return Loss("", f"it would be invalid after it was read once: {error}", _AGREE)
    fix = "let the validator accept its own result unchanged, or convert the value before you assign it"
    return loss and loss._replace(cause="a validator would change it again each time that it is read", fix=fix)


def loss_of_argument(given: Any, read: Callable[[], Any], adapter: TypeAdapter[Any]) -> Loss | None:
    """What a function would not get of its argument. JSON data may stand for a value of the annotated type."""

    def carry(each: Any) -> Any:
        return with_note(_json.convert(each, adapter, "the argument", InvalidInput), note_of(each))

    outline = outline_of(adapter)
    if (data := fingerprint(given)) is not None and data == fingerprint(_json.decode(_json.encode(given))):
        # Only a union can read such data as another member than the one that it already is.
        try:
            if not outline.has_union or fingerprint(adapter.validate_python(given)) != data:
                return None
        except Exception:  # The receiver reports that.
            return None
    return loss_of(given, read(), carry, outline, validate=adapter.validate_python)


def check_result(value: Any, data: bytes, adapter: TypeAdapter[Any], what: str, *, is_public: bool = False) -> Note:
    """Refuses a validated result unless a caller with this annotation would get it back. Returns its note.

    The callers of a public result may want only JSON data, so that is enough wherever the annotation names no class.
    """

    def read(each: Any, encoded: bytes) -> Any:
        return with_note(_json.parse(encoded, adapter, f"{what}, as its caller would read it,", InvalidOutput), each)

    def carry(each: Any) -> Any:
        return read(note_of(each), _json.encode_lossy(each, what, InvalidOutput, adapter))

    note = note_of(value)
    if loss := loss_of(value, read(note, data), carry, outline_of(adapter), is_public=is_public):
        _json.refuse(_json.loss_in(value, data, adapter) or loss, what, InvalidOutput)
    return note


class _PrivateWrites:
    def __init__(self, read: Any, carry: Callable[[Any], Any]) -> None:
        self._read, self._carry = read, carry

    def loss(self, given: Any, read: Any) -> Loss | None:
        """The first private attribute of a record that code has written, and that would not come back."""
        if not (ours := private_attributes(given)):
            return None
        theirs, loaded = private_attributes(read), loaded_attributes.get()
        for name, value in ours.items():
            if name in theirs and not difference(value, theirs[name]):
                continue
            is_written = loaded.is_written(given, name, value) if loaded else None
            if is_written is None:
                is_written = name not in theirs or not (
                    looks_initial(given, name, value) or (type(given), name) in self._varying
                )
            if is_written and name.startswith("_"):
                return Loss("", "a private attribute is not stored", "make it a field, without the underscore").below(
                    name
                )
            if is_written:
                return Loss(
                    "", "this attribute would be lost", f"declare it as a field of {type(given).__name__}"
                ).below(name)
        return None

    @functools.cached_property
    def _varying(self) -> set[tuple[type, str]]:
        """The attributes that differ each time that a record is made."""
        with contextlib.suppress(MeshError, ValueError):
            return {
                (type(one), name)
                for one, other in zip(records_in(self._read), records_in(self._carry(self._read)), strict=True)
                for name, value in private_attributes(one).items()
                if difference(value, getattr(other, name, None))
            }
        return set()


class _Comparison:
    """It is strict, unless it has the ids of the given parts. Then a field's own validation may convert the field."""

    def __init__(
        self,
        records: frozenset[type] = frozenset(),
        writes: _PrivateWrites | None = None,
        given_parts: set[int] | None = None,
        is_public: bool = False,
    ) -> None:
        """The annotation names the `records`, so these never become JSON data."""
        self._records, self._given_parts, self._is_public = records, given_parts, is_public
        self._writes, self.has_converted = writes, False

    def of(self, given: Any, read: Any, is_json: bool) -> Loss | None:
        kind = type(given)
        if kind is not type(read):
            return self._of_classes(given, read, is_json)
        if kind in SCALARS:
            return None if given == read or (given != given and read != read) else _CHANGED
        if kind in (list, dict) and (data := fingerprint(given)) is not None and data == fingerprint(read):
            return None
        if kind in (list, tuple) and len(given) == len(read):
            return self._of_parts(dict(enumerate(given)), dict(enumerate(read)), is_json)
        if is_record(given):
            return self._of_records(given, read)
        if isinstance(given, datetime | time):
            return _of_times(given, read)
        if (parts := parts_of(given)) is None:
            return None if _is_same_object(given, read) else _CHANGED
        if len(given) != len(read):
            lost = next((key for key in given if key not in read), "") if isinstance(given, dict) else None
            return _CHANGED if lost is None else Loss("", "this key would be lost", "declare it").below(lost)
        if isinstance(given, deque | defaultdict) and _setting(given) != _setting(read):
            return Loss("", f"this {kind.__name__} would lose its limit or its factory", "use a list or a dict")
        if isinstance(given, dict):
            return self._of_dicts(given, read, is_json)
        return self._of_parts(parts, parts_of(read) or {}, is_json)

    def _of_classes(self, given: Any, read: Any, is_json: bool) -> Loss | None:
        if is_json and type(given) not in self._records and type(read) in (list, dict, *SCALARS):
            return None
        if type(given) in (int, str) and _json.is_equal(given, read):  # As in `price: float = 0`.
            return None
        fix = _ANNOTATE
        if isinstance(given, defaultdict | Counter | OrderedDict) and type(read) is dict:
            arguments = "KEY" if isinstance(given, Counter) else "KEY, VALUE"
            fix = f"annotate it as {type(given).__name__}[{arguments}], or convert it with dict()"
        return Loss("", f"{_named(given)} would come back as {_named(read)}", fix)

    def _of_parts(self, given: dict[Any, Any], read: dict[Any, Any], is_json: bool) -> Loss | None:
        for name, part in given.items():
            if loss := self.of(part, read.get(name), is_json):
                return loss.below(name)
        return None

    def _of_dicts(self, given: dict[Any, Any], read: dict[Any, Any], is_json: bool) -> Loss | None:
        # A TypedDict has the order of its declaration.
        keys = {key: key for key in read}
        for (key, item), in_place in zip(given.items(), read, strict=True):
            other = keys.get(key, in_place)
            if loss := self.of(key, other, is_json):
                return loss._replace(cause=f"as a key, {loss.cause}")
            if loss := self.of(item, read[other], is_json):
                return loss.below(key)
        return None

    def _of_records(self, given: Any, read: Any) -> Loss | None:
        if (data := plain_form(given)) is not None and data == plain_form(read):
            return None
        ours, theirs = parts_of(given) or {}, parts_of(read) or {}
        for name in ours | theirs:
            if name not in ours or name not in theirs:
                fix = f"declare it as a field of {type(given).__name__}"
                return Loss("", f"this attribute would {'be lost' if name in ours else 'appear'}", fix).below(name)
            loss = self.of(ours[name], theirs[name], self._is_public and _has_open_field(type(given), name))
            if loss and not self._is_converted(given, read, name):
                return loss.below(name)
        return self._writes.loss(given, read) if self._writes else None

    def _is_converted(self, given: Any, read: Any, name: str) -> bool:
        """Whether assigning the given field with validation gives the one that was read."""
        if self._given_parts is None:
            return False
        if id(given) not in self._given_parts and _is_generated(given, name):
            return True
        try:
            adapter, assigned = _json.adapter_for(type(read)), copy.copy(read)
            assert adapter is not None
            adapter.validator.validate_assignment(assigned, name, getattr(given, name))
        except Exception:
            return False
        value = getattr(assigned, name)
        if _drops_data(getattr(given, name), value) or self.of(value, getattr(read, name), False):
            return False
        self.has_converted = True
        return True


_CHANGED = Loss("", "it would come back changed", _AGREE)


def _has_open_field(kind: type, name: str) -> bool:
    with contextlib.suppress(Exception):  # Pydantic may know the field's type only through the record's settings.
        fields = getattr(kind, "model_fields", None)
        adapter = _json.adapter_for(fields[name].annotation if fields else typing.get_type_hints(kind)[name])
        return adapter is None or outline_of(adapter).takes_json
    return False


def _is_generated(record: Any, name: str) -> bool:
    """Whether a factory has given the field to a record that validation has made of a dict."""
    if isinstance(record, BaseModel):
        return name not in record.model_fields_set
    return callable(getattr(record.__dataclass_fields__.get(name), "default_factory", None))


def _drops_data(given: Any, validated: Any) -> bool:
    """Whether validation has dropped keys, or the behavior of a subclass of a collection."""
    if given is validated or (ours := parts_of(given)) is None or (theirs := parts_of(validated)) is None:
        return False
    if type(given) is not type(validated) and isinstance(given, type(validated)):
        return True
    if isinstance(given, dict) and len(given) > len(getattr(validated, "model_fields_set", theirs)):
        return True
    return not isinstance(validated, SETS) and any(_drops_data(ours[name], theirs.get(name)) for name in ours)


def _of_times(given: datetime | time, read: datetime | time) -> Loss | None:
    if given.replace(tzinfo=None) != read.replace(tzinfo=None) or given.utcoffset() != read.utcoffset():
        return _CHANGED
    has_rules = given.tzinfo is not None and given.tzinfo.utcoffset(None) is None
    if has_rules and (zone_name(given) is None or zone_name(given) != zone_name(read)):
        return Loss("", "this time would lose its zone", "use a zoneinfo.ZoneInfo, and not as the key of a dict")
    return None


def _is_same_object(given: Any, read: Any) -> bool:
    """A class may have no `==`, or one that gives no bool, as an array does."""
    if _json.is_equal(given, read):
        return True
    if hasattr(given, "__dict__") and not any("__eq__" in vars(base) for base in type(given).__mro__[:-1]):
        return _json.is_equal(vars(given), vars(read))
    with contextlib.suppress(Exception):
        return pickle.dumps(given) == pickle.dumps(read)
    return False


def _setting(collection: Any) -> Any:
    """A factory counts by what it makes, since pydantic chooses its own."""
    return collection.maxlen if isinstance(collection, deque) else (collection.default_factory or type(None))()


def _named(value: Any) -> str:
    name = type(value).__name__
    return "None" if value is None else f"{'an' if name[0].lower() in 'aeio' else 'a'} {name}"
