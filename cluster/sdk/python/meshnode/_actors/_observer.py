"""Reads stored states outside a turn, as the class's next turn would."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from .._errors import MeshError
from .._values import _json
from ._class import ActorClass, params_of
from ._context import ActorContext
from ._drawn import drawn_default
from ._migration import migrate
from ._model import RESERVED, VERSION

_HINT = "call any of its methods, which migrates an earlier state, or watch its path for the stored keys"


async def observed_state(declared: ActorClass, path: str, entry: Mapping[str, Any]) -> Any:
    """`entry` has the `state`, its `code_version` if the node knows that, and all `versions` from the oldest.

    `unmigrated` is true if a later version, up to the one that serves the actor, has a `migrate`.
    """
    stored, version, order = entry["state"], entry.get("code_version"), entry.get("versions")
    keys, fields = stored.keys() - set(RESERVED), declared.model.keys.keys()
    # A class without a version may stand for one that another program serves, and only that can migrate the state.
    if keys and declared.version is None and entry.get("unmigrated"):
        raise _unmigrated(path, version, f"the mesh has a later one, which {declared.cls.__name__} does not declare")
    own = declared.version or (order[-1] if order else version)
    if keys and own != version:
        has_migrate = declared.version is not None and "code_version" in entry and hasattr(declared.cls, "migrate")
        if has_migrate and _is_older(version, own, order):
            stored = await _migrated(declared, path, stored, version)
        elif has_migrate or (keys - fields and fields - keys):
            raise _unmigrated(path, version, f"{declared.cls.__name__} has version {own}")
    model = declared.model
    state = model.load(stored)
    # A new actor is shown with its defaults, since watching often begins before its first message.
    if keys and model.may_draw and (pointer := drawn_default(model, stored, _json.decode(model.encode(state)))):
        raise MeshError("unmigrated_state", f"{path} has yet to store its default at {pointer}", hint=_HINT)
    return state


def _is_older(version: str | None, own: str | None, order: Sequence[str | None] | None) -> bool:
    if version is None:
        return True
    return order is not None and not (own in order and version in order[order.index(own) :])


async def _migrated(declared: ActorClass, path: str, stored: Mapping[str, Any], version: str | None) -> dict[str, Any]:
    context = ActorContext(path, params_of(declared.pattern or "", path), has_methods=True)
    context._state.load({**stored, VERSION: version})
    try:
        instance = declared.cls()
        instance._actor_context = context
        await migrate(declared, instance, declared.version, lambda: None)
        declared.model.load(context._state)
        return dict(context._state)
    except Exception as error:
        raise _unmigrated(path, version, f"converting it has failed: {error}") from error


def _unmigrated(path: str, version: str | None, problem: str) -> MeshError:
    message = f"{path} has the state of {f'version {version}' if version else 'another version'}, and {problem}"
    return MeshError("unmigrated_state", message, hint=_HINT)
