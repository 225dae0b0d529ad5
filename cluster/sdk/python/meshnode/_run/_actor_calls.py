"""Watches the calls of actors that a run makes and does not give to its context."""

from __future__ import annotations

import contextlib
import contextvars
from collections import deque

from ._execution import Execution
from ._steps import current_step

_WARNINGS_MAX = 100


class RunCalls:
    """A call that is never sent is only a warning, since correct code may prepare one for a step that is skipped."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._unsent: deque[str] = deque(maxlen=_WARNINGS_MAX)

    @property
    def is_replayable(self) -> bool:
        """Whether a replay would execute the current code again."""
        return current_step.get() is None and not self._execution.frame.get("ephemeral")

    @property
    def is_replaying(self) -> bool:
        return self.is_replayable and self._execution.is_replaying

    def note_unsent(self, call: str) -> None:
        """A finalizer calls this, on any thread. A run that stops drops the calls that it would have sent later."""
        if not self._execution.is_stopped:
            self._unsent.append(call)
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                self._execution.loop.call_soon_threadsafe(self.warn, context=contextvars.Context())

    def warn(self) -> None:
        while self._unsent and not self._execution.is_stopped:
            self._execution.warn_once(f"{self._unsent.popleft()} was never sent; give it to ctx.call or ctx.tell")
