"""Tokens for browsers."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Any

from .._actors._actor import Actor
from .._actors._class import ActorRef
from .._actors._context import given
from .._network._http import Transport
from .._values import _json
from .._values._durations import Seconds, milliseconds
from .._values._targets import Target, agent_name
from ._sessions import BrowserToken


class Tokens:
    _transport: Transport

    async def create_token(
        self,
        agent: Target | None = None,
        session: str | None = None,
        *,
        actors: Iterable[type[Actor[Any]] | str] | None = None,
        user: str | None = None,
        claims: Mapping[str, Any] | None = None,
        expires_in: Seconds = 3600,
        requests_per_minute: int | None = None,
    ) -> BrowserToken:
        """A token for a browser. It reaches one session of an agent, or the methods of `actors` with `browser=True`.

            chat = await mesh.create_token("support", "s1", user="ann")
            desk = await mesh.create_token(actors=[Conversation.at("acme", name)], user=name, claims={"role": "guest"})

        A string in `actors` is a pattern, in which `*` stands for any one segment. So name an actor with `at` if its id
        comes from a user. The actors see `user` and `claims` in `ctx.caller`. A token for actors may send 600 requests
        a minute, unless it has `requests_per_minute`. Each lasts for at most a day, and ends with this client's key.
        """
        fields: dict[str, Any]
        if actors is None and agent is not None and session is not None and claims is None:
            fields = {"agent": agent_name(agent), "session": session}
        elif actors is not None and agent is None and session is None and user is not None:
            if isinstance(actors, str | ActorRef):
                raise TypeError(f"`actors` of create_token is a list, so write actors=[{actors!r:.80}]")
            fields = given(actors=[_scope(each) for each in actors], claims=claims and dict(claims))
        else:
            raise TypeError("create_token takes an agent and a session, or else actors, a user and perhaps claims")
        seconds = math.ceil(milliseconds(expires_in) / 1000)
        fields |= given(user=user, expires_in=seconds, requests_per_minute=requests_per_minute)
        response = await self._transport.request("POST", "/v1/tokens", _json.encode_input(fields, "the token"))
        return BrowserToken.model_validate(response.json())


def _scope(actor: object) -> str | dict[str, str]:
    if isinstance(actor, ActorRef):
        return {"path": str(actor)}
    if not isinstance(actor, str):
        raise TypeError(f'`actors` has actors, such as Account.at("ann"), and patterns of paths, not {actor!r:.80}')
    return actor
