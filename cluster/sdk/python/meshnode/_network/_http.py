"""Requests and server-sent events to a list of nodes, with failover. They use a WebSocket, or else HTTP."""

from __future__ import annotations

import asyncio
import contextlib
import io
import math
import os
import random
import ssl
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import quote, urlencode

import aiohttp
from yarl import URL

from .._errors import ConnectionFailed, MeshError
from .._notices import warn_once
from .._recording import recorded
from .._waiting import wait_for
from ._address import Address
from ._channel import STREAM_SILENCE_SECONDS
from ._deadline import Deadline
from ._events import EventParser
from ._events import ServerEvent as ServerEvent
from ._exchange import CONNECT_ERRORS, CONNECT_SECONDS, Request, Unanswered
from ._exchange import NETWORK_ERRORS as NETWORK_ERRORS
from ._exchange import Response as Response
from ._pool import Pool
from ._statuses import Busy, failure

MESSAGE_BYTES_MAX = 40 << 20
_LARGE_BYTES = 1 << 20
_SHORT_SECONDS = 30
_LOOKUP_SECONDS = 0.02
_UNREACHABLE_HINT = "start a node with `meshnode dev`, or set MESHNODE_NODE or MESHNODE_DATA"


def segment(text: str) -> str:
    """Text as one segment of a path."""
    return quote(text, safe="")


class Transport:
    """Stays with a node until it fails. Each process and each event loop has its own connections."""

    def __init__(self, find: Callable[[], list[Address]]) -> None:
        self.find = find
        self._nodes: list[Address] = []
        self._pools: dict[tuple[int, asyncio.AbstractEventLoop], Pool] = {}
        """By process id and loop. Those of a parent process are kept unused: closing them would break the parent's."""
        self.has_connected = False
        self._looked_up_at = -math.inf

    async def close(self) -> None:
        """Closes the connections of this loop. Those of another loop end with it."""
        self._nodes, self.has_connected = [], False
        if pool := self._pools.get((os.getpid(), asyncio.get_running_loop())):
            await pool.close()
        await self._forget_closed_loops()

    def fork(self) -> Transport:
        """A transport for another event loop, which starts with the same node."""
        other = Transport(self.find)
        other._nodes, other.has_connected = list(self._nodes), self.has_connected
        return other

    @property
    def nodes(self) -> list[Address]:
        """The preferred node first."""
        if not self._nodes:
            self._nodes = self.find()
        return self._nodes

    def avoid(self, node: Address) -> None:
        """Moves on to the next node. The list is looked up again, since a dev mesh may have started meanwhile."""
        if self.nodes[0] == node:
            nodes = self._nodes
            # All requests of a broken connection get here at once.
            if time.monotonic() - self._looked_up_at > _LOOKUP_SECONDS:
                nodes, self._looked_up_at = self._find_again(), time.monotonic()
            after = nodes.index(node) + 1 if node in nodes else 0
            self._nodes = nodes[after:] + nodes[:after]

    def _find_again(self) -> list[Address]:
        had_token = {each.url for each in self._nodes if each.token or each.awaits_token}
        return [replace(each, awaits_token=not each.token and each.url in had_token) for each in self.find()]

    async def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: float | None = 30,
        repeatable: bool = True,
        waits: bool = False,
        is_file: bool = False,
    ) -> Response:
        """A successful response, or a `MeshError`. `path` is already percent-encoded, and `body` is JSON by default.

        `Request` explains `repeatable` and `waits`, which a long timeout implies. A file comes over HTTP.
        """
        waits = waits or timeout is None or timeout > _SHORT_SECONDS
        request = Request(method, _with_query(path, query), body, headers or {}, repeatable, waits)
        request.needs_http |= is_file
        return await self.send(request, timeout)

    async def send(self, request: Request, timeout: float | None) -> Response:
        """Like `request`."""
        deadline = Deadline(timeout, f"{request.method} {request.path.partition('?')[0]}")
        pool = self._pools.get((os.getpid(), asyncio.get_running_loop())) or await self._pool()
        request.slots = pool.slots if request.takes_slot else None
        began, failures, is_answered = time.monotonic(), 0, False
        try:
            while True:
                node = self.nodes[0]
                try:
                    if (response := await self._exchange(pool, node, request, deadline.remaining())) is None:
                        continue
                    if response.status < 400:
                        is_answered = True
                        return response
                    error = failure(node, response.status, response.body)
                    is_answered = _is_definite(error, deadline)
                    raise error
                except (Busy, *NETWORK_ERRORS) as setback:
                    failures, request.repeated_since = failures + 1, began
                    await self._recover(node, setback, failures, deadline, request.repeatable)
        finally:
            if request.slot is not None:
                pool.slots.finish(request.slot, is_answered)

    async def change(self, name: str, method: str, path: str, body: bytes | None = None, **options: Any) -> Any:
        """The JSON of the response to a request that changes something. No replay of a run sends it again."""

        async def send() -> Any:
            return (await self.request(method, path, body, **options)).json()

        return await recorded(name, _with_query(path, options.get("query")), body, send)

    async def get(self, path: str, **query: Any) -> Any:
        return (await self.request("GET", path, query=query)).json()

    @contextlib.asynccontextmanager
    async def transfer(
        self, path: str, query: Mapping[str, Any], timeout: float | None, upload: AsyncIterator[bytes] | None = None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """A GET, or the PUT of a tar archive, without keeping a body in memory. Only a GET is sent again."""
        method, headers = ("GET", {}) if upload is None else ("PUT", {"Content-Type": "application/x-tar"})
        deadline, failures = Deadline(timeout, f"{method} {path}"), 0
        while True:
            node = self.nodes[0]
            limits = aiohttp.ClientTimeout(deadline.remaining(), sock_connect=CONNECT_SECONDS, ceil_threshold=1e9)
            try:
                response = await self._send(node, method, _with_query(path, query), upload, headers, limits)
                await _check(node, response)
                break
            except (Busy, *NETWORK_ERRORS) as error:
                if upload is not None:
                    deadline.remaining()
                    raise (error.error if isinstance(error, Busy) else unreachable(node, error)) from None
                failures += 1
                await self._recover(node, error, failures, deadline, repeatable=True)
        try:
            async with response:
                yield response
        except (aiohttp.ClientError, asyncio.TimeoutError) as error:
            deadline.remaining()
            raise unreachable(node, error) from None

    async def events(
        self,
        path: str,
        body: bytes | None = None,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: float | None = None,
        repeatable: bool = True,
        after: str | None = None,
        resume_at: Callable[[], str] | None = None,
        has_ended: Callable[[float | None], Awaitable[bool]] | None = None,
        raises_overload: bool = False,
    ) -> AsyncGenerator[ServerEvent]:
        """Events until the caller stops reading; a stream that ends or breaks is resumed with `Last-Event-ID`.

        With a `body` the stream starts with a POST, and `resume_at` gives the path to GET after its first event.
        `has_ended` takes a timeout, and says whether the source makes no more events. The stream then ends with them.
        With `raises_overload`, a stream that no node has room for fails. One that has begun waits, with a warning.
        """
        deadline, failures, is_complete = Deadline(timeout, f"reading {path}"), 0, False
        has_begun = False
        while True:
            node, first = self.nodes[0], after
            if after is not None and resume_at is not None:
                path, body, headers = resume_at(), None, None
            sent = {**(headers or {}), "Accept": "text/event-stream", **({"Last-Event-ID": after} if after else {})}
            request = Request("GET" if body is None else "POST", _with_query(path, query), body, sent, repeatable, True)
            try:
                async with contextlib.aclosing(self._stream(node, request, deadline)) as pieces:
                    parser = EventParser()
                    async for data in pieces:
                        for event in parser.feed(data):
                            after, failures, deadline.cause = event.id or after, 0, None
                            deadline.was_refused, has_begun = False, True
                            yield event
                # A stopping node also ends a stream without an event. Only one that began after the end is proof.
                if has_ended is not None and after == first:
                    if is_complete:
                        return
                    if is_complete := await has_ended(deadline.remaining()):
                        continue
                raise ConnectionResetError("the event stream ended early")
            except (Busy, *NETWORK_ERRORS) as error:
                failures += 1
                if raises_overload and isinstance(error, Busy) and error.error.code == "overloaded":
                    if has_begun:
                        warn_once(f"the stream {path} is interrupted: {error.error.message}; trying again")
                    elif failures >= len(self.nodes):
                        raise error.error from None
                await self._recover(node, error, failures, deadline, repeatable)

    async def websocket(self, node: Address, path: str) -> aiohttp.ClientWebSocketResponse:
        # No heartbeat: after a handler has blocked the loop, its timeout would close a healthy connection.
        # `Connection` answers the node's pings itself, since it also notices their absence.
        session = (await self._pool()).session(node, upgrades=True)
        connecting = session.ws_connect(node.url + path, max_msg_size=MESSAGE_BYTES_MAX + 1, autoping=False)
        socket = await wait_for(connecting, 10)
        self.has_connected = True
        return socket

    async def probe(self, node: Address, path: str) -> int | None:
        """The status of one health check, or None if the node gives no response."""
        session = await self._session(node)
        try:
            async with session.get(node.url + path, timeout=aiohttp.ClientTimeout(CONNECT_SECONDS)) as response:
                await response.read()
                return response.status
        except NETWORK_ERRORS:
            return None

    def _note_connection(self) -> None:
        self.has_connected = True

    async def _exchange(self, pool: Pool, node: Address, request: Request, timeout: float | None) -> Response | None:
        """One attempt. It returns None if it has sent nothing, and must take another way to the same node."""
        if request.needs_http or (channel := pool.channel(node, self._note_connection)) is None:
            async with self._over_http(node, request, timeout) as response:
                return Response(response.status, response.headers, await response.read())
        exchange = channel.begin(request, timeout)
        try:
            await exchange.changed
        except BaseException:
            channel.end(exchange)
            raise
        if exchange.error is not None:
            raise exchange.error
        return exchange.response

    async def _stream(self, node: Address, request: Request, deadline: Deadline) -> AsyncGenerator[bytes]:
        """One attempt, which yields the body of a successful response."""
        pool = await self._pool()
        while not request.needs_http and (channel := pool.channel(node, self._note_connection)):
            exchange = channel.begin(request, deadline.remaining(), is_stream=True)
            try:
                await exchange.changed
                if (head := exchange.response) is not None and head.status < 400:
                    yield head.body
                    while data := await channel.read(exchange):
                        yield data
                    return
                if error := exchange.error or (head and failure(node, head.status, head.body)):
                    raise error
            finally:
                channel.end(exchange)
        async with self._over_http(node, request, deadline.remaining(), STREAM_SILENCE_SECONDS) as response:
            await _check(node, response)
            async for data in response.content.iter_any():
                yield data

    @contextlib.asynccontextmanager
    async def _over_http(
        self, node: Address, request: Request, timeout: float | None, silence: float | None = None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        async with (await self._pool()).http_place(request, timeout) as end:
            left = None if timeout is None else max(end - time.monotonic(), 0.001)
            limits = aiohttp.ClientTimeout(left, sock_connect=CONNECT_SECONDS, sock_read=silence, ceil_threshold=1e9)
            headers = request.headers_at_start(end)
            async with await self._send(node, request.method, request.path, request.body, headers, limits) as response:
                yield response

    async def _send(
        self,
        node: Address,
        method: str,
        path: str,
        body: bytes | AsyncIterator[bytes] | None,
        headers: Mapping[str, str],
        limits: aiohttp.ClientTimeout,
    ) -> aiohttp.ClientResponse:
        # aiohttp writes a file in pieces, so that a large body does not hold up the loop.
        data = io.BytesIO(body) if isinstance(body, bytes) and len(body) > _LARGE_BYTES else body
        session = await self._session(node)
        headers = headers if body is None else {"Content-Type": "application/json", **headers}
        url = URL(node.url + path, encoded=True)
        response = await session.request(method, url, data=data, headers=headers, timeout=limits)
        self.has_connected = True
        return response

    async def _recover(
        self, node: Address, error: BaseException, failures: int, deadline: Deadline, repeatable: bool
    ) -> None:
        """Waits before the next attempt, or raises if there must be none."""
        was_sent, is_silence = not isinstance(error, CONNECT_ERRORS), False
        if isinstance(error, Unanswered):
            was_sent, is_silence, error = error.was_sent, error.is_silence, error.reason
        deadline.note_attempt(was_refused=error.was_refused if isinstance(error, Busy) else not was_sent)
        # A frozen node uses up the deadline, and must not get the next request too.
        self.avoid(node)
        left = deadline.remaining()
        rounds = failures // len(self.nodes)
        if isinstance(error, Busy):
            if not repeatable and (rounds or not error.was_refused):
                raise error.error from None
            deadline.cause = error.error
        else:
            failed = unreachable(node, error)
            # A refusal says more than that another node is down.
            if not deadline.was_refused or deadline.cause is None or isinstance(deadline.cause, ConnectionFailed):
                deadline.cause = failed
            # A mesh that was never reached is more likely misconfigured than restarting.
            if (was_sent and not repeatable) or (rounds and not is_silence and not (repeatable and self.has_connected)):
                raise failed from None
        if rounds:
            await asyncio.sleep(min(backoff(rounds), left or 60))

    async def _forget_closed_loops(self) -> None:
        for process, loop in self._pools.copy():
            if process == os.getpid() and loop.is_closed() and (pool := self._pools.pop((process, loop), None)):
                await pool.lifetime.aclose()

    async def _pool(self) -> Pool:
        key = (os.getpid(), asyncio.get_running_loop())
        if (pool := self._pools.get(key)) is None:
            pool = self._pools[key] = Pool()
            await anext(pool.lifetime)
            await self._forget_closed_loops()
        return pool

    async def _session(self, node: Address) -> aiohttp.ClientSession:
        return (await self._pool()).session(node)


def backoff(failures: int) -> float:
    return min(0.05 * 2.0 ** min(failures, 6), 2) * _jitter.uniform(0.5, 1)


def unreachable(node: Address, error: BaseException) -> ConnectionFailed:
    if isinstance(rejection := getattr(error, "certificate_error", error.__cause__), ssl.CertificateError):
        message = f"the certificate of {node} is not trusted: {rejection}"
        return ConnectionFailed(message, hint="give its CA as ca_file, or set MESHNODE_CA_FILE")
    cause = getattr(error, "strerror", None) or str(error) or type(error).__name__
    hint = _UNREACHABLE_HINT
    if isinstance(error, aiohttp.ServerDisconnectedError) and str(node).startswith("http://"):
        hint = "try again; a node with --tls-cert has an https:// URL"
    return ConnectionFailed(f"cannot reach the node at {node}: {cause}", hint=hint)


_jitter = random.Random()


def _with_query(path: str, query: Mapping[str, Any] | None) -> str:
    if query and (given := {name: value for name, value in query.items() if value is not None}):
        return f"{path}?{urlencode(given, doseq=True, quote_via=quote)}"
    return path


async def _check(node: Address, response: aiohttp.ClientResponse) -> None:
    if response.status >= 400:
        async with response:
            raise failure(node, response.status, await response.read())


def _is_definite(error: Exception, deadline: Deadline) -> bool:
    """Whether the error is the outcome of the request, or no attempt at it can have been accepted."""
    if not isinstance(error, MeshError):
        return False
    return error._has_failed or (error._accepted == "no" and deadline.was_refused is not False)
