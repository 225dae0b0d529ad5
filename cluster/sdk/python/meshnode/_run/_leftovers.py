"""Stalls a replay that would drop the rest of a task which has outlived its step.

A replay does not call the function of a step that has ended, so it does not create that step's tasks. An event without
a position therefore marks such a task when it takes a further step, and a second one takes the mark back at its end.
They have the kind of a cleanup's mark, since every SDK passes over those. Their key is the task's prefix.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable

from ._order import Order
from ._positions import CLEANUP, unpositioned
from ._scope import as_prefix

ADVICE = "create the task in the handler, and await it there"


class Leftovers:
    """Those of one execution."""

    def __init__(self, order: Order) -> None:
        self._order = order
        marks = {event["key"]: event["data"] for event in order.cleanups if event["key"].endswith("/")}
        self._unfinished = [prefix for prefix, is_running in marks.items() if is_running]
        self._running: set[str] = set()

    def follow(self, prefix: str, step: str, is_stopped: Callable[[], bool]) -> None:
        """The current task takes a step after the end of the step that has created it."""
        if prefix in self._running or (task := asyncio.current_task()) is None:
            return

        def mark(is_running: bool) -> None:
            self._order.unsent.append(unpositioned(CLEANUP, {"key": prefix, "needs": [step], "data": is_running}))

        def note_end(_: object) -> None:
            self._running.discard(prefix)
            if not is_stopped():
                mark(False)
                self._order.flush()

        self._running.add(prefix)
        mark(True)
        task.add_done_callback(note_end, context=contextvars.Context())

    def loss_in(self, key: str) -> str | None:
        """Why a replay must not pass this recorded step."""
        if not any(each.startswith(f"{as_prefix(key)}/") for each in self._unfinished):
            return None
        return f"a task outlived step {key} and had not finished, and a replay cannot continue it; {ADVICE}"
