"""Makes the next try of a node's `RetryPolicy` keep the effects of its earlier tries, as that of a step does."""

from __future__ import annotations

import asyncio
import re
from typing import Any

from .._run._execution import Execution
from .._run._scope import Scope
from .._run._tries import Tries

_LATER_TASK = re.compile(r"Runnable\w+\.\w+\.[1-9]")


class TriedNode:
    """Replaces a task's runnable, which LangGraph calls once in each try."""

    def __init__(self, runnable: Any, execution: Execution, scope: Scope) -> None:
        self._runnable, self._execution, self._prefix = runnable, execution, scope.prefix
        self._tries = scope.tries = Tries()
        # The keys of an async node name its try, and a replay may need fewer tries to reach a recorded step.
        order = execution.frame.get("order", {})
        recorded = (key for key in (*order.get("ended", ()), *order.get("open", ())) if key.startswith(scope.prefix))
        self._has_tried = any(_LATER_TASK.match(key, len(scope.prefix)) for key in recorded)

    def __getattr__(self, name: str) -> Any:
        if name in ("invoke", "ainvoke", "astream"):
            self._begin_try()
        return getattr(self._runnable, name)

    def _begin_try(self) -> None:
        if self._has_tried:
            self._tries.begin_next()
            self._tell_node()
        self._has_tried = True

    def _tell_node(self) -> None:
        execution = self._execution
        if asyncio._get_running_loop() is not execution.loop:
            execution.loop.call_soon_threadsafe(self._tell_node)
        elif execution.frame.get("keeps_answers") and not execution.is_stopped:
            execution.send("again", self._prefix.removesuffix("/"), {})
