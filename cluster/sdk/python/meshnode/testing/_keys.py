"""The fake node's idempotency keys of messages."""

from __future__ import annotations

import asyncio
import uuid
from dataclasses import dataclass, field

from .._network._connection import Frame

_RETENTION_SECONDS = 24 * 3600


@dataclass
class Accepted:
    """A message that the node has accepted."""

    body: bytes
    at: float
    id: str = field(default_factory=lambda: uuid.uuid4().hex)
    answer: asyncio.Future[Frame] = field(default_factory=lambda: asyncio.get_running_loop().create_future())


class MessageKeys:
    """Those of one path."""

    def __init__(self) -> None:
        self._messages: dict[str, Accepted] = {}

    def accept(self, key: str | None, body: bytes, now: float) -> tuple[Accepted, bool]:
        """The message that the key stands for, and whether it is new."""
        while self._messages and self._messages[oldest := next(iter(self._messages))].at + _RETENTION_SECONDS <= now:
            del self._messages[oldest]
        message = Accepted(body, now)
        first = self._messages.setdefault(key, message) if key else message
        return first, first is message

    def free(self, id: str) -> None:
        """Forgets the key of a message that has ended without an effect."""
        self._messages = {key: message for key, message in self._messages.items() if message.id != id}
