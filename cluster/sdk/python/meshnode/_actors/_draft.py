"""One turn's own instance of a typed state, and how its changes become stored keys."""

from __future__ import annotations

import contextlib
from collections.abc import Container
from dataclasses import dataclass
from typing import Any

from .._errors import InvalidOutput, MeshError
from .._values import _json
from .._values._exact import difference, is_same
from .._values._parts import plain_form
from .._values._private import private_attributes
from ._model import NOTES, RESERVED, StateModel, encode_fields
from ._state import State
from ._unknown import UnknownKeys, with_defaults

Fields = dict[str, bytes]
"""The JSON of each key."""


@dataclass(slots=True)
class _Plan:
    """What is to be stored."""

    fields: Fields
    notes: dict[str, Any]
    changed: set[str]
    """The keys whose JSON the turn has changed."""
    whole: bytes | None = None
    """The object of the fields, if that is at hand."""


class Draft:
    """Creating it loads the state. It raises `ValueError` if the keys do not fit the type."""

    def __init__(self, model: StateModel, keys: State, *, is_read: bool = False) -> None:
        """The draft of a read may only be asked `differs_from`."""
        self._model, self._keys, self._exists = model, keys, bool(keys._current)
        self._raw, self._notes = keys._encoded_except(RESERVED), keys._decoded(NOTES)
        self._stored = _json.join(self._raw)
        kept = None if self._notes else model.read_back.take(id(keys), self._stored)
        self.state = kept[0] if kept else self._parse(self._raw, self._notes, self._stored)
        if is_read and not model.has_code and (plain := kept[1] if kept else plain_form(self.state)):
            self._plain: bytes | None = plain
            return
        self._encoded = self._stored if kept else model.encode(self.state)
        """It has the defaults, and lacks what the type does not know."""
        self._plain = kept[1] if kept else plain_form(self.state)
        self._attributes = repr(private_attributes(self.state)) if self._plain is None else None
        self._before, self._unknown = self._raw, None
        if self._encoded != self._stored:
            self._before = encode_fields(known := _json.decode(self._encoded))
            if any(self._before.get(key, data) != data for key, data in self._raw.items()):
                self._unknown = UnknownKeys(self.state, known, _json.decode(self._stored), model.what)
        if not self._exists:
            self._notes = model.notes(self.state, self._before)

    @property
    def has_drawn_defaults(self) -> bool:
        """Whether it has a default that is not stored, and that another load may draw differently."""
        model = self._model
        if self._encoded == self._stored or not model.may_draw:
            return False
        if _adds_key(_json.decode(self._encoded), _json.decode(self._stored), model.generated):
            return True
        return model.has_code and model.encode(self._parse(self._raw, self._notes)) != self._encoded

    def differs_from(self, state: Any) -> bool:
        if self._plain is not None:
            return plain_form(state) != self._plain
        try:
            return self._model.encode(state) != self._encoded or repr(private_attributes(state)) != self._attributes
        except InvalidOutput:
            return True

    def store(self, state: Any) -> bool:
        """Writes the state to the keys, if the next turn would read it back. Tells whether the actor has a state."""
        plain, written = plain_form(state), self._written_keys()
        if plain is not None and plain == self._plain and self._encoded == self._stored and not written:
            return self._exists
        plan = self._plan(state, None, is_plain=plain is not None)
        if written and (both := plan.changed & written):
            problem = f"the turn has changed '{min(both)}' in both self.state and ctx.state"
            raise RuntimeError(f"{problem}; use only one of them")
        try:
            read = self._parse(plan.fields, plan.notes, plan.whole)
        except ValueError:
            _json.refuse(self._model.loss_in_json(state), self._model.what, InvalidOutput)
            raise
        if plain is not None and plain == plain_form(read):
            if plan.whole and not self._model.may_draw:
                self._model.read_back.keep(id(self._keys), plan.whole, read, plain)
        elif not is_same(state, read, self._model.carry):
            plan = self._reconciled(state, plan, read)
        if not (plan.changed or self._exists or self._keys or plan.notes != self._notes or self.has_drawn_defaults):
            return False
        self._write(plan, written)
        if written:
            self._parse(self._keys._encoded_except(RESERVED), None)
        return True

    def _written_keys(self) -> set[str]:
        """Those that a hook has changed through `ctx.state`."""
        if not (self._keys._open or self._keys._touched):
            return set()
        now, raw = self._keys._encoded_except(RESERVED), self._raw
        return {key for key in now | raw if now.get(key) != raw.get(key)}

    def _plan(self, state: Any, kept: Container[str] | None, *, is_plain: bool = False) -> _Plan:
        """`kept` has the names of the unknown keys that stay. None keeps all."""
        model, raw, before = self._model, self._raw, self._before
        data = _json.decode(whole := model.encode(state))
        fields = encode_fields(data)
        if _json.join(fields) != whole:  # A model may be set to write NaN, which is not JSON.
            _json.encode_result(data, None, model.what)
        changed = {key for key, _ in fields.items() ^ before.items()}
        if before is not raw:
            if (unknown := self._unknown) is not None and unknown.names:
                unknown.restore(state, data, unknown.names if kept is None else kept)
                fields |= {key: _json.encode(data[key]) for key in changed & data.keys()}
            # An unchanged field only gains its defaults, so that no validator is applied to it again.
            for key in (fields.keys() & raw.keys()) - changed:
                if fields[key] != raw[key]:
                    fields[key] = _json.encode(with_defaults(_json.decode(raw[key]), _json.decode(before[key])))
            others = {key: raw[key] for key in raw if key not in before and (kept is None or key in kept)}
            fields = others | fields
        return _Plan(fields, {} if is_plain else model.notes(state, fields), changed, whole if before is raw else None)

    def _reconciled(self, state: Any, plan: _Plan, read: Any) -> _Plan:
        """The plan for a state that reads back differently: without its former keys, and as its validators leave it."""
        unknown = (self._raw.keys() - self._before.keys()) | (self._unknown.names if self._unknown else set())
        if unknown:
            plan = self._plan(state, {name for name in unknown if not self._is_read(state, name)})
            read = self._parse(plan.fields, plan.notes)
        _json.refuse(self._model.loss(state, read), self._model.what, InvalidOutput)
        fields = dict(plan.fields)
        for key, data in _json.decode(self._model.encode(read)).items():
            if (encoded := _json.encode(data)) != self._before.get(key):
                fields[key] = _json.encode(with_defaults(data, _json.decode(fields[key]))) if unknown else encoded
        return _Plan(fields, self._model.notes(read, fields), plan.changed)

    def _is_read(self, state: Any, name: str) -> bool:
        """Whether a key that the type does not write still reaches it, through an alias or a validator."""
        plans = self._plan(state, ()), self._plan(state, (name,))
        with contextlib.suppress(ValueError):
            return difference(*(self._parse(each.fields, each.notes) for each in plans)) is not None
        return True

    def _write(self, plan: _Plan, written: set[str]) -> None:
        keys, raw = self._keys, self._raw
        for key, data in plan.fields.items():
            if data != raw.get(key) and key not in written:
                keys._put_encoded(key, data)
        for key in raw:
            if key not in plan.fields and key not in written:
                del keys[key]
        if plan.notes or self._notes:
            # Other code may have notes on keys that the type does not know.
            others = {key: each for key, each in (self._notes or {}).items() if key not in self._model.keys}
            if notes := others | plan.notes:
                keys._put_encoded(NOTES, _json.encode(notes))
            else:
                keys.pop(NOTES, None)

    def _parse(self, fields: Fields, notes: Any, whole: bytes | None = None) -> Any:
        try:
            return self._model.parse(whole or _json.join(fields), fields, notes)
        except MeshError as error:  # A validator may have raised it, and it must not count as a refusal.
            raise ValueError(error.message) from None


def _adds_key(known: Any, stored: Any, names: Container[str]) -> bool:
    """Whether the JSON data has a key of these names that the stored data lacks."""
    if isinstance(known, dict):
        had = stored if isinstance(stored, dict) else {}
        return any((key in names and key not in had) or _adds_key(known[key], had.get(key), names) for key in known)
    if isinstance(known, list):
        items = stored if isinstance(stored, list) and len(stored) == len(known) else [None] * len(known)
        return any(_adds_key(*pair, names) for pair in zip(known, items, strict=True))
    return False
