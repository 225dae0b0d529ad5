"""One WebSocket to a node: frames in, batched frames out."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import sys
import time
from collections import deque
from collections.abc import AsyncIterator
from decimal import Decimal
from typing import Any

import aiohttp

from .._processes import private_sockets
from .._values import _json
from .._waiting import wait_for
from ._exchange import NETWORK_ERRORS

Frame = dict[str, Any]
_BATCH_BYTES = 256 << 10
_BACKLOG_BYTES = 1 << 20
_INT_DIGITS_MAX = 4300


def clock() -> int:
    """Milliseconds that also pass while the process is frozen or the machine sleeps."""
    if sys.platform == "linux":
        return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000
    if sys.platform == "darwin":
        return time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1_000_000
    return time.monotonic_ns() // 1_000_000


class Connection:
    def __init__(self, websocket: aiohttp.ClientWebSocketResponse, *, is_check: bool = False) -> None:
        self._socket, self.is_check = websocket, is_check
        self.is_draining = False
        """The worker or the node has sent `drain`."""
        self.messages = 0
        """How many have arrived, including the ping that a node sends every second."""
        self._outbox: deque[bytes] = deque()
        self._backlog = 0
        self._yielded_at = 0.0
        self._has_output, self._is_flushed = asyncio.Event(), asyncio.Event()
        self._is_flushed.set()
        self._writer = asyncio.create_task(self._write())
        _detect_dead_peer(raw := websocket.get_extra_info("socket"))
        if raw is not None:
            private_sockets.add(raw)
            self._writer.add_done_callback(lambda _: private_sockets.discard(raw))

    def send(self, frame: Frame, field: str | None = None, value: bytes = b"") -> None:
        """Queues a frame, with `value` as the already encoded JSON of one more `field`."""
        if self._writer.done():
            return
        data = _json.encode(frame)
        if field is not None:
            data = b'%b,"%b":%b}' % (data[:-1], field.encode(), value)
        self.send_encoded(data)

    def send_encoded(self, data: bytes) -> None:
        if self._writer.done():
            return
        if not self._outbox:
            self._has_output.set()
            self._is_flushed.clear()
        self._outbox.append(data)
        self._backlog += len(data)

    @property
    def is_congested(self) -> bool:
        return self._backlog > _BACKLOG_BYTES

    async def pace(self) -> None:
        """For a producer that never waits: lets its frames out every millisecond, and bounds the backlog."""
        if self.is_congested:
            await self._is_flushed.wait()
        elif time.monotonic() - self._yielded_at > 0.001:
            await asyncio.sleep(0)
            self._yielded_at = time.monotonic()

    async def frames(self) -> AsyncIterator[Frame]:
        async for message in self._socket:
            self.messages += 1
            if message.type is aiohttp.WSMsgType.PING:
                await self._socket.pong(message.data)
            elif message.type is aiohttp.WSMsgType.TEXT:
                for line in message.data.split("\n"):
                    if line:
                        yield decode_frame(line)

    async def stays_silent(self, since: int, seconds: int) -> bool:
        """Whether `messages` stays at `since`. Time in which a handler blocks the loop counts as one second at most."""
        for _ in range(seconds):
            await asyncio.sleep(1)
            if self.messages != since:
                return False
        return True

    async def close(self) -> None:
        try:
            with contextlib.suppress(*NETWORK_ERRORS):
                await wait_for(self._is_flushed.wait(), 2)
        finally:
            self._writer.cancel()
            with contextlib.suppress(*NETWORK_ERRORS):
                await wait_for(self._socket.close(), 2)

    async def _write(self) -> None:
        try:
            while True:
                await self._has_output.wait()
                self._has_output.clear()
                while self._outbox:
                    batch, size = [], 0
                    while self._outbox and size < _BATCH_BYTES:
                        batch.append(self._outbox.popleft())
                        size += len(batch[-1])
                    await self._socket.send_frame(b"\n".join(batch), aiohttp.WSMsgType.TEXT)
                    self._backlog -= size
                self._is_flushed.set()
        except NETWORK_ERRORS:
            pass  # The reader sees the broken connection too.
        finally:
            self._is_flushed.set()


def decode_frame(line: str) -> Any:
    """An actor's message or state may be JSON that pydantic refuses, which must not end the connection.

    That is JSON with more than 200 levels, half of a surrogate pair, or a number too long for `int`.
    """
    try:
        return _json.decode(line)
    except ValueError:
        return json.loads(line, parse_int=lambda text: int(text) if len(text) <= _INT_DIGITS_MAX else Decimal(text))


def _detect_dead_peer(connection: Any) -> None:
    """The kernel probes an idle TCP connection, so a blocked event loop cannot cause a false alarm."""
    if connection is None or connection.family not in (socket.AF_INET, socket.AF_INET6):
        return
    with contextlib.suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in (
            ("TCP_KEEPIDLE", 4),
            ("TCP_KEEPINTVL", 2),
            ("TCP_KEEPCNT", 4),
            ("TCP_USER_TIMEOUT", 12_000),
        ):
            if hasattr(socket, name):
                connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
