"""The connections of one event loop in one process."""

from __future__ import annotations

import sys
import weakref
from collections.abc import AsyncGenerator

import aiohttp

from .. import _patches
from .._errors import ConnectionFailed
from ._address import Address, tls_context
from ._requests import Requests


class Pool:
    def __init__(self) -> None:
        self._sessions: dict[Address, aiohttp.ClientSession] = {}
        self._requests: dict[Address, Requests] = {}
        self._disowned: list[Requests] = []
        self.lifetime = self._live()
        """`asyncio.run` closes open generators before it closes its loop, which is the last chance to disconnect."""
        _pools.add(self)

    def requests(self, node: Address) -> Requests:
        if (requests := self._requests.get(node)) is None:
            _check_platform(node)
            requests = self._requests[node] = Requests(node)
        return requests

    def session(self, node: Address) -> aiohttp.ClientSession:
        if (session := self._sessions.get(node)) is None:
            _check_platform(node)
            connector: aiohttp.BaseConnector
            if node.socket:
                connector = aiohttp.UnixConnector(node.socket, limit=0)
            else:
                connector = aiohttp.TCPConnector(limit=0, ssl=tls_context(node.ca_file) if node.ca_file else True)
            session = self._sessions[node] = aiohttp.ClientSession(
                connector=connector,
                headers=node.headers,
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(total=None),
            )
        return session

    def disown(self) -> None:
        """In a forked process: keeps the parent's connections from being closed or reported as leaks."""
        self._disowned += self._requests.values()
        self._requests.clear()
        for session in self._sessions.values():
            if session.connector is not None:
                session.connector._closed = True

    async def close(self) -> None:
        while self._requests:
            await self._requests.popitem()[1].close()
        while self._sessions:
            await self._sessions.popitem()[1].close()

    async def _live(self) -> AsyncGenerator[None]:
        try:
            yield
        finally:
            await self.close()


def _check_platform(node: Address) -> None:
    if node.socket and sys.platform == "win32":
        hint = "give the node's URL, or set MESHNODE_NODE to http://HOST:PORT"
        raise ConnectionFailed(f"Python on Windows cannot use the Unix socket {node}", hint=hint)


_pools: weakref.WeakSet[Pool] = weakref.WeakSet()


def _disown_pools() -> None:
    for pool in _pools:
        pool.disown()


_patches.at_fork(after_in_child=_disown_pools)
