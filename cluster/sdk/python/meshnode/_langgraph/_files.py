"""Records what the nodes of a LangGraph read and write below `/state`, since a replay skips the finished ones."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections.abc import Iterator

from .._run._execution import Execution
from .._run._scope import Scope
from .._run._steps import current_step, run_step
from .._state._files import View, current_view
from .._threads import setting


class GraphFiles:
    """Those of one call. The record of a node is a step, `files#0`, `files#1` and so on, before its checkpoint."""

    def __init__(self, execution: Execution, scope: Scope) -> None:
        self._execution, self._scope = execution, scope
        self._view = current_view.get(None) or View(execution.files)
        self._count = 0
        self._lock = asyncio.Lock()

    @property
    def _next_key(self) -> str:
        return f"{self._scope.prefix}files#{self._count}"

    async def load(self) -> None:
        while (answer := await self._execution.request("peek", self._next_key, {}))["type"] == "result":
            self._view.files.replay(answer.get("files") or {}, self._view)
            self._count += 1

    @contextlib.contextmanager
    def watching(self) -> Iterator[set[str]]:
        """Surrounds a node, and yields the paths that it changes."""
        changed: set[str] = set()
        outer = current_view.get(None) or self._view
        try:
            with setting(current_view, View(outer.files, (*outer.steps, changed))):
                yield changed
        finally:
            outer.files.note_recorded(changed, {}, ())

    def needs_record(self, changed: set[str]) -> bool:
        return self._execution.undo is None and bool(changed or self._view.files.has_unrecorded_reads(self._view))

    async def record(self, changed: set[str]) -> None:
        async def body() -> None:
            if step := current_step.get():
                step.changed_files.update(changed)

        async def take_step() -> None:
            async with self._lock:
                key, self._count = self._next_key, self._count + 1
                with setting(current_view, self._view):
                    await run_step(self._execution, self._scope, key, {"kind": "graph"}, body)

        # A canceled step would leave a gap, at which `load` stops.
        await asyncio.shield(contextvars.Context().run(asyncio.create_task, take_step()))
