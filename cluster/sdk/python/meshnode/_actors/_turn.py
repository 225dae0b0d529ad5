"""Ends a turn for the tasks and the objects that outlive it."""

from __future__ import annotations

import contextlib
import itertools
import weakref
from collections.abc import Callable, Iterator, Mapping
from contextvars import ContextVar
from types import MappingProxyType
from typing import Any, NamedTuple

from .._notices import log
from .._values import _json
from .._values._notes import Note
from .._values._parts import SCALARS, SEQUENCES, SETS, identities, is_record, parts_of

_ITEMS_MAX = 100
_DEPTH_MAX = 3


class Turn:
    """The tasks and threads that a turn starts inherit it."""

    is_open = True
    state: Any = None
    """Its instance of a typed state."""
    parts: Mapping[str, Any] = MappingProxyType({})
    """The values that it has taken from the state, by key."""
    reply_note: Note | None = None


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


def report_late_writes(turn: weakref.ref[Turn], state: Mapping[str, Any], path: str) -> None:
    """If a task still has the ended turn, logs what it has written to that turn's state once it has ended too."""
    if state and (alive := turn()) is not None:
        weakref.finalize(alive, _report, state, {key: _snapshot(each) for key, each in state.items()}, path)


def _report(state: Mapping[str, Any], snapshots: dict[str, bytes], path: str) -> None:
    for key in (key for key, each in state.items() if _snapshot(each) != snapshots.get(key)):
        log.error("a task has changed '%s' of %s after its turn had ended, so the change is not stored", key, path)


class _Kept(NamedTuple):
    key: str
    part: Any
    snapshot: bytes


class KeptParts:
    """The parts of earlier turns' states that an instance holds in its attributes. A list cannot refuse a write."""

    def __init__(self) -> None:
        self._parts: list[_Kept] = []

    def without(self, state: Mapping[str, Any]) -> Mapping[str, Any]:
        """The keys of which the instance holds no part."""
        kept = {each.key for each in self._parts}
        return {key: value for key, value in state.items() if key not in kept}

    def check(self, state: Mapping[str, Any], encoded: Callable[[str], bytes]) -> None:
        """Raises if the turn has changed such a part, unless it has stored the part again, or a copy of it."""
        for key, part, snapshot in self._parts:
            is_unstored = (now := _snapshot(part)) != snapshot and now not in encoded(key)
            if is_unstored and id(part) not in identities(dict(state), set()):
                problem = f"the turn has changed a part of the state '{key}' that the actor kept from an earlier turn"
                raise RuntimeError(f"{problem}, so it would not be stored; take it from the state in each turn")

    def update(self, attributes: list[Any], state: Mapping[str, Any]) -> None:
        held = {id(each): each for attribute in attributes for each in _held(attribute, _DEPTH_MAX)}
        keys = {id(each.part): each.key for each in self._parts if id(each.part) in held}
        for key, value in state.items() if held else ():
            keys |= dict.fromkeys(identities(value, set()) & held.keys(), key)
        self._parts = [_Kept(key, held[each], _snapshot(held[each])) for each, key in keys.items()]


def _held(value: Any, depth: int) -> Iterator[Any]:
    """The value and its nearest parts. It looks only at the start of a collection, since a cache may be huge."""
    if type(value) in SCALARS or not (is_record(value) or isinstance(value, (dict, *SEQUENCES, *SETS))):
        return
    yield value
    items = (parts_of(value) or {}) if is_record(value) else value
    for part in itertools.islice(items.values() if isinstance(items, dict) else items, _ITEMS_MAX if depth else 0):
        yield from _held(part, depth - 1)


def _snapshot(value: Any) -> bytes:
    with contextlib.suppress(ValueError):
        return _json.encode(value)
    return repr(value).encode()
