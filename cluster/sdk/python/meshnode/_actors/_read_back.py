"""The states that turns have parsed to check what they store, kept for the turns after them."""

from __future__ import annotations

from collections import OrderedDict
from typing import Any

_COUNT_MAX = 2048
_BYTES_MAX = 2 << 20


class ReadBack:
    """By their JSON, each with its `plain_form`. No code has seen them, and each is handed out once."""

    def __init__(self) -> None:
        self._states: OrderedDict[bytes, tuple[Any, bytes]] = OrderedDict()
        self._size = 0

    def keep(self, data: bytes, state: Any, plain: bytes) -> None:
        self.take(data)
        self._states[data] = (state, plain)
        self._size += len(data)
        while self._states and (len(self._states) > _COUNT_MAX or self._size > _BYTES_MAX):
            self.take(next(iter(self._states)))

    def take(self, data: bytes) -> tuple[Any, bytes] | None:
        if (kept := self._states.pop(data, None)) is not None:
            self._size -= len(data)
        return kept
