"""Counts the tokens of the LangChain models that a graph's nodes call."""

from __future__ import annotations

import asyncio
import contextvars
import itertools
from typing import Any

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.outputs import LLMResult
from langchain_core.tracers.context import register_configure_hook

from .._run._context import Context
from .._run._scope import Scope
from .._run._steps import current_step, run_step
from .._values._usage import Usage


class Meter(BaseCallbackHandler):
    """The tokens of one execution of a node. They become a step before the node's checkpoint is stored."""

    run_inline = True

    def __init__(self, context: Context, scope: Scope, *, takes_steps: bool) -> None:
        self._context, self._scope, self.loop = context, scope, context._execution.loop
        self._takes_steps = takes_steps and context._execution.undo is None
        self.unrecorded: list[Usage] = []

    def on_llm_end(self, response: LLMResult, **_: Any) -> None:
        for choices in response.generations:
            # Each choice of a request repeats the request's usage.
            message: Any = getattr(choices[0], "message", None) if choices else None
            counts = getattr(message, "usage_metadata", None)
            if not counts or counts.get("total_cost") == 0:  # LangChain marks an answer from its cache so.
                continue
            usage = Usage(
                counts["input_tokens"], counts["output_tokens"], 0, message.response_metadata.get("model_name")
            )
            if self._takes_steps and current_step.get() is None:
                self.unrecorded.append(usage)
            else:
                self._report(usage)

    async def record(self) -> None:
        # A replay would raise the cancel of a step, so LangGraph must not cancel this one.
        if not self._context._execution.is_stopped:
            await asyncio.shield(contextvars.Context().run(asyncio.create_task, self._take_step()))

    async def _take_step(self) -> None:
        async def body() -> None:
            while self.unrecorded:
                self._report(self.unrecorded.pop(0))

        # A node that starts over calls its model again, so it passes the steps of its earlier executions.
        for number in itertools.count():
            if not self.unrecorded:
                return
            key = f"{self._scope.prefix}langchain.usage#{number}"
            await run_step(self._context._execution, self._scope, key, {"kind": "graph"}, body)

    def _report(self, usage: Usage) -> None:
        self._context.report_usage(usage.tokens_in, usage.tokens_out, model=usage.model)


current_meter: contextvars.ContextVar[Meter | None] = contextvars.ContextVar("meshnode_meter", default=None)
# The nodes of a subgraph have their own meters, so they must not inherit this one.
register_configure_hook(current_meter, inheritable=False)
