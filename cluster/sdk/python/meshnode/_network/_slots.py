"""Idempotency keys that a mesh can forget: `~CLIENT.SLOT.NUMBER`.

A partition keeps only the highest number of each slot, so what it stores grows with the calls in flight.
"""

from __future__ import annotations

import os
import time

_SLOTS_MAX = 65_536
_PAUSE_SECONDS = 60


class Slot:
    __slots__ = ("client", "index", "number")

    def __init__(self, client: str, index: int) -> None:
        self.client, self.index, self.number = client, index, 1

    @property
    def key(self) -> str:
        return f"~{self.client}.{self.index}.{self.number}"


class Slots:
    """Those of one event loop in one process. Each serves one call at a time."""

    def __init__(self) -> None:
        self._client, self._count, self._used_at = "", _SLOTS_MAX, 0.0
        self._free: list[Slot] = []

    def take(self) -> Slot:
        now = time.time()
        # The clones of a virtual machine's snapshot begin with a jump of the clock, and must not share their keys.
        if abs(now - self._used_at) > _PAUSE_SECONDS or (self._count == _SLOTS_MAX and not self._free):
            self._client, self._count, self._free = os.urandom(16).hex(), 0, []
        self._used_at = now
        if self._free:
            return self._free.pop()
        self._count += 1
        return Slot(self._client, self._count - 1)

    def finish(self, slot: Slot, is_answered: bool) -> None:
        """A call without a definite answer keeps its slot for ever, since its caller may repeat it with that key."""
        if is_answered and slot.client is self._client:
            slot.number += 1
            self._free.append(slot)
