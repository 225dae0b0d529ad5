"""Makes the next try of a node's `RetryPolicy` keep the effects of its earlier tries, as that of a step does.

A node also starts over after an answer or a crash, and may then fail at other places than before. So each later try has
its own keys, below `try.N`, and a note before it. A node that starts over continues its latest try.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from .._run._execution import Execution
from .._run._scope import Scope, current_scope
from .._run._tries import Tries
from .._threads import block, on_loop, setting
from ._files import start_over
from ._notes import GraphNotes

LATER_TRY = re.compile(r"^try\.(\d+)/")
_LATER_TASK = re.compile(r"Runnable\w+\.\w+\.[1-9]")
_TASK_NUMBER = re.compile(r"\.\d+/")
_HAS_NOTES = ""
"""The subject of a note which says that the call's later tries have notes. The journals of 0.7.0 lack it."""
_END: Any = object()


def later_tries(keys: list[str], prefix: str) -> list[int]:
    """The numbers of the later tries that these keys of one node belong to, in order."""
    return sorted({int(found[1]) for key in keys if (found := LATER_TRY.match(key.removeprefix(prefix)))})


class TriedNode:
    """Replaces a task's runnable, which LangGraph calls once in each try."""

    def __init__(self, runnable: Any, execution: Execution, scope: Scope, notes: GraphNotes | None) -> None:
        self._runnable, self._execution, self._scope, self._prefix = runnable, execution, scope, scope.prefix
        order = execution.frame.get("order", {})
        recorded = [key for key in (*order.get("ended", ()), *order.get("open", ())) if key.startswith(scope.prefix)]
        noted = notes.topics["try"] if notes else {}
        may_note = _HAS_NOTES in noted or (not recorded and execution.undo is None)
        self._notes = notes if may_note and execution.frame.get("keeps_answers") else None
        self._tries = scope.tries = Tries(scope.prefix, self._first_try(noted.get(scope.prefix)))
        # Without notes, the keys of an async node name its try, and a replay may need fewer tries to reach them.
        self._has_tried = not self._notes and any(_LATER_TASK.match(key, len(scope.prefix)) for key in recorded)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._runnable, name)

    def invoke(self, *arguments: Any) -> Any:
        if prepare := self._begin_try():
            block(self._execution.loop, prepare)
        with setting(current_scope, self._scope_of_try()):
            return self._runnable.invoke(*arguments)

    async def ainvoke(self, *arguments: Any) -> Any:
        if prepare := self._begin_try():
            await on_loop(self._execution.loop, prepare)
        with setting(current_scope, self._scope_of_try()):
            return await self._runnable.ainvoke(*arguments)

    async def astream(self, *arguments: Any) -> AsyncIterator[Any]:
        if prepare := self._begin_try():
            await on_loop(self._execution.loop, prepare)
        scope = self._scope_of_try()
        async with contextlib.aclosing(self._runnable.astream(*arguments)) as chunks:
            while True:
                with setting(current_scope, scope):
                    chunk = await anext(chunks, _END)
                if chunk is _END:
                    return
                yield chunk

    def _first_try(self, latest: dict[str, Any] | None) -> dict[str, Any] | None:
        """An undo visits each try that has a step to undo, the last one first."""
        if latest is None or (undo := self._execution.undo) is None:
            return latest
        return {**latest, "number": max(later_tries(undo.missing_below(self._prefix), self._prefix), default=0)}

    def _begin_try(self) -> Callable[[], Awaitable[None]] | None:
        """Returns what must precede the try on the worker's loop."""
        is_next, self._has_tried = self._has_tried, True
        if is_next:
            self._tries.begin_next()
            start_over()
        if (notes := self._notes) is None or self._execution.undo is not None:
            if is_next:
                self._tell_node()
            return None

        async def prepare() -> None:
            await notes.add("try", _HAS_NOTES, True)
            if is_next:
                await notes.add("try", self._prefix, self._tries.start)
            if notes.announced.get(self._prefix, 0) != self._tries.number:
                notes.announced[self._prefix] = self._tries.number
                self._tell_node()

        return prepare if self._tries.number or _HAS_NOTES not in notes.topics["try"] else None

    def _scope_of_try(self) -> Scope:
        scope = current_scope.get() or self._scope
        if self._notes is None or not self._tries.number:
            return scope
        # With a timeout, LangGraph starts a task for each try, and counts those from the node's start.
        task = _TASK_NUMBER.sub(".0/", scope.prefix.removeprefix(self._prefix))
        return scope.below(f"{self._prefix}try.{self._tries.number}/{task}".removesuffix("/"))

    def _tell_node(self) -> None:
        execution = self._execution
        if asyncio._get_running_loop() is not execution.loop:
            execution.loop.call_soon_threadsafe(self._tell_node)
        elif execution.frame.get("keeps_answers") and not execution.is_stopped:
            execution.send("again", self._prefix.removesuffix("/"), {})
