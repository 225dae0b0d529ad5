"""The tries of a function that a framework calls again outside any step (docs/reference/retries.md)."""

from __future__ import annotations

import threading
from collections.abc import Callable


class Tries:
    """The node recognizes their steps. The calls of a client have keys elsewhere, so they are recognized here."""

    def __init__(self) -> None:
        self.number = 0
        """How many tries came before the current one."""
        self._sent: dict[str, str] = {}
        """The digest of each request, by the key of its first step, the latest last."""
        self._left: dict[str, str] = {}
        """Those that the current try has not repeated."""
        self._lock = threading.Lock()

    def begin_next(self) -> None:
        with self._lock:
            self.number, self._left = self.number + 1, dict(self._sent)

    def first_key(self, request: str, own: str) -> str:
        """The key of the next equal request of an earlier try, or else `own`."""
        with self._lock:
            key = next((key for key, each in self._left.items() if each == request), own)
            self._left.pop(key, None)
            self._sent.pop(key, None)
            self._sent[key] = request
            return key

    def on_failure(self, request: str) -> Callable[[], None]:
        """Returns a function that makes the latest such request a new one for the next try."""
        with self._lock:
            key = next((key for key in reversed(self._sent) if self._sent[key] == request), "")

        def forget() -> None:
            with self._lock:
                self._sent.pop(key, None)

        return forget
