"""Follows a step's task on another event loop than the worker's."""

from __future__ import annotations

from collections.abc import Coroutine, Generator
from typing import Any

from ._tracker import Tracker


class TrackedCoroutine(Coroutine[Any, Any, Any]):
    """For a task, which calls only `send` and `throw`."""

    def __init__(self, inner: Coroutine[Any, Any, Any], tracker: Tracker) -> None:
        self._inner, self._tracker = inner, tracker

    def send(self, value: Any) -> Any:
        return self._tracker.call(self._inner.send, value)

    def throw(self, *error: Any) -> Any:
        return self._tracker.call(self._inner.throw, *error)

    def close(self) -> None:
        self._inner.close()

    def __await__(self) -> Generator[Any, Any, Any]:
        return self._inner.__await__()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)
