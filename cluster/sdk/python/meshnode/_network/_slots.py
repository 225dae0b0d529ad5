"""Idempotency keys that a mesh can forget: `~CLIENT.SLOT.NUMBER`.

A partition keeps only the highest number of each slot, so what it stores grows with the calls in flight.
"""

from __future__ import annotations

import math
import os
import time

_SLOTS_MAX = 65_536
_RESERVED_MAX = 16_384
_RESERVED_PER_SHARED = 64
_PAUSE_SECONDS = 60


class Slot:
    __slots__ = ("client", "home", "index", "number")

    def __init__(self, client: str, index: int, home: list[Slot]) -> None:
        self.client, self.index, self.number = client, index, 1
        self.home = home
        """The list that has it while it is free."""

    @property
    def key(self) -> str:
        return f"~{self.client}.{self.index}.{self.number}"


class Slots:
    """Those of one event loop in one process. Each serves one call at a time.

    A slot that all actors share gets a record in each of the 256 partitions, and one that is reserved for an actor gets
    one record. An actor may never be called again, so the number of shared slots limits that of the reserved ones.
    """

    def __init__(self) -> None:
        self._used_at = -math.inf  # The first call draws an id, whatever the clock says.
        self._begin("")

    def _begin(self, client: str) -> None:
        self._client, self._count, self._reserved_count = client, 0, 0
        self._shared: list[Slot] = []
        self._reserved: dict[str, list[Slot]] = {}

    def take(self, actor: str) -> Slot:
        now = time.time()
        # The clones of a virtual machine's snapshot begin with a jump of the clock, and must not share their keys.
        if abs(now - self._used_at) > _PAUSE_SECONDS or self._count == _SLOTS_MAX:
            self._begin(os.urandom(16).hex())
        self._used_at = now
        if free := self._reserved.get(actor):
            return free.pop()
        if self._reserved_count < min(_RESERVED_PER_SHARED * (self._count - self._reserved_count), _RESERVED_MAX):
            self._reserved_count += 1
            home = self._reserved.setdefault(actor, [])
        elif home := self._shared:
            return home.pop()
        self._count += 1
        return Slot(self._client, self._count - 1, home)

    def finish(self, slot: Slot, is_answered: bool) -> None:
        """A call without a definite answer keeps its slot for ever, since its caller may repeat it with that key."""
        if is_answered and slot.client is self._client:
            slot.number += 1
            slot.home.append(slot)
