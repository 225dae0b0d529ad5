"""What a call of a LangGraph must remember beside its checkpoints."""

from __future__ import annotations

import asyncio
import contextvars
from typing import Any, Literal

from .._run._execution import Execution
from .._run._scope import Scope
from .._run._steps import run_step
from .._values import _json
from ._files import GraphFiles

Topic = Literal["asker", "undo", "try"]
# The SDK of 0.7.0 refuses an unknown topic among the steps `note`.
_SERIES: dict[Topic, str] = {"asker": "note", "undo": "note", "try": "tries"}


class GraphNotes:
    """Each note is a step, `note#0`, `note#1` and so on. A later one replaces that of the same topic and subject."""

    def __init__(self, execution: Execution, scope: Scope) -> None:
        self._execution, self._scope = execution, scope
        self.topics: dict[Topic, dict[str, Any]] = {topic: {} for topic in _SERIES}
        self.files = GraphFiles(execution, scope)
        self.announced: dict[str, int] = {}
        """By a node's prefix, the try of which this execution has last told the mesh."""
        self._counts = dict.fromkeys(_SERIES.values(), 0)
        self._lock = asyncio.Lock()

    def _next_key(self, series: str) -> str:
        return f"{self._scope.prefix}{series}#{self._counts[series]}"

    async def load(self) -> None:
        for series in self._counts:
            while note := (await self._execution.request("peek", self._next_key(series), {})).get("value"):
                self._keep(*_json.decode(note))
        await self.files.load()

    async def add(self, topic: Topic, subject: str, value: Any) -> None:
        async def body() -> list[Any]:
            return [topic, subject, value]

        async def record() -> None:
            async with self._lock:
                # A retry may have kept another note under the next key.
                while self.topics[topic].get(subject) != value:
                    key = self._next_key(_SERIES[topic])
                    self._keep(*await run_step(self._execution, self._scope, key, {"kind": "graph"}, body))

        # A canceled step would leave a gap, at which `load` stops.
        await asyncio.shield(contextvars.Context().run(asyncio.create_task, record()))

    def _keep(self, topic: Topic, subject: str, value: Any) -> None:
        self.topics[topic][subject] = value
        self._counts[_SERIES[topic]] += 1
