"""Finds the hooks and options of everything-is-an-actor that a worker would not use."""

from __future__ import annotations

import inspect
from collections.abc import Iterable, Mapping
from typing import Any

from .._notices import log

_ACTOR = {
    "stop_policy": "give stop= to @mesh.actor",
    "supervisor_strategy": "a Python actor has no children; for its own failures give restarts= to @mesh.actor",
    "__actor__": "give mailbox_limit= and restarts= to @mesh.actor",
}
_LIFECYCLE = ("on_started", "on_stopped", "on_restart")
_AGENT = dict.fromkeys((*_LIFECYCLE, *_ACTOR), "an agent is a function, and only an actor has a lifecycle")
_MIDDLEWARE = dict.fromkeys(_LIFECYCLE, "a middleware only surrounds turns; move this to the actor")


def check_actor(cls: type, restarts: object, middleware: Iterable[object]) -> None:
    _warn_of(cls, _ACTOR)
    if type(restarts).__name__ == "AllForOneStrategy":
        log.warning("the AllForOneStrategy of %s restarts only the actor that has failed", cls.__name__)
    for each in middleware:
        if not callable(each):
            form = "a function `async (ctx, message, next)`, which calls `await next(message)`"
            log.warning(
                "each turn of %s fails, since its middleware %s is not %s", cls.__name__, type(each).__name__, form
            )
        _warn_of(type(each), _MIDDLEWARE)


def check_agent(function: Any) -> None:
    if inspect.isclass(function) and hasattr(function, "execute"):
        name = function.__name__
        log.warning("%s.execute is never called; register the method, as in mesh.agent(%s().execute)", name, name)
    elif inspect.ismethod(function) and function.__name__ == "execute":
        _warn_of(type(function.__self__), _AGENT)


def _warn_of(cls: type, hooks: Mapping[str, str]) -> None:
    for hook, advice in hooks.items():
        if hasattr(cls, hook):
            log.warning("%s.%s has no effect; %s", cls.__name__, hook, advice)
