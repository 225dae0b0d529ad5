"""Records what the nodes of a LangGraph read and write below `/state`, since a replay skips the finished ones."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from collections.abc import Iterator
from typing import Any

from .._run._execution import Execution
from .._run._scope import Scope
from .._run._steps import current_step, run_step
from .._state._edits import Writer
from .._state._files import View, current_view
from .._threads import setting
from .._values import _json


class GraphFiles:
    """Those of one call. The record of a node is a step, `files#0`, `files#1` and so on, before its checkpoint.

    A node may execute again although it has a record. So the step's value says how to take its writes back.
    """

    def __init__(self, execution: Execution, scope: Scope) -> None:
        self._execution, self._scope = execution, scope
        self._view = current_view.get(None) or View(execution.files)
        self._count = 0
        self._lock = asyncio.Lock()
        self._unrecorded: dict[frozenset[str], Writer] = {}
        """The nodes that are executing, and those that an interrupt or a cancel has ended."""

    @property
    def _next_key(self) -> str:
        return f"{self._scope.prefix}files#{self._count}"

    async def load(self) -> None:
        files = self._view.files
        while (answer := await self._execution.request("peek", self._next_key, {}))["type"] == "result":
            names, summaries = _json.decode(answer.get("value") or "null") or ((), {})
            with files.lock:
                files.take_back(Writer(names), self._view.steps)  # As the node did at its start.
                versions = {path: files.version_of(path) for path in summaries}
                files.replay(answer.get("files") or {}, self._view, is_step=False)
                for path, summary in summaries.items():
                    files.edits.restore(path, names, summary, versions[path], self._content(path))
            self._count += 1

    @contextlib.contextmanager
    def watching(self, names: tuple[str, ...]) -> Iterator[Writer]:
        """Surrounds a node, and yields the paths that it changes."""
        writer = Writer(names)
        writer.update(self._unrecorded.get(writer.names, ()))
        self._unrecorded[writer.names] = writer
        outer = current_view.get(None) or self._view
        try:
            with setting(current_view, View(outer.files, (*outer.steps, writer))):
                start_over()
                yield writer
        finally:
            outer.files.note_recorded(writer, {}, ())

    def needs_record(self, writer: Writer) -> bool:
        """Call it when the node has returned or failed."""
        self._unrecorded.pop(writer.names, None)
        if self._execution.undo is not None or self._execution.is_stopped:
            return False
        return bool(writer or self._view.files.has_unrecorded_reads(self._view))

    async def record_rest(self) -> None:
        """The call has ended, and the handler sees what its unfinished nodes have written."""
        for writer in list(self._unrecorded.values()):
            if writer and self.needs_record(writer):
                await self.record(writer)

    async def record(self, writer: Writer) -> None:
        async def body() -> list[Any]:
            if step := current_step.get():
                step.changed_files.update(writer)
            files, others = self._view.files, list(self._unrecorded.values())
            with files.lock:
                summaries = {path: files.edits.summary(path, writer, others, self._content(path)) for path in writer}
            return [sorted(writer.names), {path: each for path, each in summaries.items() if any(each.values())}]

        async def take_step() -> None:
            async with self._lock:
                key, self._count = self._next_key, self._count + 1
                with setting(current_view, self._view):
                    await run_step(self._execution, self._scope, key, {"kind": "graph"}, body)

        # A canceled step would leave a gap, at which `load` stops.
        await asyncio.shield(contextvars.Context().run(asyncio.create_task, take_step()))

    def _content(self, path: str) -> bytearray:
        file = self._view.files.table.get(path)
        return (file and file.data) or bytearray()


def start_over() -> None:
    """Takes back what earlier executions and tries of the current node have written outside its steps."""
    if (view := current_view.get(None)) and view.steps and isinstance(writer := view.steps[-1], Writer):
        view.files.take_back(writer, view.steps)
