"""Starts very many runs on a node's socket, with far less CPU time than the SDK or http.client would take."""

import asyncio
import json
import re
from typing import Any, cast

from meshlocal import PATIENCE, Failure, Node

OVERLOAD_PAUSE = 0.5


def encode_request(path: str, body: object = None, accept: str = "application/json") -> bytes:
    method, content = ("GET", b"") if body is None else ("POST", json.dumps(body).encode())
    head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nAccept: {accept}\r\nContent-Type: application/json\r\n"
    return f"{head}Content-Length: {len(content)}\r\n\r\n".encode() + content


class Connection:
    """Takes one request at a time."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    @classmethod
    async def open(cls, node: Node) -> "Connection":
        return cls(*await asyncio.open_unix_connection(node.data / "api.sock"))

    def close(self) -> None:
        self.writer.close()

    def stop_reading(self) -> None:
        cast(asyncio.Transport, self.writer.transport).pause_reading()

    async def send(self, path: str, body: object = None, accept: str = "application/json") -> bytes:
        """Returns the head of the response, whose status must be 200. An overloaded node is asked again."""
        try:
            async with asyncio.timeout(PATIENCE):
                while True:
                    self.writer.write(encode_request(path, body, accept))
                    head = await self.reader.readuntil(b"\r\n\r\n")
                    if not head.startswith(b"HTTP/1.1 429"):
                        break
                    await self.read_body(head)
                    await asyncio.sleep(OVERLOAD_PAUSE)
        except TimeoutError:
            raise Failure(f"{path} did not answer, or was overloaded, for {PATIENCE} s") from None
        if not head.startswith(b"HTTP/1.1 200"):
            raise Failure(f"{path} answered {head.splitlines()[0]!r}: {await self.reader.read(1000)!r}")
        return head

    async def read_body(self, head: bytes) -> bytes:
        if not (length := re.search(rb"(?i)content-length: *(\d+)", head)):
            raise Failure(f"a response has no length: {head!r}")
        return await self.reader.readexactly(int(length[1]))

    async def run(self, agent: str, **body: object) -> Any:
        """The output of a new run, which must complete."""
        run = json.loads(await self.read_body(await self.send(f"/v1/agents/{agent}/run", body)))
        if run["status"] != "completed":
            raise Failure(f"a run of {agent} is {run['status']}: {run.get('error')}")
        return run["output"]
