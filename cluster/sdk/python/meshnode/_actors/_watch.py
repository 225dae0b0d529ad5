"""Follows the state of one actor."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import AsyncGenerator
from typing import Any

from .._network._http import Transport
from ._class import ActorRef
from ._limits import check_path


async def watch_state(transport: Transport, actor: object) -> AsyncGenerator[Any]:
    if not isinstance(actor, ActorRef | str):
        raise TypeError(f'mesh.watch takes one actor, such as Account.at("ann"), or its path, not {actor!r:.80}')
    load = ActorRef._class_of(actor).model.load if isinstance(actor, ActorRef) else dict
    last = None
    async with contextlib.aclosing(transport.events(f"/v1/watch{check_path(str(actor))}")) as events:
        async for event in events:
            # A new connection begins with the current state, and a turn may leave the state as it was.
            if event.name == "state" and event.data["state"] != last:
                last = event.data["state"]
                yield load(copy.deepcopy(last))
