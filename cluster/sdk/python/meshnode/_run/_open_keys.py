"""Lets two executions of the same code in one run share a step that is in progress."""

from __future__ import annotations

import asyncio
from typing import Any


class OpenKeys:
    """A graph starts a node over after an interrupt, while the tasks of its last execution may still be in a step."""

    def __init__(self) -> None:
        self._holders: dict[str, tuple[asyncio.Task[Any], asyncio.Future[None]]] = {}

    async def wait(self, key: str) -> None:
        """Returns when no other task is in the step. That takes no longer than the step itself."""
        while (holder := self._holders.get(key)) and not holder[0].done() and holder[0] is not asyncio.current_task():
            await asyncio.wait(holder, return_when=asyncio.FIRST_COMPLETED)

    def hold(self, key: str, task: asyncio.Task[Any]) -> None:
        self.release(key)
        self._holders[key] = (task, task.get_loop().create_future())

    def release(self, key: str) -> None:
        if holder := self._holders.pop(key, None):
            holder[1].set_result(None)
