"""How long a caller waits for one operation, which may take several attempts."""

from __future__ import annotations

import time

from .._errors import MeshTimeout


class GaveUp(MeshTimeout):
    """The client stopped waiting, as opposed to a run that exceeded its own timeout."""

    _had_errors = False


class Deadline:
    def __init__(self, seconds: float | None, what: str) -> None:
        self._seconds, self._what = seconds, what
        self._end = None if seconds is None else time.monotonic() + seconds
        self.cause: BaseException | None = None
        """Why the last attempt failed."""
        self.was_refused: bool | None = None
        """Whether no attempt can have been accepted. None until one has ended."""

    def note_attempt(self, *, was_refused: bool) -> None:
        self.was_refused = was_refused and self.was_refused is not False

    def remaining(self) -> float | None:
        """Seconds left; raises `MeshTimeout` if there are none."""
        if self._end is None:
            return None
        if (left := self._end - time.monotonic()) > 0:
            return left
        cause = f"; last error: {self.cause}" if self.cause else ""
        error = GaveUp(f"{self._what} did not finish within {self._seconds:g} s{cause}")
        error._had_errors, error.timeout = bool(self.cause), self._seconds or 0.0
        if self.was_refused:
            error.details["accepted"] = "no"
        raise error from None
