"""Subscriptions and watches, and the order between them and this process's writes."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Any

from .._network._http import ServerEvent
from ._client import Client

OnGap = Callable[[], object]
_SETTLE_SECONDS = 5


async def report_gap(on_gap: OnGap) -> None:
    if inspect.isawaitable(result := on_gap()):
        await result


class Listening(Client):
    @functools.cached_property
    def _opening(self) -> set[asyncio.Future[None]]:
        """The subscriptions and watches that the node has not confirmed yet."""
        return set()

    async def _listen(
        self, path: str, first: Callable[[], Awaitable[None]] | None = None, /, **query: Any
    ) -> AsyncGenerator[ServerEvent]:
        opened = asyncio.get_running_loop().create_future()
        self._opening.add(opened)
        try:
            if first is not None:
                await first()
            async with contextlib.aclosing(self._transport.events(path, query=query)) as events:
                async for event in events:
                    if event.name == "ready" and not opened.done():
                        self._opening.discard(opened)
                        opened.set_result(None)
                    yield event
        finally:
            self._opening.discard(opened)
            opened.cancel()

    async def _settle(self) -> None:
        """Waits until this process's listeners are in place, so that they see what it writes next."""
        await self._ready()
        await self._wait_for_listeners()

    async def _wait_for_listeners(self) -> None:
        # Twice, because a condition that has opened starts its agent's sources.
        for _ in range(2):
            # A listener that was just started registers a few tasks deep.
            for _ in range(4):
                await asyncio.sleep(0)
            loop = asyncio.get_running_loop()
            if not (opening := [each for each in self._opening.copy() if each.get_loop() is loop]):
                return
            _, late = await asyncio.wait(opening, timeout=_SETTLE_SECONDS)
            self._opening.difference_update(late)
