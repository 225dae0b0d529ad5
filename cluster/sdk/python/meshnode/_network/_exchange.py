"""A request, one attempt at it, and what can come of that."""

from __future__ import annotations

import asyncio
import math
import re
import time
from collections.abc import Mapping
from typing import Any

import aiohttp

from .._values import _json
from ._slots import Slot, Slots

CONNECT_SECONDS = 5
NETWORK_ERRORS = (aiohttp.ClientError, OSError, asyncio.TimeoutError)
CONNECT_ERRORS = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError)
"""No connection came about, so nothing was sent."""
_FRAME_BODY_BYTES_MAX = 256 << 10
_FRAME_HEAD_LENGTH_MAX = 4 << 10
_AGE_MS_MAX = 3_600_000
_CONTROL = re.compile("[\x00-\x08\x0a-\x1f\x7f\ud800-\udfff]")


class Request:
    """`path` is percent-encoded and has the query. `body` is JSON, unless `headers` has a `Content-Type`."""

    actor = ""
    """The path of the actor that gets the message."""
    has_deadline = False
    """Each attempt tells the node how much time is left."""
    takes_slot = False
    slots: Slots | None = None
    slot: Slot | None = None
    key: str | None = None
    """That of its slot, from the moment at which an attempt first had room."""
    repeated_since: float | None = None
    """When the first attempt began, if it has failed."""

    def __init__(
        self,
        method: str,
        path: str,
        body: bytes | None,
        headers: Mapping[str, str],
        repeatable: bool = True,
        waits: bool = False,
    ) -> None:
        self.method, self.path, self.body, self.headers = method, path, body, headers
        self.repeatable = repeatable
        """Otherwise it is sent again only if it cannot have been accepted."""
        self.waits = waits
        """It can stay open for long, so it must not take the place of a short one."""
        head = "".join(headers.values())
        if head and _CONTROL.search(head):
            name = next(name for name, value in headers.items() if _CONTROL.search(value))
            raise ValueError(f"the {name} of a request cannot contain a line break or another control character")
        if " " in head or "\t" in head:  # HTTP ignores them at the ends, and a frame would be refused.
            self.headers = {name: value.strip(" \t") for name, value in headers.items()}
        self.needs_http = len(body or b"") > _FRAME_BODY_BYTES_MAX or len(path) + len(head) > _FRAME_HEAD_LENGTH_MAX

    def headers_at_start(self, end: float) -> dict[str, str]:
        """Those of an attempt that has room now, and that times out at `end`."""
        headers = dict(self.headers)
        if self.key is None and self.slots is not None:
            self.slot = self.slots.take(self.actor)
            self.key = self.slot.key
        if self.key is not None:
            headers["Idempotency-Key"] = self.key
        if self.has_deadline:
            headers["Meshnode-Deadline-Ms"] = str(max(1, math.ceil((end - time.monotonic()) * 1000)))
        if self.repeated_since is not None and "Idempotency-Key" in headers:
            # The store refuses a repeat that is older than its memory of writes.
            headers["Meshnode-Age-Ms"] = str(min(int((time.monotonic() - self.repeated_since) * 1000) + 1, _AGE_MS_MAX))
        return headers


class Response:
    __slots__ = ("_content", "_value", "headers", "status")

    def __init__(self, status: int, headers: Mapping[str, str], content: bytes | None, value: Any = None) -> None:
        """Without `content`, the body is JSON that has been parsed to `value`."""
        self.status, self.headers, self._content, self._value = status, headers, content, value

    @property
    def body(self) -> bytes:
        return _json.encode(self._value) if self._content is None else self._content

    def json(self) -> Any:
        return _json.decode(self._content) if self._content else self._value


class Unanswered(OSError):
    """An attempt has ended without a response."""

    def __init__(self, reason: BaseException, *, was_sent: bool, is_silence: bool = False) -> None:
        super().__init__(str(reason))
        self.reason, self.was_sent, self.is_silence = reason, was_sent, is_silence


class Exchange:
    """One attempt at a request. If it ends with neither a response nor an error, it must be begun again."""

    id = 0
    """Its frames have this id, once it has room."""
    held = 0
    """In how many of its `shares` it has its places."""
    response: Response | None = None
    error: Unanswered | None = None
    parts: list[bytes] | None = None
    """What has not been read of a body that comes in several frames."""
    unread_bytes = unconfirmed_frames = 0

    def __init__(self, request: Request, timeout: float | None, places: int = 1, is_stream: bool = False) -> None:
        self.request, self.places, self.is_stream = request, places, is_stream
        self.end = math.inf if timeout is None else time.monotonic() + timeout
        actor = request.actor
        self.shares = (actor, actor.split("/", 2)[1] + "/", "") if actor else ("",)
        """The parts of a window in which it needs room: its actor's, its first segment's, and the whole."""
        self.changed: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def wake(self) -> None:
        if not self.changed.done():
            self.changed.set_result(None)
