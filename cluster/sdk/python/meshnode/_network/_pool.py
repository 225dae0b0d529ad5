"""The connections of one event loop in one process."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import sys
import time
import weakref
from collections.abc import AsyncGenerator, AsyncIterator, Callable

import aiohttp

from .. import _patches
from .._errors import ConnectionFailed
from .._notices import warn_once
from ._address import Address, tls_context
from ._channel import Channel
from ._exchange import CONNECT_SECONDS, Exchange, Request, Unanswered
from ._slots import Slots
from ._window import OpenExchanges

if sys.platform != "win32":
    import resource

_Sessions = dict[tuple[Address, bool], aiohttp.ClientSession]
_SHORT_REQUESTS_MAX = 512
_FILES_MAX = 32_768


class Pool:
    def __init__(self) -> None:
        self.slots = Slots()
        self._loop = asyncio.get_running_loop()
        self._sessions: _Sessions = {}
        self._channels: dict[Address, Channel] = {}
        self._running: dict[asyncio.Task[None], Channel] = {}
        """Also the channels that take no more requests."""
        files = _open_files_max()
        self._long_requests_max = files * 5 // 8
        self._http = OpenExchanges(min(files // 4, _SHORT_REQUESTS_MAX), self._long_requests_max, _admit, _expire)
        self.lifetime = self._live()
        """`asyncio.run` closes open generators before it closes its loop, which is the last chance to disconnect."""
        _pools.add(self)
        weakref.finalize(self, _disown_if_stopped, self._loop, self._sessions)

    def channel(self, node: Address, on_open: Callable[[], None]) -> Channel | None:
        """None if the node has lately refused the upgrade."""
        if (channel := self._channels.get(node)) is not None:
            if channel.is_usable:
                return channel
            if time.monotonic() < channel.refused_until:
                return None
        # The connection outlives the caller, so it must not belong to the caller's run.
        return contextvars.Context().run(self._connect, node, on_open)

    @contextlib.asynccontextmanager
    async def http_place(self, request: Request, timeout: float | None) -> AsyncIterator[float]:
        """Waits until an HTTP request may take a connection, and yields the moment at which it times out."""
        self._http.add(exchange := Exchange(request, timeout))
        try:
            if request.waits and not exchange.changed.done():
                warn_once(
                    f"{self._long_requests_max} streams and calls of agents are open over HTTP, so further ones wait; "
                    "raise the limit of open files, or let the WebSocket /v1/connect through to the node"
                )
            await exchange.changed
            if exchange.error is not None:
                raise exchange.error
            yield exchange.end
        finally:
            if not self._loop.is_closed():
                self._http.remove(exchange)

    def session(self, node: Address, *, upgrades: bool = False) -> aiohttp.ClientSession:
        """One that `upgrades` reuses no connection, since a node of 0.7.0 stops reading after a refused upgrade."""
        if (session := self._sessions.get((node, upgrades))) is None:
            _check_platform(node)
            connector: aiohttp.BaseConnector
            if node.socket:
                connector = aiohttp.UnixConnector(node.socket, limit=0, force_close=upgrades)
            else:
                trust = tls_context(node.ca_file) if node.ca_file else True
                connector = aiohttp.TCPConnector(limit=0, ssl=trust, force_close=upgrades)
            session = self._sessions[node, upgrades] = aiohttp.ClientSession(
                connector=connector,
                headers=node.headers,
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_SECONDS, ceil_threshold=1e9),
            )
        return session

    async def close(self) -> None:
        self._channels.clear()
        if self._running and not self._loop.is_closed():
            for channel in self._running.values():
                channel.close()
            await asyncio.wait(list(self._running))
        while self._sessions:
            await self._sessions.popitem()[1].close()

    def _connect(self, node: Address, on_open: Callable[[], None]) -> Channel:
        session = self.session(node, upgrades=True)
        channel = Channel(session, f"{node.url}/v1/connect", on_open, self._channels.get(node))
        self._channels[node] = self._running[channel.task] = channel
        channel.task.add_done_callback(self._running.pop)
        return channel

    async def _live(self) -> AsyncGenerator[None]:
        try:
            yield
        finally:
            await self.close()


def _admit(exchange: Exchange) -> None:
    exchange.wake()


def _expire(exchange: Exchange) -> None:
    """Once it has its place, aiohttp keeps its deadline."""
    if not exchange.changed.done():
        exchange.error = Unanswered(asyncio.TimeoutError(), was_sent=False)
        exchange.wake()


def _open_files_max() -> int:
    if sys.platform != "win32" and (limit := resource.getrlimit(resource.RLIMIT_NOFILE)[0]) != resource.RLIM_INFINITY:
        return min(limit, _FILES_MAX)
    return _FILES_MAX


def _check_platform(node: Address) -> None:
    if node.socket and sys.platform == "win32":
        hint = "give the node's URL, or set MESHNODE_NODE to http://HOST:PORT"
        raise ConnectionFailed(f"Python on Windows cannot use the Unix socket {node}", hint=hint)


def _disown(sessions: _Sessions) -> None:
    """Keeps their connections from being closed or reported as leaks."""
    for session in sessions.values():
        if session.connector is not None:
            session.connector._closed = True


def _disown_if_stopped(loop: asyncio.AbstractEventLoop, sessions: _Sessions) -> None:
    """For a client that was never closed. A loop that still runs closes the sessions through `lifetime`."""
    if not loop.is_running():
        _disown(sessions)


_pools: weakref.WeakSet[Pool] = weakref.WeakSet()


def _disown_pools() -> None:
    """In a forked process, the connections are the parent's."""
    for pool in _pools:
        _disown(pool._sessions)


_patches.at_fork(after_in_child=_disown_pools)
