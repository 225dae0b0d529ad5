"""The methods of a context that reach actors."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from .._actors._calls import ActorCall, read_reply, take_message
from .._actors._limits import check_path
from .._actors._methods import BoundMethod
from .._derived_keys import marking_generated, sending_once
from .._values import _json
from .._values._durations import SLEEP_MS_MAX, Seconds, milliseconds
from ._current_run import CurrentRun, timeout_field
from ._step_method import Pending


class ActorMethods(CurrentRun):
    def tell(self, actor: str | ActorCall[Any], message: Any = None, *, delay: Seconds | None = None) -> Pending[None]:
        """Sends a call, or a message to a path, exactly once. It does not wait for the actor.

        await ctx.tell(Account.at("ann").credit(5), delay=60)
        """
        fields = _fields(actor, message, "ctx.tell") | {"wait": False}
        if delay:
            if milliseconds(delay) > SLEEP_MS_MAX:
                raise ValueError(f"a delay lasts at most 365 days, not {delay!r}")
            fields["delay_ms"] = milliseconds(delay)
        return self._watch("tell", self._post(actor, message, fields, lambda _: None))

    def _call_actor(
        self, actor: Any, message: Any = None, *, timeout: Seconds | None = None, returns: Any = None, **others: Any
    ) -> Pending[Any]:
        fields = _fields(actor, message, "ctx.call") | {"wait": True, **timeout_field(timeout)}
        for name in (name for name, value in others.items() if value is not None):
            raise TypeError(f"ctx.call takes `{name}` only for an agent, and {fields['path']} is an actor")
        if isinstance(actor, ActorCall) and returns is None:
            fields |= actor._exact(is_reply_typed=True)
            return self._watch("call", self._post(actor, message, fields, actor._reply))
        adapter, what = _json.adapter_for(returns or Any), f"the reply of {fields['path']}"
        convert = functools.partial(read_reply, adapter=adapter, what=what)
        return self._watch("call", self._post(actor, message, fields, convert))

    def _post(self, actor: object, message: Any, fields: dict[str, Any], convert: Callable[[Any], Any]) -> Pending[Any]:
        scope = self._scope()
        key, steps = scope.key(fields["name"]), scope.steps()
        keys = scope.tries.keys if scope.tries else None
        if isinstance(actor, ActorCall):
            body = actor._generated or b""
        else:
            body = marking_generated(_json.encode(fields["args"]), message)

        async def post() -> Any:
            if isinstance(actor, ActorCall) and actor._loss is not None and not await self._execution.has_begun(key):
                actor._refuse_loss()
            with sending_once(f"{fields.get('method', 'a message')} to {fields['path']}", body, keys):
                return await self._wait("actor", key, fields, convert, steps)

        return post()


def is_actor(target: object) -> bool:
    """No agent's name begins with a slash."""
    return isinstance(target, ActorCall | BoundMethod) or (isinstance(target, str) and target.startswith("/"))


def step_name(actor: object, message: Any) -> tuple[str, Any]:
    """The name of the step, and what tells it from the steps of other threads."""
    return (actor.method, [actor.path, actor.args]) if isinstance(actor, ActorCall) else ("actor", [actor, message])


def _fields(actor: object, message: Any, what: str) -> dict[str, Any]:
    if isinstance(actor, str):
        body = _json.decode(_json.encode_input(message, f"the message to {actor}"))
        return {"name": "actor", "path": check_path(actor), "args": body}
    call = take_message(actor, message, what)
    return {"name": call.method, "path": call.path, "method": call.method, "args": call.args, **call._exact()}
