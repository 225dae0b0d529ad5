"""Translates between MCP's stdio transport and a node's `/mcp`. The node checks the messages."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import logging
import os
import sys
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from typing import Any, BinaryIO

import aiohttp

from .._errors import ConnectionFailed, MeshError
from .._network._http import NETWORK_ERRORS, Transport
from .._values import _json

log = logging.getLogger("meshnode")
Message = dict[str, Any]
_LINE_BYTES_MAX = 1 << 20
_REQUESTS_MAX = 128
_GRACE_SECONDS = 1
_LIMITS = aiohttp.ClientTimeout(sock_connect=5)


@contextlib.contextmanager
def exclusive_output() -> Iterator[BinaryIO]:
    """The standard output. Whatever else is printed meanwhile, also by a child process, goes to the standard error."""
    with os.fdopen(os.dup(1), "wb") as output, contextlib.redirect_stdout(sys.stderr):
        os.dup2(2, 1)
        try:
            if sys.__stdout__ is not None:
                sys.__stdout__.flush()
            yield output
        finally:
            os.dup2(output.fileno(), 1)


class Bridge:
    def __init__(self, transport: Transport, output: BinaryIO, *, default_mcp: bool) -> None:
        self._transport, self._output, self._default_mcp = transport, output, default_mcp
        self._session: str | None = None
        self._requests: dict[str, asyncio.Task[None]] = {}
        """By the `repr` of their ids."""

    async def run(self) -> None:
        """Until the input ends."""
        try:
            async for line in _lines():
                await self._receive(line)
            if self._requests:
                await asyncio.wait(self._requests.values(), timeout=_GRACE_SECONDS)
        finally:
            for task in (tasks := list(self._requests.values())):
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _receive(self, line: bytes) -> None:
        if not line.strip():
            return
        if len(line) > _LINE_BYTES_MAX:
            return self._fail(None, -32600, f"a message has at most {_LINE_BYTES_MAX} bytes")
        try:
            message = _json.decode(line)
        except ValueError:
            return self._fail(None, -32700, "a message is one line of JSON")
        if not isinstance(message, dict):
            return self._fail(None, -32600, "a message is a JSON object")
        if message.get("method") == "notifications/cancelled":
            # Without a session, closing the request is what cancels it.
            if task := self._requests.get(repr(_member(message, "params").get("requestId"))):
                task.cancel()
            if self._session is None:
                return
        # Later messages need the session of `initialize`.
        if "id" not in message or message.get("method", "initialize") == "initialize":
            return await self._forward(line, message)
        if (key := repr(message["id"])) in self._requests or len(self._requests) >= _REQUESTS_MAX:
            return self._fail(message["id"], -32603, f"this id is in use, or {_REQUESTS_MAX} requests are in progress")
        task = self._requests[key] = asyncio.create_task(self._forward(line, message))
        task.add_done_callback(lambda _: self._requests.pop(key))

    async def _forward(self, line: bytes, message: Message) -> None:
        method, name = message.get("method"), _member(message, "params").get("name")
        is_open = "id" in message and method is not None
        try:
            if method == "tools/call" and not self._default_mcp and not await self._is_offered(message):
                return self._fail(message.get("id"), -32602, f"there is no tool {name!r}")
            async with contextlib.aclosing(self._post(line, message)) as answers:
                async for answer in answers:
                    if "method" not in answer:
                        if not is_open:
                            return log.warning("the node refused an MCP message: %s", answer.get("error"))
                        if method == "tools/list" and not self._default_mcp and "result" in answer:
                            answer["result"]["tools"] = await self._offered(answer["result"]["tools"])
                        # A request that was refused before it was read has no id in its error.
                        answer["id"], is_open = message["id"], False
                    self._write(answer)
            problem = "the node ended its response without a result"
        except (MeshError, ValueError, *NETWORK_ERRORS) as error:
            problem = str(error) or "the connection to the node broke"
        if is_open:
            self._fail(message["id"], -32603, problem)

    async def _post(self, line: bytes, message: Message) -> AsyncGenerator[Message]:
        async with await self._connect(line, self._headers(message)) as response:
            self._session = response.headers.get("Mcp-Session-Id", self._session)
            if response.content_type == "text/event-stream":
                buffer = b""
                async for data in response.content.iter_any():
                    *lines, buffer = (buffer + data).split(b"\n")
                    for each in lines:
                        if each.startswith(b"data:") and each[5:].strip():
                            yield _json.decode(each[5:])
            elif response.status != 202:
                if b'"jsonrpc"' not in (body := await response.read()):
                    raise ConnectionFailed(f"the node answered {response.status} at /mcp: {body[:200]!r}")
                yield _json.decode(body)

    async def _connect(self, line: bytes, headers: dict[str, str]) -> aiohttp.ClientResponse:
        """Only a request that has reached no node is sent to the next one."""
        for node in self._transport.nodes:
            session = await self._transport._session(node)
            try:
                return await session.post(f"{node.url}/mcp", data=line, headers=headers, timeout=_LIMITS)
            except aiohttp.ClientConnectorError:
                self._transport.avoid(node)
        raise ConnectionFailed("no node is reachable")

    def _headers(self, message: Message) -> dict[str, str]:
        parameters = _member(message, "params")
        headers = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
        if (version := _member(parameters, "_meta").get("io.modelcontextprotocol/protocolVersion")) is None:
            return {**headers, "Mcp-Session-Id": self._session} if self._session else headers
        named = {
            "MCP-Protocol-Version": version,
            "Mcp-Method": message.get("method"),
            "Mcp-Name": parameters.get("name"),
        }
        return headers | {name: _header(value[:256]) for name, value in named.items() if isinstance(value, str)}

    async def _offered(self, tools: list[Message]) -> list[Message]:
        """Those whose agents say `mcp=True`. A tool has a title if its name is not that of its agent."""
        chosen = {each["name"] for each in (await self._transport.get("/v1/agents"))["agents"] if each.get("mcp")}
        return [tool for tool in tools if tool.get("title", tool["name"]) in chosen]

    async def _is_offered(self, call: Message) -> bool:
        """Asks the node for its tools, in the protocol version of the call."""
        parameters = _member(call, "params")
        listing = {**call, "method": "tools/list", "params": {"_meta": _member(parameters, "_meta")}}
        answers = [answer async for answer in self._post(_json.encode(listing), listing)]
        tools = await self._offered([tool for each in answers for tool in _member(each, "result").get("tools", ())])
        return any(parameters.get("name") == tool["name"] for tool in tools)

    def _fail(self, id: object, code: int, text: str) -> None:
        self._write({"jsonrpc": "2.0", "id": id, "error": {"code": code, "message": text}})

    def _write(self, message: Message) -> None:
        with contextlib.suppress(BrokenPipeError):  # The client has gone, so the input ends too.
            self._output.write(_json.encode(message) + b"\n")
            self._output.flush()


async def _lines() -> AsyncIterator[bytes]:
    """The lines of the standard input; one that is too long is cut. A thread reads them, as Windows requires."""
    loop = asyncio.get_running_loop()
    lines: asyncio.Queue[bytes] = asyncio.Queue(16)

    def read() -> None:
        with contextlib.suppress(Exception), open(0, "rb", closefd=False) as input:
            while True:
                line = rest = input.readline(_LINE_BYTES_MAX + 1)
                while len(rest) > _LINE_BYTES_MAX and not rest.endswith(b"\n"):
                    rest = input.readline(_LINE_BYTES_MAX + 1)
                asyncio.run_coroutine_threadsafe(lines.put(line), loop).result()
                if not line:
                    return

    threading.Thread(target=read, name="meshnode-mcp", daemon=True).start()
    while line := await lines.get():
        yield line


def _member(message: Message, name: str) -> Message:
    return value if isinstance(value := message.get(name), dict) else {}


def _header(text: str) -> str:
    is_plain = all("!" <= each <= "~" for each in text)
    return text if is_plain else f"=?base64?{base64.b64encode(text.encode(errors='replace')).decode()}?="
