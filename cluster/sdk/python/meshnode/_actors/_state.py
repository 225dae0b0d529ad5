"""An actor's stored keys."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, MutableMapping
from typing import Any

from .._errors import InvalidOutput
from .._values import _json
from .._values._exact import difference
from ._limits import check_key
from ._turn import refuse_after_turn

Changes = Mapping[str, bytes | None]
"""The new JSON of each key. None stands for a deleted key."""


class State(MutableMapping[str, Any]):
    """An actor's keyed state, as JSON data. Changes commit with the turn, also those made inside a list or dict."""

    def __init__(self) -> None:
        self._stored: dict[str, bytes] = {}
        self._current: dict[str, bytes] = {}
        self._open: dict[str, Any] = {}
        self._touched: dict[str, None] = {}
        """An empty set would take three times the memory."""
        self._is_converted = False
        """Whether the latest call of `migrate` has changed a field."""

    def __setattr__(self, name: str, value: Any) -> None:
        if name not in ("_stored", "_current", "_open", "_touched", "_is_converted"):
            raise AttributeError(
                f"ctx.state.{name} would be an attribute, which is not stored; write ctx.state[{name!r}]"
            )
        super().__setattr__(name, value)

    def __getitem__(self, key: str) -> Any:
        refuse_after_turn("ctx.state")
        if key not in self._open:
            self._open[key] = _json.decode(self._current[key])
        return self._open[key]

    def __setitem__(self, key: str, value: Any) -> None:
        refuse_after_turn("ctx.state")
        if not isinstance(key, str):
            raise TypeError(f"a key of the state is a string, not {type(key).__name__}")
        if key not in self._current:
            check_key(key)
            self._current[key] = b"null"
        self._open[key] = value
        self._touched[key] = None

    def __delitem__(self, key: str) -> None:
        refuse_after_turn("ctx.state")
        del self._current[key]
        self._open.pop(key, None)
        self._touched[key] = None

    def __contains__(self, key: object) -> bool:
        refuse_after_turn("ctx.state")
        return key in self._current

    def __iter__(self) -> Iterator[str]:
        refuse_after_turn("ctx.state")
        return iter(self._current)

    def __len__(self) -> int:
        refuse_after_turn("ctx.state")
        return len(self._current)

    def load(self, state: Mapping[str, Any]) -> None:
        self._stored = {key: _json.encode(value) for key, value in state.items()}
        self._current, self._open, self._touched = dict(self._stored), {}, {}

    def _encoded(self, keys: Iterable[str]) -> dict[str, bytes]:
        """The JSON of those of the keys that exist. It decodes nothing."""
        current, opened = self._current, self._open
        return {key: _json.encode(opened[key]) if key in opened else current[key] for key in keys if key in current}

    def _encoded_except(self, keys: Iterable[str]) -> dict[str, bytes]:
        encoded = self._encoded(self._current) if self._open else self._current.copy()
        for key in keys:
            encoded.pop(key, None)
        return encoded

    def _decoded(self, key: str) -> Any:
        """A copy of the key's value, or None."""
        return _json.decode(self._encoded([key])[key]) if key in self._current else None

    def _put_encoded(self, key: str, data: bytes) -> None:
        if key not in self._current:
            check_key(key)
        self._current[key], self._touched[key] = data, None
        self._open.pop(key, None)

    def changes(self) -> Changes:
        """What differs from the stored state."""
        if not (self._touched or self._open):
            return {}
        current, stored = self._current, self._stored
        for key, value in self._open.items():
            what = f"the state '{key}'"
            data = _json.encode_lossy(value, what, InvalidOutput)
            if type(value) not in (str, int, bool) and (loss := difference(value, _json.decode(data))):
                loss = loss._replace(fix="store JSON data, or use an Actor with a typed state")
                _json.refuse(_json.loss_in(value, data) or loss, what, InvalidOutput)
            current[key] = data
        return {key: current.get(key) for key in self._touched | self._open if current.get(key) != stored.get(key)}

    def settle(self, changes: Changes, *, is_committed: bool) -> None:
        """Forgets everything since the last commit, except for `changes`."""
        if not (changes or self._touched or self._open):
            return
        for key in {*self._touched, *self._open, *changes}:
            value = changes[key] if key in changes else self._stored.get(key)
            for values in (self._current, self._stored) if is_committed else (self._current,):
                if value is None:
                    values.pop(key, None)
                else:
                    values[key] = value
        self._open.clear()
        self._touched.clear()
        if changes and not is_committed:
            self._touched.update(dict.fromkeys(changes))
