"""The steps that the nodes of a LangGraph take. A replay that continues from a checkpoint does not ask for them."""

from __future__ import annotations

import weakref
from contextvars import ContextVar
from typing import NamedTuple

from langchain_core.runnables.config import var_child_runnable_config

from .._run._context import Context, current_context
from .._run._scope import Scope, key_observers
from ._notes import GraphNotes

_FRAMEWORKS = ("langgraph", "langchain")
_PREFIXES_MAX = 1000


class Managed(NamedTuple):
    """A place inside a `GraphCall`."""

    call: Scope
    notes: GraphNotes | None
    """None if the call cannot record."""
    asks: bool
    allowed: list[str] | None = None
    """During an undo, the ids of the only tasks that may be executed."""
    node: str = ""
    tasks: tuple[str, ...] = ()
    """The ids of the tasks around the current one, and its own."""


managed_scope: ContextVar[Managed | None] = ContextVar("meshnode_graph", default=None)
"""Where it is None, `GraphSteps` serve runs whose journals lack the patch."""


class GraphSteps:
    """Those of one execution, as prefixes of their keys. The handler's own steps stay under the replay check."""

    def __init__(self) -> None:
        self.prefixes: set[str] = set()
        self.saved: dict[str, int] = {}
        """How many of the prefixes are stored with each thread."""
        self.has_resumed = False

    def resume(self, context: Context, stored: list[str]) -> None:
        """The handler has found a checkpoint, and `stored` beside it."""
        self.has_resumed = True
        self.prefixes.update(stored)
        for prefix in list(self.prefixes):
            context._execution.skip(prefix)


_by_context: weakref.WeakKeyDictionary[Context, GraphSteps] = weakref.WeakKeyDictionary()


def steps_of(context: Context) -> GraphSteps:
    return _by_context.setdefault(context, GraphSteps())


def _observe(scope: Scope, key: str) -> None:
    config, context = var_child_runnable_config.get(), current_context.get()
    if context is None or managed_scope.get() or "langgraph_node" not in ((config or {}).get("metadata") or {}):
        return
    # LangGraph's tasks are numbered from the start of an execution, so their numbers change after a checkpoint.
    tasks = [each for each in scope.chain() if each.created_by and each.created_by[0].startswith(_FRAMEWORKS)]
    prefix = tasks[-1].prefix.rstrip("/0123456789") if tasks else key.rstrip("0123456789")
    steps = steps_of(context)
    if prefix not in steps.prefixes and len(steps.prefixes) < _PREFIXES_MAX:
        steps.prefixes.add(prefix)
        if steps.has_resumed:
            context._execution.skip(prefix)


key_observers.append(_observe)
