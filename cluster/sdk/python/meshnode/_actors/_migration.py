"""Converts the stored keys of an earlier version with the class's `migrate`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from .. import _threads
from .._errors import MeshError
from .._values import _json
from ._calls import executing
from ._class import ActorClass
from ._model import NOTES, RESERVED, VERSION
from ._renames import missed_rename
from ._state import State
from ._turn import Turn, current_turn


async def migrate(declared: ActorClass, instance: Any, version: str | None, check: Callable[[], object]) -> None:
    """Replaces the keys in the instance's context by those of `version`. `check` raises unless they fit the class."""
    keys: State = instance.ctx.state
    title, earlier = f"{declared.cls.__name__}.migrate", keys._decoded(VERSION)
    turn = current_turn.get() or Turn()
    turn.is_migrating = True
    try:
        with executing(title):
            new = await _threads.invoke_abandonable(instance.migrate, _fields(keys), earlier)
    except MeshError as error:  # The message is not to blame, so this must not count as a refusal.
        raise RuntimeError(f"{title} has failed: {error}") from error
    finally:
        turn.is_migrating = False
    if not isinstance(new, Mapping):
        raise TypeError(f"{title} must return the new state as a dict, not {new!r:.80}")
    data = _json.decode(_json.encode_result(dict(new), None, "the migrated state", all_fields=True))
    notes = declared.model.migrated_notes(keys._decoded(NOTES) or {}, new, data)
    keys._is_converted = _encoded(data) != _encoded(_fields(keys))
    keys.clear()
    keys.update(data | {VERSION: version} | ({NOTES: notes} if notes else {}))
    check()
    if problem := missed_rename(declared.model, _fields(keys)):
        fix = "move the value to its field, or remove the key in `migrate`"
        raise ValueError(f"what {title} has returned for from_version={earlier!r} has {problem}; {fix}")


def _encoded(fields: Mapping[str, Any]) -> dict[str, bytes]:
    return {key: _json.encode(value) for key, value in fields.items()}


def _fields(keys: State) -> dict[str, Any]:
    return {key: keys._decoded(key) for key in keys if key not in RESERVED}
