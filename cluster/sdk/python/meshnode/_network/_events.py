"""Server-sent events."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from .._values import _json


class ServerEvent(NamedTuple):
    name: str
    id: str | None
    data: Any


class EventParser:
    """Reads a node's events from pieces that may end anywhere."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[ServerEvent]:
        buffer = self._buffer
        buffer += data
        if (end := buffer.rfind(b"\n\n", max(0, len(buffer) - len(data) - 1))) >= 0:
            blocks = bytes(buffer[:end]).split(b"\n\n")
            del buffer[: end + 2]
            yield from filter(None, map(_parse_event, blocks))


def _parse_event(block: bytes) -> ServerEvent | None:
    name, cursor, data = "message", None, []
    for line in block.split(b"\n"):
        field, _, value = line.partition(b":")
        if field == b"data":
            data.append(value)
        elif field == b"event":
            name = value.strip().decode()
        elif field == b"id":
            cursor = value.strip().decode()
    return ServerEvent(name, cursor, _json.decode(b"\n".join(data))) if data else None
