"""Both ends of a streamed answer, light enough for thousands at once: a scripted model and an SSE client."""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator, Callable
from typing import Any

from meshlocal import Failure

Script = Callable[[], AsyncIterator[str]]


class Overloaded(Failure):  # type: ignore[misc]  # meshlocal has no types
    """The node has started nothing, and asks for another try later."""


def encode_event(data: str) -> bytes:
    event = f"data: {data}\n\n".encode()
    return b"%x\r\n%s\r\n" % (len(event), event)


def encode_delta(delta: dict[str, str], finish_reason: str | None = None) -> bytes:
    return encode_event(json.dumps({"choices": [{"index": 0, "delta": delta, "finish_reason": finish_reason}]}))


@contextlib.asynccontextmanager
async def scripted_model(script: Script) -> AsyncIterator[str]:
    """An OpenAI-compatible server that streams the tokens of `script()` for every request. Yields its address."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        hang_ups = (ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError)
        with contextlib.closing(writer), contextlib.suppress(*hang_ups):
            while length := re.search(rb"(?i)content-length: *(\d+)", await reader.readuntil(b"\r\n\r\n")):
                await reader.readexactly(int(length[1]))
                writer.write(
                    b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
                )
                async for token in script():
                    writer.write(encode_delta({"content": token}))
                    await writer.drain()
                writer.write(encode_delta({}, "stop") + encode_event("[DONE]") + b"0\r\n\r\n")

    with contextlib.closing(await asyncio.start_server(answer, "127.0.0.1", 0, backlog=4096)) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"


async def post(address: str, path: str, body: Any, token: str = "", key: str = "") -> AsyncIterator[tuple[str, Any]]:
    """Posts JSON on a new connection, and yields the name and JSON data of each event of the response."""
    host, port = address.removeprefix("http://").split(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    with contextlib.closing(writer):
        content = json.dumps(body)
        keyed = f"Idempotency-Key: {key}\r\n" if key else ""
        writer.write(
            f"POST {path} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\nAccept: text/event-stream\r\n"
            f"{keyed}Content-Type: application/json\r\nContent-Length: {len(content)}\r\n\r\n{content}".encode()
        )
        head = await reader.readuntil(b"\r\n\r\n")
        if not head.startswith(b"HTTP/1.1 200"):
            kind = Overloaded if b" 429 " in head.splitlines()[0] else Failure
            raise kind(f"{address}{path} answered {head.splitlines()[0]!r}: {await reader.read(1000)!r}")
        pending = b""
        while size := int(await reader.readuntil(b"\r\n"), 16):
            *events, pending = (pending + (await reader.readexactly(size + 2))[:-2]).split(b"\n\n")
            for event in events:
                fields = dict(re.findall(r"(?m)^(event|data): ?(.*)$", event.decode()))
                if fields.get("data", "[DONE]") != "[DONE]":
                    yield fields.get("event", ""), json.loads(fields["data"])
