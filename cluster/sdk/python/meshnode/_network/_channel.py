"""The WebSocket that carries a client's requests to one node (docs/reference/connection.md)."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import itertools
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator
from typing import Any

import aiohttp
from multidict import CIMultiDict

from .._values import _json
from .._waiting import wait_for
from ._connection import Frame, decode_frame
from ._exchange import CONNECT_ERRORS, CONNECT_SECONDS, NETWORK_ERRORS, Exchange, Request, Response, Unanswered
from ._window import OpenExchanges

STREAM_SILENCE_SECONDS = 45
"""Over HTTP, a node sends a comment after 15 s of silence."""
_WINDOW, _WAITING, _PLACE_BYTES = 2048, 16_384, 16 << 10
# With one more frame, a message stays below the node's limit of 1 MiB.
_BATCH_BYTES = 512 << 10
_UNREAD_BYTES_MAX = 1 << 20
# The node sends at most 16 frames of a body ahead.
_CONFIRMED_FRAMES = 8
_SILENCE_SECONDS = 10
# Each connection takes one of the node's limited slots.
_IDLE_SECONDS = 15
_REFUSED_SECONDS, _UNAVAILABLE_SECONDS = 60, 1


class Channel:
    """One connection, from the upgrade to its end. It takes requests at once, and sends them when it is open."""

    def __init__(
        self, session: aiohttp.ClientSession, url: str, on_open: Callable[[], None], earlier: Channel | None
    ) -> None:
        self.refused_until = 0.0
        """Until then, requests to this node use HTTP."""
        self._is_usable, self._is_open = True, False
        self._exchanges = OpenExchanges(_WINDOW, _WAITING, self._start, self._expire)
        self._started: dict[int, Exchange] = {}
        self._ids = itertools.count(1)
        self._outbox: dict[int, bytes] = {}
        """A request's frame is under its id, and any other under a negative number."""
        self._ping: bytes | None = None
        self._has_output = asyncio.Event()
        self._reason: BaseException = aiohttp.ServerDisconnectedError()
        self._used_at = time.monotonic()
        self._silent_seconds = 0
        """Time in which the event loop is blocked counts as one second at most."""
        self._silence_limit: int = _SILENCE_SECONDS
        if earlier is not None and earlier._silent_seconds >= earlier._silence_limit:
            # On a slow link, the pings may only have waited behind a large message.
            self._silence_limit = min(2 * earlier._silence_limit, STREAM_SILENCE_SECONDS)
        self._loop = asyncio.get_running_loop()
        self._ticker = self._loop.call_later(1, self._tick)
        self.task = _background(self._run(session, url, on_open))
        self.task.add_done_callback(lambda _: self._shut())

    @property
    def is_usable(self) -> bool:
        # While its loop did not run, an idle connection may have been dropped unnoticed.
        return self._is_usable and (bool(self._exchanges.all) or time.monotonic() - self._used_at < _IDLE_SECONDS)

    def begin(self, request: Request, timeout: float | None, is_stream: bool = False) -> Exchange:
        """The caller awaits `changed`, and must call `end`. A stream wakes it at its head, and the rest is `read`."""
        exchange = Exchange(request, timeout, 1 + len(request.body or b"") // _PLACE_BYTES, is_stream)
        self._exchanges.add(exchange)
        return exchange

    def end(self, exchange: Exchange) -> bool:
        """Hangs up on an exchange that is still open. Returns whether the node may be working on it."""
        if exchange not in self._exchanges.all or self._loop.is_closed():
            return False
        was_sent = self._was_sent(exchange)
        if was_sent:
            self._queue(-next(self._ids), b'{"id":%d,"cancel":true}' % exchange.id)
        self._outbox.pop(exchange.id, None)
        self._remove(exchange)
        return was_sent

    async def read(self, exchange: Exchange) -> bytes:
        """The next bytes of a stream, or none at its end."""
        while not exchange.parts:
            if exchange.error is not None:
                raise exchange.error
            if exchange.id not in self._started:
                return b""
            exchange.changed = self._loop.create_future()
            await exchange.changed
        data, exchange.parts, exchange.unread_bytes = b"".join(exchange.parts), [], 0
        self._confirm(exchange)
        return data

    def close(self) -> None:
        """Fails all requests. `task` ends once the socket is closed."""
        self._is_open = False
        self._shut()
        self.task.cancel()

    def _was_sent(self, exchange: Exchange) -> bool:
        return exchange.id in self._started and exchange.id not in self._outbox

    def _start(self, exchange: Exchange) -> None:
        if not self._is_usable or exchange.changed.done():
            return
        exchange.id = id = next(self._ids)
        self._started[id] = exchange
        self._queue(id, _encode(exchange))

    def _queue(self, key: int, frame: bytes) -> None:
        if not self._outbox:
            self._has_output.set()
        self._outbox[key] = frame

    def _remove(self, exchange: Exchange) -> None:
        self._started.pop(exchange.id, None)
        self._exchanges.remove(exchange)
        if not self._exchanges.all:
            self._used_at = time.monotonic()

    def _fail(self, exchange: Exchange, reason: BaseException, is_silence: bool = False) -> None:
        exchange.error = Unanswered(reason, was_sent=self.end(exchange), is_silence=is_silence)
        exchange.wake()

    def _expire(self, exchange: Exchange) -> None:
        self._fail(exchange, asyncio.TimeoutError())

    def _shut(self) -> None:
        """What has not been sent begins again, on a new connection or over HTTP, unless the node is unreachable."""
        self._is_usable = False
        self._ticker.cancel()
        self._exchanges.disarm()
        for exchange in list(self._exchanges.all):
            if self.refused_until or (self._is_open and not self._was_sent(exchange)):
                self.end(exchange)
                exchange.wake()
            else:
                self._fail(exchange, self._reason)

    def _tick(self) -> None:
        self._ticker = self._loop.call_later(1, self._tick)
        self._silent_seconds += 1
        if self._silent_seconds >= self._silence_limit:
            self._is_usable = False
            reason = TimeoutError(f"it has been silent for {self._silent_seconds} s")
            for exchange in [each for each in self._exchanges.all if not self._outlasts_silence(each)]:
                self._fail(exchange, reason, is_silence=True)
        if not self.is_usable and not self._exchanges.all:
            self.close()

    def _outlasts_silence(self, exchange: Exchange) -> bool:
        """A request that cannot be sent again is better off waiting for a frozen node."""
        has_given_up = exchange.is_stream and self._silent_seconds >= STREAM_SILENCE_SECONDS
        return self._was_sent(exchange) and not exchange.request.repeatable and not has_given_up

    async def _run(self, session: aiohttp.ClientSession, url: str, on_open: Callable[[], None]) -> None:
        try:
            socket = await self._upgrade(session, url)
        except CONNECT_ERRORS as error:
            self._reason = error
            return
        except NETWORK_ERRORS as error:
            is_lasting = isinstance(error, aiohttp.ClientResponseError) and error.status not in (429, 502, 503, 504)
            self.refused_until = time.monotonic() + (_REFUSED_SECONDS if is_lasting else _UNAVAILABLE_SECONDS)
            return
        self._is_open, self._silent_seconds = True, 0
        on_open()
        writer = _background(self._write(socket))
        try:
            with contextlib.suppress(asyncio.CancelledError):
                await self._read(socket)
        except Exception as error:  # Whatever has answered may be no node.
            self._reason = error
        writer.cancel()
        self._shut()
        with contextlib.suppress(*NETWORK_ERRORS):
            await wait_for(socket.close(), 1)

    async def _upgrade(self, session: aiohttp.ClientSession, url: str) -> aiohttp.ClientWebSocketResponse:
        while True:
            try:
                return await session.ws_connect(url, autoping=False)
            except aiohttp.ConnectionTimeoutError:
                if self._silent_seconds >= CONNECT_SECONDS - 1:  # Otherwise a blocked loop has used up the time.
                    raise

    async def _write(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        with contextlib.suppress(*NETWORK_ERRORS):  # The reader sees the broken connection too.
            while True:
                await self._has_output.wait()
                self._has_output.clear()
                frames, ping, self._outbox, self._ping = self._outbox.values(), self._ping, {}, None
                for message in _messages(frames):
                    await socket.send_frame(message, aiohttp.WSMsgType.TEXT)
                if ping is not None:
                    await socket.pong(ping)

    async def _read(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        while True:
            message = await socket.receive()
            if message.type is aiohttp.WSMsgType.TEXT:
                for frame in _decode(message.data):
                    self._receive(frame)
            elif message.type is aiohttp.WSMsgType.PING:
                self._ping = bytes(message.data)
                self._has_output.set()
            elif message.type is not aiohttp.WSMsgType.PONG:
                return
            self._silent_seconds = 0

    def _receive(self, frame: Frame) -> None:
        if (exchange := self._started.get(frame.get("id", 0))) is None:
            if "id" not in frame and "window" not in frame:
                self._reason = ConnectionAbortedError(f"it has closed the connection with {frame!s:.300}")
            return
        if frame.get("broken"):
            self._fail(exchange, ConnectionResetError("it has broken the response off"))
        elif exchange.parts is not None or frame.get("more"):
            self._receive_part(exchange, frame)
        else:
            content = None if "body" in frame else _content(frame)
            headers = CIMultiDict(frame.get("headers", ()))
            exchange.response = Response(frame["status"], headers, content, frame.get("body"))
            self._remove(exchange)
            exchange.wake()

    def _receive_part(self, exchange: Exchange, frame: Frame) -> None:
        head = exchange.response or Response(frame["status"], CIMultiDict(frame.get("headers", ())), b"")
        exchange.response, exchange.parts = head, exchange.parts or []
        exchange.is_stream = exchange.is_stream and head.status < 400
        if part := _content(frame):
            exchange.parts.append(part)
            exchange.unread_bytes += len(part)
        if frame.get("more"):
            exchange.unconfirmed_frames += "text" in frame or "base64" in frame
            # Like a socket's buffer, this lets a reader fall behind for a while.
            if not exchange.is_stream or exchange.unread_bytes < _UNREAD_BYTES_MAX:
                self._confirm(exchange)
        else:
            self._remove(exchange)
        if exchange.is_stream:
            exchange.wake()
        elif not frame.get("more"):
            exchange.response = Response(head.status, head.headers, b"".join(exchange.parts))
            exchange.wake()

    def _confirm(self, exchange: Exchange) -> None:
        if exchange.unconfirmed_frames >= _CONFIRMED_FRAMES:
            self._queue(-next(self._ids), b'{"id":%d,"read":%d}' % (exchange.id, exchange.unconfirmed_frames))
            exchange.unconfirmed_frames = 0


def _background(coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    task = asyncio.create_task(coroutine)
    # A program may drop its loop without closing the client.
    task._log_destroy_pending = False  # type: ignore[attr-defined]
    return task


def _encode(exchange: Exchange) -> bytes:
    request = exchange.request
    body, headers = request.body, request.headers_at_start(exchange.end)
    frame: Frame = {"id": exchange.id, "method": request.method, "path": request.path, "headers": headers}
    if request.waits:
        frame["waits"] = True
    if body and "Content-Type" not in headers and b"\n" not in body:
        return b'%b,"body":%b}' % (_json.encode(frame)[:-1], body)
    if body is not None:
        headers.setdefault("Content-Type", "application/json")
        frame["base64"] = base64.b64encode(body)
    return _json.encode(frame)


def _messages(frames: Iterable[bytes]) -> Iterator[bytes]:
    batch, size = [], 0
    for frame in frames:
        batch.append(frame)
        if (size := size + len(frame) + 1) >= _BATCH_BYTES:
            yield b"\n".join(batch)
            batch, size = [], 0
    if batch:
        yield b"\n".join(batch)


def _decode(message: str) -> list[Frame]:
    try:
        frames: list[Frame] = _json.decode("[" + message.rstrip("\n").replace("\n", ",") + "]")
    except ValueError:
        return [decode_frame(line) for line in message.split("\n") if line]
    return frames


def _content(frame: Frame) -> bytes:
    text: str = frame.get("text", "")
    return base64.b64decode(frame["base64"]) if "base64" in frame else text.encode()
