"""Requests over HTTP, against servers that refuse the WebSocket and answer as nodes and proxies may."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from urllib.parse import parse_qsl, urlsplit

import pytest

from meshnode import AgentDied, ConnectionFailed, MeshTimeout
from meshnode._client._pages import listed
from meshnode._client._runs import Run
from meshnode._network import _pool
from meshnode._network._address import Address
from meshnode._network._http import Transport

Answer = Callable[[bytes, asyncio.StreamWriter], Awaitable[None]]
OK = b"HTTP/1.1 200 OK\r\n"
HELLO = OK + b"content-length: 5\r\n\r\nhello"


@contextlib.asynccontextmanager
async def serving(answer: Answer) -> AsyncIterator[tuple[Transport, list[asyncio.StreamWriter]]]:
    """A transport to a server that calls `answer` with each request, and the connections that carried them."""
    connections: list[asyncio.StreamWriter] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError, OSError), contextlib.closing(writer):
            while head := await reader.readuntil(b"\r\n\r\n"):
                if head.startswith(b"GET /v1/connect "):
                    return writer.write(b"HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n")
                if writer not in connections:
                    connections.append(writer)
                length = int(head.partition(b"Content-Length: ")[2].partition(b"\r")[0] or 0)
                await answer(head + await reader.readexactly(length), writer)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        node = Address(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", token="secret")
        transport = Transport(lambda: [node])
        try:
            yield transport, connections
        finally:
            await transport.close()


def sending(response: bytes, piece: int = 1 << 20, *, closes: bool = False) -> Answer:
    async def answer(_: bytes, writer: asyncio.StreamWriter) -> None:
        for start in range(0, len(response), piece):
            writer.write(response[start : start + piece])
            await asyncio.sleep(0)
        if closes:
            writer.close()

    return answer


@pytest.mark.parametrize(
    "response",
    [b"", HELLO[:-1], OK + b"Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n", b"SSH-2.0-OpenSSH\r\n\r\n"],
)
async def test_a_broken_response_is_no_result(response: bytes) -> None:
    async with serving(sending(response, closes=True)) as (transport, opened):
        with pytest.raises(ConnectionFailed, match="cannot reach the node"):
            await transport.request("POST", "/a", b"1", repeatable=False)
        assert len(opened) == 1


async def test_a_502_of_a_proxy_is_repeated_and_that_of_a_node_is_not() -> None:
    bodies = [b"<h1>Bad gateway", b'{"error": {"code": "agent_died", "message": "died", "accepted": "yes"}}']

    async def answer(_: bytes, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: %d\r\n\r\n%b" % (len(bodies[0]), bodies.pop(0)))

    async with serving(answer) as (transport, _):
        with pytest.raises(AgentDied):
            await transport.request("GET", "/a")


@pytest.mark.parametrize("is_canceled", [False, True])
async def test_a_late_response_does_not_answer_the_next_request(is_canceled: bool) -> None:
    waiting: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    late: list[asyncio.StreamWriter] = []

    async def answer(request: bytes, writer: asyncio.StreamWriter) -> None:
        if b"/slow" in request:
            late.append(writer)
            waiting.put_nowait(writer)
            return
        for each in late:
            each.write(OK + b"Content-Length: 4\r\n\r\nlate")
        writer.write(HELLO)

    async with serving(answer) as (transport, _):
        await transport.request("GET", "/quick")
        slow = asyncio.create_task(transport.request("GET", "/slow", timeout=None if is_canceled else 0.05))
        if is_canceled:
            await waiting.get()
            slow.cancel()
        with pytest.raises(asyncio.CancelledError if is_canceled else MeshTimeout):
            await slow
        assert (await transport.request("GET", "/quick")).body == b"hello"


@pytest.mark.parametrize("size", [3, (1 << 20) + 1])
async def test_a_redirected_request_keeps_its_token_and_body(size: int) -> None:
    async def answer(request: bytes, writer: asyncio.StreamWriter) -> None:
        if request.startswith(b"POST /old?a=b%20c "):
            writer.write(b"HTTP/1.1 308 Moved\r\nLocation: /new\r\nContent-Length: 0\r\n\r\n")
        else:
            writer.write(OK + b"Content-Length: %d\r\n\r\n%b" % (len(request), request))

    async with serving(answer) as (transport, _):
        echo = (await transport.request("POST", "/old", b"x" * size, query={"a": "b c"}, repeatable=False)).body
    head, _, body = echo.partition(b"\r\n\r\n")
    assert body == b"x" * size
    assert {b"POST /new HTTP/1.1", b"Authorization: Bearer secret"} <= set(head.split(b"\r\n"))


async def test_a_line_break_in_a_header_is_refused() -> None:
    async with serving(sending(HELLO)) as (transport, opened):
        with pytest.raises(ValueError, match="the Idempotency-Key of a request cannot contain a line break"):
            await transport.request("POST", "/a", headers={"Idempotency-Key": "a\r\nPrefer: respond-async"})
        assert not opened


async def test_connections_stay_below_the_limit_of_files_and_long_waits_starve_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(_pool, "_open_files_max", lambda: 32)
    may_end = asyncio.Event()

    async def answer(request: bytes, writer: asyncio.StreamWriter) -> None:
        if b"/long" in request:
            await may_end.wait()
        writer.write(HELLO)

    async with serving(answer) as (transport, opened):
        long = asyncio.gather(*(transport.request("GET", "/long", waits=True) for _ in range(50)))
        short = await asyncio.gather(*(transport.request("GET", "/a") for _ in range(100)))
        with pytest.raises(MeshTimeout) as caught:
            await transport.request("GET", "/long", waits=True, timeout=0.01)
        assert caught.value.details["accepted"] == "no"
        may_end.set()
        assert [each.body for each in short + await long] == [b"hello"] * 150
        assert len(opened) <= 28


async def test_a_stream_that_a_stopping_node_ends_loses_no_event() -> None:
    """The run ends between the end of the first stream and the question whether it has ended."""
    streams = [b"", b'id: 2\nevent: completed\ndata: {"run": "r", "agent": "a", "data": {}}\n\n']

    async def answer(request: bytes, writer: asyncio.StreamWriter) -> None:
        body = streams.pop(0) if b"/events" in request else b'{"status": "completed"}'
        writer.write(OK + b"Content-Length: %d\r\n\r\n%b" % (len(body), body))

    async with serving(answer) as (transport, _):
        assert [event.name async for event in Run(transport, "r").events(after="1")] == ["completed"]


async def test_after_a_timeout_the_next_request_goes_to_another_node() -> None:
    async with serving(sending(b"")) as (frozen, _), serving(sending(HELLO)) as (healthy, _):
        transport = Transport(lambda: frozen.nodes + healthy.nodes)
        try:
            with pytest.raises(MeshTimeout):
                await transport.request("GET", "/a", timeout=0.5, repeatable=False)
            assert (await transport.request("GET", "/a")).body == b"hello"
        finally:
            await transport.close()


@pytest.mark.parametrize(
    ("count", "length", "limits"), [(1200, 10, [None, 200, 500, 500]), (120, 100_000, [None, 50, 50])]
)
async def test_the_pages_of_a_listing_grow_unless_its_items_are_large(
    count: int, length: int, limits: list[int | None]
) -> None:
    items, asked = [str(number).ljust(length) for number in range(count)], []

    async def answer(request: bytes, writer: asyncio.StreamWriter) -> None:
        query = {name: int(value) for name, value in parse_qsl(urlsplit(request.split()[1].decode()).query)}
        asked.append(query.get("limit"))
        end = (start := query.get("after", 0)) + query.get("limit", 50)
        body = json.dumps({"items": items[start:end], "next": str(end) if end < count else None}).encode()
        writer.write(OK + b"content-length: %d\r\n\r\n" % len(body) + body)

    async with serving(answer) as (transport, _):
        assert [item async for item in listed(transport, "/v1/items", "items", {}, limit_max=500)] == items
    assert asked == limits


async def test_the_caller_may_change_the_items_of_a_listing() -> None:
    async def answer(request: bytes, writer: asyncio.StreamWriter) -> None:
        body = json.dumps({"items": [{}], "next": None if b"after=" in request else "1"}).encode()
        writer.write(OK + b"content-length: %d\r\n\r\n" % len(body) + body)

    count = 0
    async with serving(answer) as (transport, _):
        async for item in listed(transport, "/v1/items", "items", {}, limit_max=500):
            item["parsed"], count = object(), count + 1
    assert count == 2
