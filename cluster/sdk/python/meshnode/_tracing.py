"""Joins the program's own OpenTelemetry spans to the traces of runs. It does nothing without `opentelemetry-api`."""

from __future__ import annotations

import contextlib
import functools
import importlib
import sys
from collections.abc import Iterator
from typing import Any

_NOTHING = contextlib.nullcontext()


def continuing(traceparent: str | None) -> contextlib.AbstractContextManager[None]:
    """Makes the node's span the parent of the spans that are started inside."""
    propagator = _propagator() if traceparent else None
    return _NOTHING if propagator is None else _attached(propagator, traceparent)


@contextlib.contextmanager
def _attached(propagator: Any, traceparent: str | None) -> Iterator[None]:
    context = importlib.import_module("opentelemetry.context")
    token = context.attach(propagator.extract({"traceparent": traceparent}, context.get_current()))
    try:
        yield
    finally:
        context.detach(token)


def headers() -> dict[str, str]:
    """The `traceparent` of the current span, if there is one."""
    carrier: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules and (propagator := _propagator()) is not None:
        propagator.inject(carrier)
    return carrier


@functools.cache
def _propagator() -> Any:
    try:
        return importlib.import_module("opentelemetry.trace.propagation.tracecontext").TraceContextTextMapPropagator()
    except ImportError:
        return None
