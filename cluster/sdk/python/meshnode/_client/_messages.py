"""Calls and messages to actors."""

from __future__ import annotations

import functools
import itertools
import os
import re
import time
from dataclasses import dataclass
from typing import Any, Literal, TypeVar, overload
from urllib.parse import quote

from .._actors._calls import ActorCall, refuse_in_method, take_message
from .._derived_keys import current_keys, key_for, marking_generated
from .._errors import Conflict, InvalidOutput
from .._network._deadline import GaveUp
from .._network._exchange import Request
from .._network._http import Transport
from .._recording import is_recording, recorded
from .._values import _json
from .._values._durations import Seconds, milliseconds
from ._delivery import Delivery, check_delivery, delivery_headers, is_key_taken
from ._operations import Operations

T = TypeVar("T")
_CONSUMED_KEYS_MAX = 100
# Sending such a message again would bring back an actor that an operator has just erased.
_ERASED = "was deleted before it had processed the message"
_NEEDS_ESCAPES = re.compile("[^A-Za-z0-9_.~/%-]")


class Messages(Operations):
    """The client's methods for actors."""

    @overload
    async def ask(
        self,
        path: ActorCall[T],
        *,
        timeout: float = 30,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
        with_position: Literal[False] = False,
    ) -> T: ...
    @overload
    async def ask(
        self,
        path: ActorCall[T],
        *,
        timeout: float = 30,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
        with_position: Literal[True],
    ) -> tuple[T, str | None]: ...
    @overload
    async def ask(
        self,
        path: str,
        message: Any = None,
        timeout: float = 30,
        *,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
        returns: Any = None,
    ) -> Any: ...
    async def ask(
        self,
        path: str | ActorCall[Any],
        message: Any = None,
        timeout: float = 30,
        *,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
        returns: Any = None,
        with_position: bool = False,
    ) -> Any:
        """Sends a call or a message to an actor, and returns its reply.

            balance = await mesh.ask(Account.at("ann").credit(5))
            count = await mesh.ask("/carts/ann", "tea")

        A method's refusal is raised as a `MeshError` with its own code, and a fault that has used all its attempts as
        `HandlerError`. `with_position` returns the reply of a method together with the position at the end of its turn,
        from which `mesh.events` continues. That is None while the mesh has nodes that know no events.
        """
        if with_position and isinstance(path, str):
            raise TypeError('only the call of a method has a position, such as Chat.at("ann").page()')
        key, is_typed = idempotency_key, returns is None
        reply = await self._post_message("call", path, message, timeout, delivery, key, "", is_typed, with_position)
        reply, position = reply if with_position else (reply, None)
        if isinstance(path, ActorCall) and returns is None:
            reply = path._reply(reply)
        elif returns:
            reply = _json.convert(reply, _json.adapter_for(returns), f"the reply of {path}", InvalidOutput)
        return (reply, position) if with_position else reply

    async def tell(
        self,
        path: str | ActorCall[Any],
        message: Any = None,
        *,
        delay: Seconds | None = None,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
    ) -> str:
        """Sends a call or a message to an actor, and returns the message's id once it is durable.

        await mesh.tell(Account.at("ann").credit(5), delay=60)
        """
        delay_ms = "" if delay is None else str(milliseconds(delay))
        return str((await self._post_message("send", path, message, 30, delivery, idempotency_key, delay_ms))["id"])

    async def _post_message(
        self,
        verb: str,
        path: str | ActorCall[Any],
        message: Any,
        timeout: float,
        delivery: Delivery,
        given: str | None,
        delay: str = "",
        is_typed: bool = False,
        with_position: bool = False,
    ) -> Any:
        name, query, noted = "ask" if verb == "call" else "tell", "", {}
        is_effect = verb != "call" or not (isinstance(path, ActorCall) and path._is_readonly)
        body: bytes | None = None
        if not isinstance(path, str):
            call = take_message(path, message, f"mesh.{name}")
            noted, body = call._body(is_reply_typed=is_typed), call._encoded_args()
            path, message, query = call.path, call.args, f"?method={call.method}"
        refuse_in_method()
        check_delivery(delivery, given)  # Reports a mistake also without a node.
        if not path.startswith("/"):
            raise ValueError(f"the path of an actor starts with '/'; {path!r} does not")
        if verb == "call":
            milliseconds(timeout)  # Refuses what is no duration.
        await self._ready()
        actor = quote(path, safe="/%") if _NEEDS_ESCAPES.search(path) else path
        route = f"/v1/{verb}{actor}{query}"
        body = body or marking_generated(_json.encode_input(message, f"the message to {path}"), message)
        exact = _json.encode(noted) if "exact" in noted else None
        posted = _Message(self._transport, actor, route, body, exact, verb == "call", delivery, delay, with_position)
        if current_keys.get() is None and not is_recording():
            return await posted.send(given, timeout)
        send = functools.partial(posted.send_deriving, given, timeout, is_effect)
        # A result with a position has another form, so a replay must not take the one for the other.
        return await recorded(
            f"{name}_with_position" if with_position else name, route, body, send, is_effect=is_effect
        )


@dataclass(slots=True)
class _Message:
    transport: Transport
    actor: str
    route: str
    body: bytes
    exact: bytes | None
    """The body with its notes, which names the method itself."""
    is_call: bool
    delivery: Delivery
    delay: str
    with_position: bool

    async def send_deriving(self, given: str | None, timeout: float, is_effect: bool) -> Any:
        """Like `send`, with a derived key inside a step or a turn."""
        began, left, durable = time.monotonic(), timeout, is_effect and self.delivery == "durable"
        for consumed in itertools.count():
            with key_for(given, self.route, self.body, delay=self.delay, durable=durable) as key:
                try:
                    return await self.send(key, left)
                except Conflict as error:
                    # An earlier execution has sent this message, and it has ended without an effect.
                    is_consumed = key != given and error._accepted == "yes" and _ERASED not in error.message
                    left = timeout - (time.monotonic() - began)
                    if not is_consumed or error._is_refusal or left <= 0 or consumed == _CONSUMED_KEYS_MAX:
                        raise

    async def send(self, key: str | None, timeout: float, *, is_plain: bool = False) -> Any:
        """Without a key, a durable message gets that of a slot."""
        is_exact, is_durable = self.exact is not None and not is_plain, self.delivery == "durable"
        route, body = (self.route.partition("?")[0], self.exact) if is_exact else (self.route, self.body)
        headers = delivery_headers(self.delivery, key)
        if self.delay:
            headers["Meshnode-Delay-Ms"] = self.delay
        request = Request("POST", route, body, headers, is_durable)
        request.actor, request.has_deadline, request.takes_slot = self.actor, self.is_call, is_durable and not key
        try:
            response = await self.transport.send(request, timeout)
        except Conflict as error:
            if not (key and is_exact and is_key_taken(error)):
                raise
            return await self.send(key, timeout, is_plain=True)  # The key may belong to the plain form.
        except GaveUp as error:
            if is_durable:
                # A call that never had room has no slot, and any new key repeats it safely.
                key = error.details["idempotency_key"] = key or request.key or os.urandom(16).hex()
                error.hint = f"repeat the request with idempotency_key='{key}', so that it has its effect only once"
            raise
        if self.with_position:
            return [response.json(), response.headers.get("Meshnode-Position")]
        return response.body if response.headers.get("Content-Type") == "application/octet-stream" else response.json()
