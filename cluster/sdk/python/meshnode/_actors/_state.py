"""An actor's stored keys."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, MutableMapping
from typing import Any

from .._errors import InvalidOutput
from .._notices import warn_once
from .._values import _json
from .._values._losses import Loss
from ._limits import check_key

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

    def __setattr__(self, name: str, value: Any) -> None:
        if name not in ("_stored", "_current", "_open", "_touched"):
            warn_once(f"ctx.state.{name} is an attribute, which is not stored; write ctx.state[{name!r}]")
        super().__setattr__(name, value)

    def __getitem__(self, key: str) -> Any:
        if key not in self._open:
            self._open[key] = _json.decode(self._current[key])
        return self._open[key]

    def __setitem__(self, key: str, value: Any) -> None:
        if not isinstance(key, str):
            raise TypeError(f"a key of the state is a string, not {type(key).__name__}")
        if key not in self._current:
            check_key(key)
            self._current[key] = b"null"
        self._open[key] = value
        self._touched[key] = None

    def __delitem__(self, key: str) -> None:
        del self._current[key]
        self._open.pop(key, None)
        self._touched[key] = None

    def __contains__(self, key: object) -> bool:
        return key in self._current

    def __iter__(self) -> Iterator[str]:
        return iter(self._current)

    def __len__(self) -> int:
        return len(self._current)

    def load(self, state: Mapping[str, Any]) -> None:
        self._stored = {key: _json.encode(value) for key, value in state.items()}
        self._current, self._open, self._touched = dict(self._stored), {}, {}

    def _encoded(self, keys: Iterable[str]) -> dict[str, bytes]:
        """The JSON of those of the keys that exist. It decodes nothing."""
        current, opened = self._current, self._open
        return {key: _json.encode(opened[key]) if key in opened else current[key] for key in keys if key in current}

    def _put_encoded(self, key: str, data: bytes) -> None:
        if key not in self._current:
            check_key(key)
        self._current[key], self._touched[key] = data, None
        self._open.pop(key, None)

    def changes(self) -> Changes:
        """What differs from the stored state."""
        current, stored = self._current, self._stored
        for key, value in self._open.items():
            what = f"the state '{key}'"
            data = _json.encode_lossy(value, what, InvalidOutput)
            if not _json.is_equal(value, read := _json.decode(data)):
                _json.refuse(_json.loss_in(value, data), what, InvalidOutput)
                if data != stored.get(key):
                    warn_of_change(key, value, read, "store JSON data, or use an Actor with a typed state")
            current[key] = data
        return {key: current.get(key) for key in self._touched | self._open if current.get(key) != stored.get(key)}

    def settle(self, changes: Changes, *, is_committed: bool) -> None:
        """Forgets everything since the last commit, except for `changes`."""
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


def warn_of_change(key: str, written: Any, read: Any, fix: str) -> None:
    if not _json.is_equal(written, read):
        pointer, cause, _ = _difference(written, read)
        warn_once(f"the state '{key}' will not read back as it was written: {cause} at {pointer or '(root)'}; {fix}")


def _difference(written: Any, read: Any) -> Loss:
    parts: list[tuple[Any, Any, Any]] = []
    if isinstance(written, dict) and isinstance(read, dict):
        if odd := [key for key in written if key not in read]:
            return Loss("", f"a key of the type {type(odd[0]).__name__} becomes a string", "")
        # Keys and positions vary, and each different text is a further warning.
        parts = [("*", each, read[key]) for key, each in written.items()]
    elif isinstance(written, list) and isinstance(read, list):
        parts = [("*", *pair) for pair in zip(written, read, strict=False)]
    for name, *pair in parts:
        if not _json.is_equal(*pair):
            return _difference(*pair).below(name)
    return Loss("", f"a value of the type {type(written).__name__} becomes a {type(read).__name__}", "")
