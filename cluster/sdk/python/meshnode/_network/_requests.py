"""HTTP/1.1 for a request whose whole response is awaited, with less CPU time than aiohttp takes.

An empty run takes 14% less CPU time than with aiohttp, summed over the caller, the worker and three nodes. That is the
ratio of the medians of alternating rounds, both with one run and with 50 in flight, on a busy two-core machine where
single rounds varied by more than that. The process of the caller and the worker alone takes 23% and 32% less.
"""

from __future__ import annotations

import asyncio
import contextvars
import re
import ssl
import time
from collections.abc import Generator, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import aiohttp
from multidict import CIMultiDict

from .._values import _json
from .._waiting import wait_for
from ._address import Address, tls_context

CONNECT_SECONDS = 5
# A node closes a connection after 60 s of silence, and a proxy may do so earlier.
_IDLE_SECONDS = 15
_HEAD_BYTES_MAX = 64 << 10
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_STATUS = re.compile(r"HTTP/1\.([01]) (\d{3})(?: |$)")
_CHUNK_SIZE = re.compile(rb"([0-9a-fA-F]+)[ \t]*(?:;|$)")


@dataclass
class Response:
    status: int
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        return _json.decode(self.body) if self.body else None


class NotConnected(OSError):
    """No connection came about, so nothing was sent. Its `__cause__` says why."""


class Requests:
    """The connections of one event loop to one node. Each carries one request at a time."""

    def __init__(self, node: Address) -> None:
        self._node, self._url = node, urlsplit(node.url)
        self._loop = asyncio.get_running_loop()
        self._tls: ssl.SSLContext | None = None
        host = self._url.netloc.removesuffix(":443" if self._url.scheme == "https" else ":80")
        self._headers = {"Host": host if host.isascii() else host.encode("idna").decode(), "User-Agent": "meshnode"}
        self._headers |= node.headers
        self._open: set[_Channel] = set()
        self._idle: dict[_Channel, float] = {}
        """When each was last used, the latest last."""
        self._sweeper: asyncio.TimerHandle | None = None
        self._is_closed = False

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes, timeout: float | None
    ) -> Response:
        headers = {**self._headers, **headers}
        if body or method != "GET":
            headers["Content-Length"] = str(len(body))
        lines = [f"{method} {path} HTTP/1.1", *map(": ".join, headers.items())]
        if _CONTROL.search("".join(lines)):
            name = next((name for name, value in headers.items() if _CONTROL.search(name + value)), "path")
            raise ValueError(f"the {name} of a request cannot contain a line break or another control character")
        request = "\r\n".join(lines).encode() + b"\r\n\r\n" + body
        end = None if timeout is None else self._loop.time() + timeout
        if (channel := self._take_idle()) is None:
            # The connection outlives the caller, so it must not belong to the caller's run.
            connecting = self._connect(CONNECT_SECONDS if timeout is None else min(timeout, CONNECT_SECONDS))
            channel = await contextvars.Context().run(self._loop.create_task, connecting)
        timer = None if end is None else self._loop.call_at(end, channel.fail, asyncio.TimeoutError)
        try:
            return await channel.exchange(request, self._loop.create_future())
        finally:
            if timer is not None:
                timer.cancel()
            if channel.is_reusable and not self._is_closed:
                self._idle[channel] = time.monotonic()
                if self._sweeper is None:
                    contextvars.Context().run(self._sweep)
            else:
                channel.transport.abort()

    async def close(self) -> None:
        self._is_closed = True
        if self._sweeper is not None:
            self._sweeper.cancel()
        if self._open and not self._loop.is_closed():
            for channel in list(self._open):
                channel.transport.abort()
            await asyncio.sleep(0)  # The sockets close in the next turn of the loop.

    def _sweep(self) -> None:
        """Closes the connections that have been idle for too long. Each takes one of the node's limited slots."""
        self._sweeper = None
        for channel, used_at in list(self._idle.items()):
            if (left := used_at + _IDLE_SECONDS - time.monotonic()) > 0:
                self._sweeper = self._loop.call_later(max(left, 1), self._sweep)
                return
            del self._idle[channel]
            channel.transport.abort()

    def _take_idle(self) -> _Channel | None:
        while self._idle:
            channel, used_at = self._idle.popitem()
            if channel.is_reusable and time.monotonic() - used_at < _IDLE_SECONDS:
                return channel
            channel.transport.abort()
        return None

    async def _connect(self, timeout: float) -> _Channel:
        def create() -> _Channel:
            return _Channel(self._open, self._idle)

        node, url = self._node, self._url
        if url.scheme == "https" and self._tls is None:
            self._tls = tls_context(node.ca_file) if node.ca_file else ssl.create_default_context()
        if node.socket:
            connecting = self._loop.create_unix_connection(create, node.socket)
        else:
            # A name may have an address that never answers. uvloop lacks the option.
            races = isinstance(self._loop, asyncio.BaseEventLoop)
            options: dict[str, Any] = {"happy_eyeballs_delay": 0.25} if races else {}
            host = url.hostname or ""
            if self._tls is not None:
                options["server_hostname"] = host.rstrip(".")  # A certificate names a host without its final dot.
            connecting = self._loop.create_connection(create, host, url.port or 0, ssl=self._tls, **options)
        try:
            return (await wait_for(connecting, timeout))[1]
        except (OSError, asyncio.TimeoutError) as error:
            raise NotConnected(getattr(error, "strerror", None) or str(error) or "connecting timed out") from error


class _Channel(asyncio.Protocol):
    """One connection."""

    transport: asyncio.Transport

    def __init__(self, open: set[_Channel], idle: dict[_Channel, float]) -> None:
        self._open, self._idle = open, idle
        self._buffer = bytearray()
        self._exchange: tuple[Generator[None, None, Response], asyncio.Future[Response]] | None = None
        """The parser of the awaited response, which yields when it needs more bytes, and where its result goes."""
        self._is_kept, self._has_ended = True, False

    @property
    def is_reusable(self) -> bool:
        is_clean = self._is_kept and self._exchange is None and not self._buffer
        return is_clean and not self.transport.is_closing() and not self.transport.get_write_buffer_size()

    def exchange(self, request: bytes, response: asyncio.Future[Response]) -> asyncio.Future[Response]:
        self._exchange = self._read_response(), response
        if self.transport.is_closing():
            self.fail(aiohttp.ServerDisconnectedError())
        else:
            self.transport.write(request)
        return response

    def fail(self, error: BaseException | type[BaseException]) -> None:
        exchange, self._exchange, self._is_kept = self._exchange, None, False
        if exchange is not None and not exchange[1].done():
            exchange[1].set_exception(error)

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        self._open.add(self)

    def connection_lost(self, error: Exception | None) -> None:
        self._open.discard(self)
        self._idle.pop(self, None)
        self.fail(error or aiohttp.ServerDisconnectedError())

    def eof_received(self) -> None:
        self._is_kept, self._has_ended = False, True
        self.data_received(b"")

    def data_received(self, data: bytes) -> None:
        if self._exchange is None or self._exchange[1].done():
            self.transport.abort()
            return
        self._buffer += data
        parser, response = self._exchange
        try:
            next(parser)
        except StopIteration as end:
            self._exchange = None
            response.set_result(end.value)
        except ValueError as error:
            self.fail(aiohttp.ClientPayloadError(f"its response is not valid HTTP: {error}"))

    def _read_response(self) -> Generator[None, None, Response]:
        status, version = 100, ""
        while status < 200:
            first, *lines = (yield from self._read_until(b"\r\n\r\n")).decode(errors="replace").split("\r\n")
            if (found := _STATUS.match(first)) is None:
                raise ValueError(f"it begins with {first[:60]!r}")
            version, status = found[1], int(found[2])
        headers: CIMultiDict[str] = CIMultiDict()
        for line in lines:
            name, _, value = line.partition(":")
            headers.add(name, value.strip())
        if version == "0" or "close" in headers.get("Connection", "").lower():
            self._is_kept = False
        if status in (204, 304):
            body = b""
        elif "chunked" in headers.get("Transfer-Encoding", "").lower():
            body = yield from self._read_chunks()
        elif (length := headers.get("Content-Length")) is not None:
            if not length.isdecimal():
                raise ValueError(f"its length is {length[:60]!r}")
            body = yield from self._read(int(length))
        else:
            while not self._has_ended:
                yield
            body = bytes(self._buffer)
        return Response(status, headers, body)

    def _read_chunks(self) -> Generator[None, None, bytes]:
        chunks = []
        while True:
            if (found := _CHUNK_SIZE.match((yield from self._read_until(b"\r\n")))) is None:
                raise ValueError("a chunk has no size")
            if not (size := int(found[1], 16)):
                break
            chunks.append((yield from self._read(size)))
            if (yield from self._read(2)) != b"\r\n":
                raise ValueError("a chunk is longer than its size")
        while (yield from self._read_until(b"\r\n")):  # Trailers
            pass
        return b"".join(chunks)

    def _read_until(self, separator: bytes) -> Generator[None, None, bytearray]:
        while (end := self._buffer.find(separator)) < 0:
            if len(self._buffer) > _HEAD_BYTES_MAX:
                raise ValueError("its head is longer than 64 KiB")
            yield
        data = self._buffer[:end]
        del self._buffer[: end + len(separator)]
        return data

    def _read(self, size: int) -> Generator[None, None, bytes]:
        while len(self._buffer) < size:
            yield
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        return data
