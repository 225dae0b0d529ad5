"""Holds a canceled run's session, and its place under `max_concurrency`, until its code has really stopped."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

_BEAT_SECONDS = 0.1
# The node waits for 60 s.
_SECONDS_MAX = 65


class Lingering:
    """The threads of one execution, which no cancel can interrupt."""

    def __init__(self) -> None:
        self._jobs: set[Future[Any]] = set()

    def add(self, job: Future[Any]) -> None:
        self._jobs.add(job)
        job.add_done_callback(self._jobs.discard)

    def watch(self, tasks: list[asyncio.Task[Any]], on_beat: Callable[[], None], on_end: Callable[[], None]) -> None:
        """Calls `on_beat` while a job or one of the tasks goes on, and then `on_end`."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _SECONDS_MAX

        def look(pause: float) -> None:
            if (self._jobs or not all(each.done() for each in tasks)) and loop.time() < deadline:
                if pause == _BEAT_SECONDS:
                    on_beat()
                loop.call_later(pause, look, min(2 * pause, _BEAT_SECONDS))
            else:
                on_end()

        loop.call_soon(look, 0.001, context=contextvars.Context())


current_lingering: contextvars.ContextVar[Lingering | None] = contextvars.ContextVar("meshnode_lingering", default=None)
"""None if no other run waits for this one."""
