"""The tries of a function that a framework calls again outside any step (docs/reference/retries.md)."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable
from typing import Any

from .._derived_keys import DerivedKeys, SentRequests


class Tries:
    """The node recognizes their steps. The calls of a client have keys elsewhere, so they are recognized here.

    Such a key counts the equal calls of its try, and ends with the number of a later try. So it needs no memory of the
    earlier tries, which a function that starts over does not have.
    """

    def __init__(self, prefix: str, start: dict[str, Any] | None = None) -> None:
        """With the `start` of a try, it continues that try."""
        start = start or {"number": 0, "anew": {}, "marks": []}
        self.prefix = prefix
        self.number: int = start["number"]
        """How many tries came before the current one."""
        self._anew: dict[str, int] = dict(start["anew"])
        """The calls whose runs cannot be continued, each with the try that starts a new one."""
        self._counts: Counter[str] = Counter()
        self._marks = SentRequests()
        self._marks.failed += start["marks"]
        self.keys = DerivedKeys(tuple, self._marks)
        """Only for `sending_once`."""
        self._lock = threading.Lock()

    @property
    def start(self) -> dict[str, Any]:
        """As JSON data, before the current try has sent anything."""
        with self._lock:
            return {"number": self.number, "anew": dict(self._anew), "marks": list(self._marks.failed)}

    def begin_next(self) -> None:
        with self._lock:
            self.number += 1
            self._counts.clear()
            self.keys = DerivedKeys(tuple, self._marks)

    def take(self, stem: str) -> tuple[str, list[str]]:
        """The key of the next call with this stem, and the keys that it may have had in earlier tries, in order."""
        with self._lock:
            base = f"{stem}#{self._counts[stem]}"
            self._counts[stem] += 1
            numbers = range(min(self._anew.get(base, 0), self.number), self.number + 1)
        *earlier, key = (f"{base}~{number}" if number else base for number in numbers)
        return key, earlier

    def on_failure(self, stem: str) -> Callable[[], None]:
        """Returns a function that makes the latest such call a new one for the next try."""
        with self._lock:
            base, number = f"{stem}#{self._counts[stem] - 1}", self.number

        def forget() -> None:
            with self._lock:
                self._anew[base] = number + 1

        return forget
