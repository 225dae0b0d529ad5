"""The events of one of the fake node's actors, and their listeners."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections import deque
from collections.abc import Iterable, Iterator

from .._network._connection import Frame

_POSITION = re.compile(r"(\d+)\.(\d+)", re.ASCII)


class FakeEvents:
    """A position is the number of the life and that of the last event. The texts are server-sent events."""

    def __init__(self) -> None:
        self.life = 0
        self._last = 0
        self._kept: deque[str] = deque()
        self._listeners: set[asyncio.Queue[str]] = set()

    @property
    def position(self) -> str:
        return f"{self.life}.{self._last}"

    def publish(self, events: Iterable[Frame], kept_max: int) -> None:
        for event in events:
            data = {"name": event["name"], "data": event.get("data")}
            if event.get("keep", True):
                self._last += 1
                self._kept.append(text := _text("event", self.position, data))
            else:
                text = _text("event", None, data)
            self._send(text)
        while len(self._kept) > kept_max:
            self._kept.popleft()

    def end_life(self) -> None:
        self.life, self._last = self.life + 1, 0
        self._kept.clear()
        self._send(_text("gap", self.position, {"reason": "new_life"}))

    @contextlib.contextmanager
    def listening(self, after: str | None) -> Iterator[asyncio.Queue[str]]:
        """It raises `ValueError` for a text that is no position."""
        if (match := _POSITION.fullmatch(after or self.position)) is None:
            raise ValueError(f"{after!r:.80} is not the position of an event")
        life, number, first = int(match[1]), int(match[2]), self._last - len(self._kept)
        queue: asyncio.Queue[str] = asyncio.Queue()
        queue.put_nowait(_text("ready", match[0], {}))
        if life != self.life or not first <= number <= self._last:
            reason, number = "trimmed" if life == self.life else "new_life", self._last
            queue.put_nowait(_text("gap", self.position, {"reason": reason}))
        for text in list(self._kept)[number - first :]:
            queue.put_nowait(text)
        self._listeners.add(queue)
        try:
            yield queue
        finally:
            self._listeners.remove(queue)

    def _send(self, text: str) -> None:
        for queue in self._listeners:
            queue.put_nowait(text)


def _text(name: str, position: str | None, data: Frame) -> str:
    id = "" if position is None else f"id: {position}\n"
    return f"event: {name}\n{id}data: {json.dumps(data)}\n\n"
