"""Listing actors, watching their states and listening to their events."""

from __future__ import annotations

import asyncio
import contextlib
import copy
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Any, TypeVar, cast, overload

from .._actors._actor import Actor
from .._actors._class import ActorRef
from .._actors._limits import check_path
from .._actors._model import NOTES
from .._actors._observer import observed_state
from .._errors import MeshError, from_wire
from .._network._http import ServerEvent, backoff
from ._client import Client
from ._listening import OnGap, report_gap

S = TypeVar("S")
A = TypeVar("A", bound=Actor[Any])
_PASSING = ("unavailable", "overloaded", "deadline_exceeded", "internal")
"""The codes with which a node ends a stream that can be resumed."""
_PAGE_MIN, _PAGE_MAX = 100, 5000
_GAPS = {
    "trimmed": "they are no longer kept",
    "new_life": "the actor was destroyed",
    "restored": "the mesh was restored from a backup",
}


@dataclass(frozen=True)
class ActorEvent:
    """What a turn has published with `ctx.emit`."""

    name: str
    data: Any
    """JSON data."""
    position: str
    """As `after` of `mesh.events`, it continues behind this event."""


class ActorReads(Client):
    """The client's methods that read actors without a turn. A run does not record them."""

    @overload
    def watch(self, actor: type[Actor[S]]) -> AsyncGenerator[S]: ...
    @overload
    def watch(self, actor: str) -> AsyncGenerator[dict[str, Any]]: ...
    async def watch(self, actor: type[Actor[Any]] | str) -> AsyncGenerator[Any]:
        """Yields an actor's state at once, and again when it changes. It may skip states, but never the latest.

            async for wallet in mesh.watch(Account.at("ann")):
                print(wallet.balance)

        For a path, it yields the stored keys. It needs an admin, or an actor with `watchable=True`.
        A state of an earlier version passes through the class's `migrate`, and stays stored as it is. One that the
        class cannot read raises a `MeshError` with the code `unmigrated_state`.
        """
        path, last = _path(actor, "watch"), None
        declared = ActorRef._class_of(actor) if isinstance(actor, ActorRef) else None
        async with contextlib.aclosing(self._follow(f"/v1/watch{path}")) as events:
            async for event in events:
                if event.name != "state":
                    continue
                state = {key: value for key, value in event.data["state"].items() if declared or key != NOTES}
                # A new connection begins with the current state, and a turn may leave the state as it was.
                if (current := (state, declared and event.data.get("code_version"))) != last:
                    last = current
                    yield copy.deepcopy(state) if declared is None else await observed_state(declared, path, event.data)

    async def actors(self, cls: type[A], /, **params: object) -> AsyncGenerator[tuple[type[A], Any]]:
        """Yields the actors of a class that have a state, rows or timers, each with its state.

            async for conversation, summary in mesh.actors(Conversation, tenant="acme"):
                print(conversation, summary.count)

        `params` are values of the path's placeholders. States are read as in `watch`.
        """
        if not (isinstance(cls, type) and issubclass(cls, Actor)):
            raise TypeError(f"mesh.actors takes a subclass of Actor, and values for its path, not {cls!r:.80}")
        declared, after, limit = cls._actor_class, None, None
        pattern = declared.pattern_of(params)
        await self._ready()
        while True:
            page = await self._transport.get("/v1/states", pattern=pattern, after=after, limit=limit)
            for entry in page["actors"]:
                known = {"code_version": None, "versions": page.get("versions"), **entry}
                state = await observed_state(declared, entry["path"], known)
                yield cast("type[A]", ActorRef(declared, entry["path"])), state
            if (after := page.get("next")) is None:
                return
            # Each page costs a scan of every partition. A page of large states ends early, and wastes a high limit.
            limit = min(max(2 * len(page["actors"]), _PAGE_MIN), _PAGE_MAX)

    async def exists(self, actor: type[Actor[Any]] | str) -> bool:
        """Whether an actor has a state, rows or timers: `await mesh.exists(Account.at("ann"))`. It starts no turn."""
        path = _path(actor, "exists")
        await self._ready()
        return bool((await self._transport.get(f"/v1/exists{path}"))["exists"])

    async def events(
        self, actor: type[Actor[Any]] | str, *, after: str | None = None, on_gap: OnGap | None = None
    ) -> AsyncGenerator[ActorEvent]:
        """Yields an actor's events from now on, or after the position `after`. Each kept one comes once, in order.

            page, position = await mesh.ask(chat.page(), with_position=True)
            async for event in mesh.events(chat, after=position, on_gap=reload):
                print(event.name, event.data)

        It resumes after the loss of a node or of the connection. If events are missing, since they are no longer kept
        or the actor was destroyed, it calls `on_gap` and goes on. Without that, it raises the code `gap`.
        """
        path, position = _path(actor, "events"), after or ""
        if after is not None and not (isinstance(after, str) and after):
            raise TypeError(f"`after` is the position of an event or a reply, not {after!r:.80}")
        async with contextlib.aclosing(self._follow(f"/v1/events{path}", after)) as events:
            async for event in events:
                position = event.id or position
                if event.name == "event":
                    yield ActorEvent(event.data["name"], event.data.get("data"), position)
                elif event.name == "gap" and on_gap is not None:
                    await report_gap(on_gap)
                elif event.name == "gap":
                    reason = event.data["reason"]
                    problem = f"events of {path} are missing, since {_GAPS.get(reason, reason)}"
                    hint = "load the actor's data again, and listen from there; or give `on_gap`"
                    raise MeshError("gap", problem, details={"reason": reason, "position": position}, hint=hint)

    async def _follow(self, route: str, after: str | None = None) -> AsyncGenerator[ServerEvent]:
        await self._ready()
        async with contextlib.aclosing(self._transport.events(route, after=after, raises_overload=True)) as events:
            async for event in events:
                if event.name != "error":
                    yield event
                elif event.data.get("code") in _PASSING:
                    await asyncio.sleep(backoff(1))
                else:
                    raise from_wire(event.data)


def _path(actor: object, verb: str) -> str:
    if not isinstance(actor, ActorRef | str):
        raise TypeError(f'mesh.{verb} takes one actor, such as Account.at("ann"), or its path, not {actor!r:.80}')
    return check_path(str(actor))
