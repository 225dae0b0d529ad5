"""Ends a turn for the tasks and the objects that outlive it."""

from __future__ import annotations

import contextlib
import functools
import gc
import itertools
import weakref
from collections.abc import Callable, Iterable, Mapping
from contextvars import ContextVar
from types import BuiltinMethodType, FunctionType, MappingProxyType, MethodType, SimpleNamespace
from typing import Any, NamedTuple, Protocol

from .._changes._data import is_library
from .._notices import log
from .._values import _json
from .._values._notes import Note
from .._values._parts import SCALARS, SEQUENCES, SETS, field_names, identities, parts_of
from .._values._typed import attributes_of

_ITEMS_MAX = 100
_DEPTH_MAX = 3


class TurnHost(Protocol):
    """What a turn's tables and events use of its activation."""

    def begin_effects(self, what: str) -> Any:
        """The turn's `Effects`, which their first use makes."""

    def allow(self, action: str) -> None:
        """Raises unless the code that is being executed may write."""


class Turn:
    """The tasks and threads that a turn starts inherit it."""

    is_open = True
    state: Any = None
    """Its instance of a typed state."""
    values: Mapping[str, Any] = MappingProxyType({})
    """What it has taken from `ctx.state`, by key."""
    message: Mapping[str, Any] = MappingProxyType({})
    """The `message` of its frame, for the lines that it logs."""
    reply: Any = None
    reply_note: Note | None = None
    host: TurnHost | None = None
    """None once the turn has failed."""
    is_migrating = False


current_turn: ContextVar[Turn | None] = ContextVar("meshnode_actor_turn", default=None)


def refuse_after_turn(what: str) -> None:
    if (turn := current_turn.get()) is not None and not turn.is_open:
        fix = "await the task before the turn ends, as asyncio.TaskGroup does, or let it send the actor a message"
        raise RuntimeError(f"a task has outlived its turn, so it cannot use {what}; {fix}")


def in_turn(function: Callable[..., Any]) -> Callable[..., Any]:
    """The function as a part of the current turn, if there is one, for a thread that inherits no context."""
    if (turn := current_turn.get()) is None:
        return function

    def call(*args: Any, **kwargs: Any) -> Any:
        token = current_turn.set(turn)
        try:
            return function(*args, **kwargs)
        finally:
            current_turn.reset(token)

    return call


def report_late_writes(turn: Turn, kept: KeptParts | None, path: str) -> None:
    """For an ended turn that a task still has. Once that has ended too, it logs the task's writes to the state."""
    parts = _parts(turn.values, turn.state)
    if snapshots := {key: _snapshot(each) for key, each in parts.items() if not (kept and kept.has(key))}:
        weakref.finalize(turn, _report, turn.values, turn.state, snapshots, path)


def _report(values: Mapping[str, Any], state: Any, snapshots: dict[str, bytes], path: str) -> None:
    parts = _parts(values, state)
    for key in (key for key, snapshot in snapshots.items() if _snapshot(parts.get(key)) != snapshot):
        log.error("a task has changed '%s' of %s after its turn had ended, so the change is not stored", key, path)


def _parts(values: Mapping[str, Any], state: Any) -> dict[str, Any]:
    return {**values, **(getattr(state, "__dict__", None) or parts_of(state) or {})}


class _Kept(NamedTuple):
    key: str | None
    """None for the whole of a typed state."""
    part: Any
    snapshot: bytes


class KeptParts:
    """The parts of earlier turns' states that an instance holds in its attributes. A list cannot refuse a write."""

    def __init__(self, instance: object) -> None:
        self._instance_id, self._package = id(instance), type(instance).__module__.partition(".")[0]
        self._parts: list[_Kept] = []

    def has(self, key: str) -> bool:
        """Whether a later turn may change what an earlier one had under this key, and store it again."""
        return any(each.key in (key, None) for each in self._parts)

    def check(self, turn: Turn, changes: Callable[[], Mapping[str, bytes | None]]) -> None:
        """Raises if the turn has changed such a part, unless it has stored the part again, or a copy of it."""
        for key, part, snapshot in self._parts:
            if (now := _snapshot(part)) == snapshot:
                continue
            written = [data for data in changes().values() if data]
            is_copied = any(now in data for data in written) or (written and now == _snapshot(turn.state))
            if not is_copied and id(part) not in identities([turn.state, dict(turn.values)], set()):
                what = "the state" if key is None else f"a part of the state '{key}'"
                problem = f"the turn has changed {what} that the actor kept from an earlier turn"
                raise RuntimeError(f"{problem}, so it would not be stored; take it from the state in each turn")

    def update(self, attributes: Mapping[str, Any], turn: Turn) -> None:
        held: dict[int, Any] = {self._instance_id: None}
        for name, attribute in attributes.items():
            if type(attribute) not in SCALARS and name not in ("_actor_state", "_actor_context"):
                _find_held(attribute, _DEPTH_MAX, self._package, held)
        keys: dict[int, str | None] = {id(turn.state): None} if id(turn.state) in held else {}
        for key, value in _parts(turn.values, turn.state).items() if len(held) > 1 else ():
            if type(value) not in SCALARS and (shared := identities(value, set()) & held.keys()):
                keys |= dict.fromkeys(shared, key)
        if keys or self._parts:
            keys |= {id(each.part): each.key for each in self._parts if id(each.part) in held}
            self._parts = [_Kept(key, held[each], _snapshot(held[each])) for each, key in keys.items()]


def _find_held(value: Any, depth: int, package: str, held: dict[int, Any]) -> None:
    """Adds the value and its nearest parts by id. It looks only at the start of a collection, which may be huge."""
    kind: type = type(value)
    if id(value) in held or (contents := _contents(kind, package)) is None:
        return
    held[id(value)] = value
    # A thread may change the collection meanwhile.
    for part in list(itertools.islice(contents(value), _ITEMS_MAX)) if depth else ():
        if type(part) not in SCALARS:
            _find_held(part, depth - 1, package, held)


@functools.lru_cache(maxsize=1024)
def _contents(kind: Any, package: str) -> Callable[[Any], Iterable[Any]] | None:
    """How to find what an object refers to. None for the objects of libraries, such as clients."""
    if issubclass(kind, dict):
        return dict.values
    if issubclass(kind, (*SEQUENCES, *SETS)):
        return iter
    if kind in (BuiltinMethodType, MethodType):
        return lambda method: [method.__self__]
    if kind is FunctionType:
        return lambda function: gc.get_referents(*function.__closure__ or ())
    if kind is functools.partial:
        return lambda call: [call.func, *call.args, *call.keywords.values()]
    if field_names(kind) is not None or kind is SimpleNamespace or not is_library(kind.__module__, package):
        return lambda each: (getattr(each, "__dict__", None) or attributes_of(each)).values()
    return None


def _snapshot(value: Any) -> bytes:
    with contextlib.suppress(ValueError):
        return _json.encode(value)
    return repr(value).encode()
