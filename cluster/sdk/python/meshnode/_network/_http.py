"""HTTP, server-sent events and WebSockets to a list of nodes, with failover."""

from __future__ import annotations

import asyncio
import contextlib
import io
import os
import random
import ssl
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

import aiohttp
from yarl import URL

from .._errors import ConnectionFailed, MeshError, MeshTimeout, from_actor, from_wire
from .._recording import recorded
from .._values import _json
from .._waiting import wait_for
from ._address import Address
from ._pool import Pool
from ._requests import CONNECT_SECONDS, NotConnected
from ._requests import Response as Response

MESSAGE_BYTES_MAX = 40 << 20
NETWORK_ERRORS = (aiohttp.ClientError, OSError, asyncio.TimeoutError)
_LARGE_BYTES = 1 << 20
# A node sends a comment after 15 s of silence.
_SILENCE_SECONDS = 45
_UNREACHABLE_HINT = "start a node with `meshnode dev`, or set MESHNODE_NODE or MESHNODE_DATA"


def segment(text: str) -> str:
    """Text as one segment of a path."""
    return quote(text, safe="")


class ServerEvent(NamedTuple):
    name: str
    id: str | None
    data: Any


class GaveUp(MeshTimeout):
    """The client stopped waiting, as opposed to a run that exceeded its own timeout."""

    _had_errors = False


class Deadline:
    def __init__(self, seconds: float | None, what: str) -> None:
        self._seconds, self._what = seconds, what
        self._end = None if seconds is None else time.monotonic() + seconds
        self.cause: BaseException | None = None
        """Why the last attempt failed."""
        self.was_refused: bool | None = None
        """Whether no attempt can have been accepted. None until one has ended."""

    def note_attempt(self, *, was_refused: bool) -> None:
        self.was_refused = was_refused and self.was_refused is not False

    def remaining(self) -> float | None:
        """Seconds left; raises `MeshTimeout` if there are none."""
        if self._end is None:
            return None
        if (left := self._end - time.monotonic()) > 0:
            return left
        cause = f"; last error: {self.cause}" if self.cause else ""
        error = GaveUp(f"{self._what} did not finish within {self._seconds:g} s{cause}")
        error._had_errors, error.timeout = bool(self.cause), self._seconds or 0.0
        if self.was_refused:
            error.details["accepted"] = "no"
        raise error from None


class Transport:
    """Stays with a node until it fails. Each process and each event loop has its own connections."""

    def __init__(self, find: Callable[[], list[Address]]) -> None:
        self.find = find
        self._nodes: list[Address] = []
        self._pools: dict[tuple[int, asyncio.AbstractEventLoop], Pool] = {}
        """By process id and loop. Those of a parent process are kept unused: closing them would break the parent's."""
        self.has_connected = False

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
            nodes = self.find()
            after = nodes.index(node) + 1 if node in nodes else 0
            self._nodes = nodes[after:] + nodes[:after]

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
    ) -> Response:
        """A successful response, or a `MeshError`. `path` is already percent-encoded, and `body` is JSON by default.

        A request that is not `repeatable` is sent again only if it cannot have been accepted.
        """
        deadline, failures = Deadline(timeout, f"{method} {path}"), 0
        began = time.monotonic()
        while True:
            if failures and headers and "Idempotency-Key" in headers:
                # The store refuses a repeat that is older than its memory of writes.
                age = min(int((time.monotonic() - began) * 1000) + 1, 3_600_000)
                headers = {**headers, "Meshnode-Age-Ms": str(age)}
            node, left = self.nodes[0], deadline.remaining()
            try:
                return await self._exchange(node, method, _with_query(path, query), body, headers, left)
            except (_Retry, *NETWORK_ERRORS) as error:
                failures += 1
                await self._recover(node, error, failures, deadline, repeatable)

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
        method, headers = ("GET", None) if upload is None else ("PUT", {"Content-Type": "application/x-tar"})
        deadline, failures = Deadline(timeout, f"{method} {path}"), 0
        while True:
            node = self.nodes[0]
            limits = aiohttp.ClientTimeout(deadline.remaining(), sock_connect=CONNECT_SECONDS, ceil_threshold=1e9)
            try:
                response = await self._send(node, method, _with_query(path, query), upload, headers, limits)
                break
            except (_Retry, *NETWORK_ERRORS) as error:
                if upload is not None:
                    deadline.remaining()
                    raise (error.error if isinstance(error, _Retry) else unreachable(node, error)) from None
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
    ) -> AsyncGenerator[ServerEvent]:
        """Events until the caller stops reading; a stream that ends or breaks is resumed with `Last-Event-ID`.

        With a `body` the stream starts with a POST, and `resume_at` gives the path to GET after its first event.
        `has_ended` takes a timeout, and says whether the source makes no more events. The stream then ends with them.
        """
        deadline, failures, is_complete = Deadline(timeout, f"reading {path}"), 0, False
        while True:
            node, first = self.nodes[0], after
            if after is not None and resume_at is not None:
                path, body, headers = resume_at(), None, None
            sent = {**(headers or {}), "Accept": "text/event-stream", **({"Last-Event-ID": after} if after else {})}
            limits = aiohttp.ClientTimeout(
                deadline.remaining(), sock_connect=CONNECT_SECONDS, sock_read=_SILENCE_SECONDS, ceil_threshold=1e9
            )
            try:
                method = "GET" if body is None else "POST"
                async with await self._send(node, method, _with_query(path, query), body, sent, limits) as response:
                    buffer = bytearray()
                    async for data in response.content.iter_any():
                        buffer += data
                        if (end := buffer.rfind(b"\n\n", max(0, len(buffer) - len(data) - 1))) < 0:
                            continue
                        blocks = bytes(buffer[:end]).split(b"\n\n")
                        del buffer[: end + 2]
                        for event in filter(None, map(_parse_event, blocks)):
                            after, failures, deadline.cause = event.id or after, 0, None
                            deadline.was_refused = False
                            yield event
                # A stopping node also ends a stream without an event. Only one that began after the end is proof.
                if has_ended is not None and after == first:
                    if is_complete:
                        return
                    if is_complete := await has_ended(deadline.remaining()):
                        continue
                raise ConnectionResetError("the event stream ended early")
            except (_Retry, *NETWORK_ERRORS) as error:
                failures += 1
                await self._recover(node, error, failures, deadline, repeatable)

    async def websocket(self, node: Address, path: str) -> aiohttp.ClientWebSocketResponse:
        # No heartbeat: after a handler has blocked the loop, its timeout would close a healthy connection.
        # `Connection` answers the node's pings itself, since it also notices their absence.
        session = await self._session(node)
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

    async def _exchange(
        self,
        node: Address,
        method: str,
        path: str,
        body: bytes | None,
        headers: Mapping[str, str] | None,
        timeout: float | None,
    ) -> Response:
        """One attempt. aiohttp takes a large body, and a request that a proxy has redirected."""
        if body is None or len(body) <= _LARGE_BYTES:
            requests = (await self._pool()).requests(node)
            answer = await requests.send(method, path, _with_type(headers, body), body or b"", timeout)
            self.has_connected = True
            if answer.status >= 400:
                raise _failure(node, answer.status, answer.body)
            if answer.status < 300 or "Location" not in answer.headers:
                return answer
        limits = aiohttp.ClientTimeout(timeout, sock_connect=CONNECT_SECONDS, ceil_threshold=1e9)
        async with await self._send(node, method, path, body, headers, limits) as response:
            return Response(response.status, response.headers, await response.read())

    async def _send(
        self,
        node: Address,
        method: str,
        path: str,
        body: bytes | AsyncIterator[bytes] | None,
        headers: Mapping[str, str] | None,
        limits: aiohttp.ClientTimeout,
    ) -> aiohttp.ClientResponse:
        # aiohttp writes a file in pieces, so that a large body does not hold up the loop.
        data = io.BytesIO(body) if isinstance(body, bytes) and len(body) > _LARGE_BYTES else body
        session = await self._session(node)
        response = await session.request(
            method, URL(node.url + path, encoded=True), data=data, headers=_with_type(headers, body), timeout=limits
        )
        self.has_connected = True
        if response.status < 400:
            return response
        async with response:
            raise _failure(node, response.status, await response.read())

    async def _recover(
        self, node: Address, error: BaseException, failures: int, deadline: Deadline, repeatable: bool
    ) -> None:
        """Waits before the next attempt, or raises if there must be none."""
        was_sent = not isinstance(error, aiohttp.ClientConnectorError | NotConnected)
        deadline.note_attempt(was_refused=error.was_refused if isinstance(error, _Retry) else not was_sent)
        # A frozen node uses up the deadline, and must not get the next request too.
        self.avoid(node)
        left = deadline.remaining()
        rounds = failures // len(self.nodes)
        if isinstance(error, _Retry):
            if not repeatable and (rounds or not error.was_refused):
                raise error.error from None
            deadline.cause = error.error
        else:
            failed = unreachable(node, error)
            # A refusal says more than that another node is down.
            if not deadline.was_refused or deadline.cause is None or isinstance(deadline.cause, ConnectionFailed):
                deadline.cause = failed
            # A mesh that was never reached is more likely misconfigured than restarting.
            if (was_sent and not repeatable) or (rounds and not (repeatable and self.has_connected)):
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


class _Retry(Exception):
    def __init__(self, error: MeshError, was_refused: bool) -> None:
        self.error, self.was_refused = error, was_refused


def _with_query(path: str, query: Mapping[str, Any] | None) -> str:
    if query and (given := {name: value for name, value in query.items() if value is not None}):
        return f"{path}?{urlencode(given, doseq=True, quote_via=quote)}"
    return path


def _with_type(headers: Mapping[str, str] | None, body: object) -> Mapping[str, str]:
    return (headers or {}) if body is None else {"Content-Type": "application/json", **(headers or {})}


def _failure(node: Address, status: int, content: bytes) -> Exception:
    try:
        problem = dict(_json.decode(content)["error"])
    except (ValueError, KeyError, TypeError):
        problem = {"code": "mesh_error", "message": f"{node} answered {status}: {content[:200]!r}"}
    accepted = problem.get("accepted")
    is_busy = status == 429 and accepted != "yes" and problem.get("code") != "budget_exceeded"
    # A proxy answers 502 for a node that is down.
    if status in (503, 504) or (status == 502 and not accepted) or is_busy:
        return _Retry(from_wire(problem), was_refused=accepted == "no")
    if status == 422 and accepted == "yes":
        error = from_actor(problem)
        error._is_refusal = True
    else:
        error = from_wire(problem)
    error._accepted, error._has_failed = accepted, accepted == "yes" and status in (422, 429, 502)
    return error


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
