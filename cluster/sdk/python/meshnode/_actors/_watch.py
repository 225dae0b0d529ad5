"""Follows the state of one actor."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import AsyncGenerator
from typing import Any

from .._network._http import Transport
from ._class import ActorRef
from ._limits import check_path
from ._model import NOTES, VERSION


async def watch_state(transport: Transport, actor: object) -> AsyncGenerator[Any]:
    if not isinstance(actor, ActorRef | str):
        raise TypeError(f'mesh.watch takes one actor, such as Account.at("ann"), or its path, not {actor!r:.80}')
    declared = ActorRef._class_of(actor) if isinstance(actor, ActorRef) else None
    last = None
    async with contextlib.aclosing(transport.events(f"/v1/watch{check_path(str(actor))}")) as events:
        async for event in events:
            if event.name != "state":
                continue
            state = {key: value for key, value in event.data["state"].items() if declared or key != NOTES}
            # A new connection begins with the current state, and a turn may leave the state as it was.
            if state != last:
                last = state
                version = {VERSION: event.data["code_version"]} if "code_version" in event.data else {}
                yield copy.deepcopy(state) if declared is None else declared.read(state | version, str(actor))
