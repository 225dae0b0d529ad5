"""Finds a renamed field whose value `migrate` has left under the former key."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pydantic import RootModel

from .._errors import MeshError
from .._values import _json
from .._values._generated import without_generated
from .._values._losses import fields_by_key
from .._values._parts import with_json
from ._model import StateModel
from ._unknown import paired


def missed_rename(model: StateModel, stored: dict[str, Any]) -> str | None:
    """Describes a stored key that the type does not read, beside a field that has no stored value."""
    state = model.load(stored)
    suspects: dict[tuple[type, str], list[tuple[dict[str, Any], str]]] = {}
    for record, known, own, pointer in _records(state, _json.decode(model.encode(state)), stored, ""):
        fields = {key: (name, _aliases(name, each)) for key, (name, each) in fields_by_key(record.__class__).items()}
        given = getattr(record, "model_fields_set", ())
        missing = [
            f"{pointer}/{key}" for key, (name, keys) in fields.items() if name not in given and keys.isdisjoint(own)
        ]
        declared = set(known).union(*(keys for _, keys in fields.values()))
        for key in sorted(own.keys() - declared) if missing else ():
            problem = f"the key {pointer}/{key}, which no field reads, and no value for {', '.join(missing)}"
            suspects.setdefault((type(record), key), []).append((own, problem))
    for (_, key), places in suspects.items():
        if not _is_read(model, stored, key, [own for own, _ in places]):
            return places[0][1]
    return None


def _records(value: Any, known: Any, stored: Any, pointer: str) -> Iterator[tuple[Any, Any, dict[str, Any], str]]:
    """Each record, with its JSON and the stored JSON that it was made of."""
    if type(stored) is not type(known) or not isinstance(known, dict | list) or stored == known:
        return
    sources: dict[Any, Any] = paired(known, stored) if isinstance(known, list) else stored
    fields = {} if isinstance(value, RootModel) else fields_by_key(value.__class__)
    if fields and isinstance(stored, dict):
        yield value, known, stored, pointer
    for key, part in with_json(value, known):
        source = next((each for each in _aliases(*fields[key]) if each in sources), key) if key in fields else key
        yield from _records(part, known[key], sources.get(key, sources.get(source)), f"{pointer}/{key}")


def _aliases(name: str, field: Any) -> set[str]:
    """The keys that a field declares to read."""
    alias = field.validation_alias or name
    return {getattr(each, "path", [each])[0] for each in getattr(alias, "choices", [alias])}


def _is_read(model: StateModel, stored: dict[str, Any], key: str, holders: list[dict[str, Any]]) -> bool:
    """Whether the state is another one without this key of these objects, as when a validator reads it."""

    def given() -> Any:
        state = model.load(stored)
        return without_generated(state, _json.decode(model.encode(state, exclude_unset=True)))

    before, values = given(), [each.pop(key) for each in holders]
    try:
        return bool(given() != before)
    except (ValueError, LookupError, MeshError):
        return True
    finally:
        for each, value in zip(holders, values, strict=True):
            each[key] = value
