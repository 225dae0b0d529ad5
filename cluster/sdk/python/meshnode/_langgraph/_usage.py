"""Counts the tokens and the cost of the LangChain models that a graph's nodes call."""

from __future__ import annotations

import asyncio
import contextvars
import itertools
from typing import Any
from uuid import UUID

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.outputs import LLMResult
from langchain_core.tracers.context import register_configure_hook

from .._run._context import Context
from .._run._prices import ModelUse
from .._run._scope import Scope
from .._run._steps import current_step, run_step

_PRICE = "meshnode_price"


class Meter(BaseCallbackHandler):
    """The tokens of one execution of a node. They become a step before the node's checkpoint is stored."""

    run_inline = raise_error = True

    def __init__(self, context: Context, scope: Scope, *, takes_steps: bool) -> None:
        self._context, self._scope, self.loop = context, scope, context._execution.loop
        self._takes_steps = takes_steps and context._execution.undo is None
        self.unrecorded: list[tuple[ModelUse, float | None]] = []
        self._metadata: dict[UUID, dict[str, Any]] = {}
        """That of each call in progress."""

    def on_chat_model_start(self, *_: Any, run_id: UUID, metadata: dict[str, Any] | None = None, **__: Any) -> None:
        self._metadata[run_id] = metadata = metadata or {}
        if _PRICE in metadata:
            ModelUse(None, 0, 0).cost_at(metadata[_PRICE])  # An invalid price fails before the call.

    def on_llm_error(self, *_: Any, run_id: UUID, **__: Any) -> None:
        self._metadata.pop(run_id, None)

    def on_llm_end(self, response: LLMResult, *, run_id: UUID, **_: Any) -> None:
        metadata = self._metadata.pop(run_id, {})
        for choices in response.generations:
            # Each choice of a request repeats the request's usage.
            message: Any = getattr(choices[0], "message", None) if choices else None
            counts = getattr(message, "usage_metadata", None)
            if not counts or counts.get("total_cost") == 0:  # LangChain marks an answer from its cache so.
                continue
            model = message.response_metadata.get("model_name") or metadata.get("ls_model_name")
            details = counts.get("input_token_details") or {}
            cache = (details.get(name) or 0 for name in ("cache_read", "cache_creation"))
            use = ModelUse(model, counts["input_tokens"], counts["output_tokens"], *cache)
            cost = use.cost_at(metadata[_PRICE]) if _PRICE in metadata else use.listed_cost()
            if self._takes_steps and current_step.get() is None:
                self.unrecorded.append((use, cost))
            else:
                use.report(self._context, cost)

    async def record(self) -> None:
        # A replay would raise the cancel of a step, so LangGraph must not cancel this one.
        if not self._context._execution.is_stopped:
            await asyncio.shield(contextvars.Context().run(asyncio.create_task, self._take_step()))

    async def _take_step(self) -> None:
        async def body() -> None:
            while self.unrecorded:
                use, cost = self.unrecorded.pop(0)
                use.report(self._context, cost)

        # A node that starts over calls its model again, so it passes the steps of its earlier executions.
        for number in itertools.count():
            if not self.unrecorded:
                return
            key = f"{self._scope.prefix}langchain.usage#{number}"
            await run_step(self._context._execution, self._scope, key, {"kind": "graph"}, body)


current_meter: contextvars.ContextVar[Meter | None] = contextvars.ContextVar("meshnode_meter", default=None)
# The nodes of a subgraph have their own meters, so they must not inherit this one.
register_configure_hook(current_meter, inheritable=False)
