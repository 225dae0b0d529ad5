"""Limits on the requests that are open at once, and their deadlines."""

from __future__ import annotations

import asyncio
import contextvars
import math
import time
from collections import OrderedDict
from collections.abc import Callable

from ._exchange import Exchange

_SCAN_PAUSE_SECONDS = 1e-5
"""For each open exchange, so that looking for the expired ones takes a small part of the time."""


class Window:
    """Starts exchanges in their order as there is room.

    One actor gets at most a quarter of the places, and the actors below one first segment three quarters. So the calls
    that wait for a stuck actor do not stop all others.
    """

    def __init__(self, size: int, start: Callable[[Exchange], None]) -> None:
        self._limits, self._start = (size // 4, size * 3 // 4, size), start
        self._used: dict[str, int] = {}
        self._queues: dict[str, OrderedDict[Exchange, None]] = {}

    def enter(self, exchange: Exchange) -> None:
        for share in exchange.shares[exchange.held :]:
            if share in self._queues or not self._take(share, exchange):
                self._queues.setdefault(share, OrderedDict())[exchange] = None
                return
        self._start(exchange)

    def leave(self, exchange: Exchange) -> None:
        shares, held, used = exchange.shares, exchange.held, self._used
        for share in shares[:held]:
            if left := used.pop(share) - exchange.places:
                used[share] = left
        if held < len(shares):
            del self._queues[shares[held]][exchange]
        if self._queues:
            for share in shares[held::-1]:
                self._admit(share)

    def _take(self, share: str, exchange: Exchange) -> bool:
        used = self._used.get(share, 0) + exchange.places
        if used > self._limits[exchange.held - len(exchange.shares)]:
            return False
        self._used[share] = used
        exchange.held += 1
        return True

    def _admit(self, share: str) -> None:
        if (queue := self._queues.get(share)) is None:
            return
        while queue:
            if not self._take(share, next(iter(queue))):
                return
            self.enter(queue.popitem(last=False)[0])
        del self._queues[share]


class OpenExchanges:
    """Those that have or await a place. Long waits have a window of their own, and all share one timer."""

    def __init__(
        self, window: int, waiting: int, start: Callable[[Exchange], None], expire: Callable[[Exchange], None]
    ) -> None:
        self._windows, self._expire = (Window(window, start), Window(waiting, start)), expire
        self.all: dict[Exchange, None] = {}
        """The oldest first."""
        self._timer: asyncio.TimerHandle | None = None
        self._due = math.inf

    def add(self, exchange: Exchange) -> None:
        self.all[exchange] = None
        if exchange.end < self._due:
            self._arm(exchange.end)
        self._windows[exchange.request.waits].enter(exchange)

    def remove(self, exchange: Exchange) -> None:
        del self.all[exchange]
        self._windows[exchange.request.waits].leave(exchange)

    def disarm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._due = None, math.inf

    def _arm(self, due: float) -> None:
        self.disarm()
        # A run must not take the timer for its own.
        later = asyncio.get_running_loop().call_later
        self._timer, self._due = contextvars.Context().run(later, due - time.monotonic(), self._scan), due

    def _scan(self) -> None:
        self.disarm()
        now = time.monotonic()
        # The latest first, so that none takes a place that an earlier one has just left.
        for exchange in [each for each in reversed(self.all) if each.end <= now]:
            self._expire(exchange)
        if (due := min((each.end for each in self.all if each.end > now), default=math.inf)) < math.inf:
            self._arm(max(due, now + len(self.all) * _SCAN_PAUSE_SECONDS))
