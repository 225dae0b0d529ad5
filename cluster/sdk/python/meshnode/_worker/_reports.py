"""OpenAgentMesh's way to report usage, and the log events of one execution."""

from __future__ import annotations

import time
import weakref
from collections.abc import Callable
from typing import Any

from .._client._observe import LogLevel
from .._run._context import Context, current_context
from .._values._usage import Usage

Note = Callable[[str, LogLevel, str, str, str, dict[str, Any]], None]
"""Takes an event's agent, level, name, run, message and data."""
_reported: weakref.WeakKeyDictionary[Context, dict[str, Any]] = weakref.WeakKeyDictionary()


def report_usage(usage: Usage) -> None:
    """`ctx.report_usage` for a handler without a context: `report_usage(Usage(input_tokens=120, output_tokens=30))`."""
    if (context := current_context.get()) is None:
        raise RuntimeError("report_usage() was called outside a run; call it in a handler that serves a request")
    if not isinstance(usage, Usage):
        raise TypeError(f"report_usage takes a Usage, not {type(usage).__name__}")
    context.report_usage(usage.tokens_in, usage.tokens_out, usage.cost, usage.model)
    total = _reported.setdefault(context, {})
    for name in ("input_tokens", "output_tokens", "total_tokens", "estimated_cost_usd"):
        if amount := getattr(usage, name):
            total[name] = total.get(name, 0) + amount
    if usage.model:
        total["model"] = usage.model


class Observed:
    """Surrounds a call of the handler."""

    def __init__(self, context: Context, note: Note) -> None:
        self._context, self._note, self._began = context, note, time.monotonic()
        self._agent, self._run = context.agent, context._identity.id

    def __enter__(self) -> None:
        self._note(self._agent, "debug", "request_received", self._run, "", {"attempt": self._context.attempt})

    def __exit__(self, failure: object, *_: object) -> None:
        if failure is None:
            if usage := _reported.get(self._context):
                self._note(self._agent, "info", "usage_reported", self._run, "", usage)
            duration = {"duration_ms": int((time.monotonic() - self._began) * 1000)}
            self._note(self._agent, "debug", "request_completed", self._run, "", duration)
