"""OpenAgentMesh's way to report usage, and the log events of one execution."""

from __future__ import annotations

import contextlib
import time
import weakref
from collections.abc import Callable, Iterator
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


@contextlib.contextmanager
def observed(context: Context, note: Note) -> Iterator[None]:
    began, agent, run = time.monotonic(), context.agent, context._identity.id
    note(agent, "debug", "request_received", run, "", {"attempt": context.attempt})
    yield
    if usage := _reported.get(context):
        note(agent, "info", "usage_reported", run, "", usage)
    note(agent, "debug", "request_completed", run, "", {"duration_ms": int((time.monotonic() - began) * 1000)})
