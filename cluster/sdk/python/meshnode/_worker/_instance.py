"""The instance of an actor's class: which of its methods a message reaches, and its supervision."""

from __future__ import annotations

import base64
import functools
import logging
import time
from typing import Any

from pydantic import TypeAdapter

from .. import _threads
from .._actors._context import ActorContext
from .._actors._turn import Turn
from .._actors._versions import Versions
from .._errors import InvalidInput
from .._network._connection import Frame
from .._notices import warn_once
from .._values import _json
from .._waiting import wait_for
from ._actor import ActorDefinition
from ._turn_errors import Refusal

log = logging.getLogger("meshnode")
_STOP_HOOK_SECONDS = 10
_NO_VERSIONS = Versions(None, (), ())


class ActorInstance:
    """The part of an activation that calls the user's code. It sends nothing to the node."""

    def __init__(self, frame: Frame, definition: ActorDefinition) -> None:
        self._definition = definition
        path = frame["path"]
        self._context = ActorContext(path, definition.params(path), has_methods=definition.typed is not None)
        lists = frame.get("newer_versions") or (), frame.get("compatible_versions", ())
        self._versions = definition.typed.versions(*lists) if definition.typed else _NO_VERSIONS
        self._instance: Any = None
        self._restart_cause: Exception | None = None
        self._restarts: list[float] = []
        self._crash: BaseException | None = None

    def _message(self, envelope: Frame, adapter: TypeAdapter[Any] | None) -> Any:
        if "body_base64" in envelope:
            return base64.b64decode(envelope["body_base64"])
        try:
            return _json.convert(envelope.get("body"), adapter, f"the message to {self._context.path}", InvalidInput)
        except InvalidInput as error:
            raise Refusal(error.code, error.message, details=error.details) from None

    async def _dispatch(self, turn: Turn, depth: int, message: Any) -> Any:
        context, middleware = self._context, self._definition.middleware
        if depth < len(middleware):
            return await middleware[depth](context, message, functools.partial(self._dispatch, turn, depth + 1))
        if (typed := self._definition.typed) is None:
            return await self._call_hook(message)
        if (call := typed.call_in(context._envelope, message)) is not None:
            action = typed.action(self._instance, call, context._envelope["kind"], turn)
        elif context.kind in ("ask", "tell") and "on_receive" not in self._definition.arities:
            raise typed.unknown_method(None)
        elif context.kind in ("reply", "failure") and f"on_{context.kind}" not in self._definition.arities:
            return None
        else:
            action = typed.hooks(functools.partial(self._call_hook, message))
        return await typed.with_state(self._instance, self._versions.newer, turn, action)

    async def _call_hook(self, message: Any) -> Any:
        context = self._context
        if context.kind in ("ask", "tell"):
            return await self._hook("on_receive", message, context)
        if f"on_{context.kind}" not in self._definition.arities:
            if context.kind == "reply":  # A sender may want to hear only of failures.
                return None
            # The error keeps the message as a dead letter.
            cause = "has set a timer" if context.kind == "timer" else f"has got a {context.kind}"
            log.warning("%s", problem := f"{context.path} {cause}, but has no method on_{context.kind}")
            raise Refusal("handler_error", problem)
        if context.kind == "timer":
            return await self._hook("on_timer", context._envelope.get("timer"), message, context)
        return await self._hook(f"on_{context.kind}", message, context)

    async def _call_start_hooks(self) -> None:
        if self._restart_cause is not None:
            await self._hook("on_restart", self._restart_cause, self._context)
        await self._hook("on_started", self._context)

    async def _supervise(self, error: Exception) -> None:
        budget, now = self._definition.restarts, time.monotonic()
        directive = budget.decide(error) if budget.decide else "restart"
        directive = getattr(directive, "value", directive)  # everything-is-an-actor's directives are an enum.
        if directive not in ("resume", "restart", "stop"):
            given, directive = directive, "stop" if directive == "escalate" else "resume"
            name = self._definition.cls.__name__
            warn_once(f"`decide` of {name} returned {given!r}, which a Python actor takes as '{directive}'")
        if directive == "stop":
            self._context.stop()
        elif directive == "restart":
            while self._restarts and now - self._restarts[0] > budget.within_seconds:
                del self._restarts[0]
            self._restarts.append(now)
            if len(self._restarts) > budget.max_restarts:
                self._crash = error
                self._context.stop()
            else:
                self._restart_cause = error
                await self._retire()

    async def _retire(self) -> None:
        if self._instance is None:
            return
        try:
            await wait_for(self._hook("on_stopped", self._context), _STOP_HOOK_SECONDS)
        except Exception:
            log.warning("on_stopped of %s failed", self._context.path, exc_info=True)
        finally:
            self._instance = None

    async def _hook(self, name: str, *arguments: Any) -> Any:
        if (arity := self._definition.arities.get(name)) is None:
            return None
        invoke = _threads.invoke_abandonable if self._definition.has_deadline else _threads.invoke
        return await invoke(getattr(self._instance, name), *arguments[:arity])
