"""The states that turns have parsed to check what they store, kept for the turns after them."""

from __future__ import annotations

from collections import OrderedDict
from typing import Any

_COUNT_MAX = 2048
_BYTES_MAX = 2 << 20


class ReadBack:
    """The latest of each actor, with its JSON and its `plain_form`. No code has seen it, and it is handed out once."""

    def __init__(self) -> None:
        self._states: OrderedDict[int, tuple[bytes, Any, bytes]] = OrderedDict()
        self._size = 0

    def keep(self, owner: int, data: bytes, state: Any, plain: bytes) -> None:
        states = self._states
        if owner in states:
            self.take(owner, data)
        states[owner] = (data, state, plain)
        self._size += len(data)
        while len(states) > _COUNT_MAX or self._size > _BYTES_MAX:
            self._size -= len(states.popitem(last=False)[1][0])

    def take(self, owner: int, data: bytes) -> tuple[Any, bytes] | None:
        """None unless the state is that of this JSON. So it does no harm if a new actor has the id of a former one."""
        if (kept := self._states.pop(owner, None)) is None:
            return None
        self._size -= len(kept[0])
        return kept[1:] if kept[0] == data else None
