"""The listeners of scripts/bench listeners. They are bare WebSocket clients, so that 10,000 fit into one process."""

import asyncio
import json
from collections.abc import Callable, Sequence
from typing import NamedTuple, cast
from urllib.parse import urlsplit

from meshlocal import Failure

TEXT, PING, PONG = 1, 9, 10
CONNECTING_MAX = 200


class Server(NamedTuple):
    url: str
    token: str = ""


class Tally:
    """Counts what a group of listeners has got, and wakes one task when a condition holds."""

    def __init__(self) -> None:
        self.attached = self.events = 0
        self.fault: str | None = None
        self._wanted: tuple[Callable[[], bool], asyncio.Future[None]] | None = None

    def check(self) -> None:
        if self._wanted and not self._wanted[1].done() and (self.fault or self._wanted[0]()):
            self._wanted[1].set_result(None)

    async def until(self, what: str, condition: Callable[[], bool], seconds: float) -> None:
        self._wanted = condition, asyncio.get_running_loop().create_future()
        self.check()
        try:
            await asyncio.wait_for(self._wanted[1], seconds)
        except TimeoutError:
            raise Failure(
                f"not within {seconds:g} s: {what} ({self.attached} attached, {self.events} events)"
            ) from None
        if self.fault:
            raise Failure(self.fault)

    async def wait_events(self, count: int, seconds: float) -> None:
        await self.until(f"{count} events arrive", lambda: self.events == count, seconds)


class PlainListener(asyncio.Protocol):
    """One connection, which must get the numbers of one room in order."""

    def __init__(self, room: str, tally: Tally) -> None:
        self.room, self.tally, self.number, self.is_attached = room, tally, 0, False
        self.transport: asyncio.Transport | None = None
        self.unread, self.is_upgraded = b"", False

    async def connect(self, server: Server) -> None:
        place = urlsplit(server.url)
        self.unread, self.is_upgraded = b"", False
        transport, _ = await asyncio.get_running_loop().create_connection(
            lambda: self, place.hostname or "", place.port or 0
        )
        transport.write(
            f"GET /v1/connect HTTP/1.1\r\nHost: {place.netloc}\r\nAuthorization: Bearer {server.token}\r\n"
            "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
            "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n".encode()
        )

    async def wait_attached(self, seconds: float) -> None:
        await self.tally.until("a listener is attached", lambda: self.is_attached, seconds)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def connection_lost(self, _: Exception | None) -> None:
        self.tally.attached -= self.is_attached
        self.transport, self.is_attached = None, False
        self.tally.check()

    def send(self, opcode: int, payload: bytes) -> None:
        """With a mask of zeros."""
        size = bytes([0x80 | len(payload)]) if len(payload) < 126 else b"\xfe" + len(payload).to_bytes(2)
        if self.transport is not None:
            self.transport.write(bytes([0x80 | opcode]) + size + bytes(4) + payload)

    def data_received(self, data: bytes) -> None:
        data, start = self.unread + data, 0
        if not self.is_upgraded and b"\r\n\r\n" in data:
            head, _, data = data.partition(b"\r\n\r\n")
            if not head.startswith(b"HTTP/1.1 101"):
                self.tally.fault = f"a connection was refused: {head[:40]!r} {data[:300]!r}"
            self.is_upgraded = self.tally.fault is None
            self.opened()
        while self.is_upgraded and len(data) >= start + 2:
            size, body = data[start + 1], start + 2
            if size >= 126:
                body += 2 if size == 126 else 8
                size = int.from_bytes(data[start + 2 : body])
            if len(data) < body + size:
                break
            if data[start] & 15 == TEXT:
                self.received(data[body : body + size])
            elif data[start] & 15 == PING:
                self.send(PONG, data[body : body + size])
            start = body + size
        self.unread = data[start:]
        self.tally.check()

    def opened(self) -> None:
        pass

    def received(self, message: bytes) -> None:
        if event := json.loads(message):
            self.count(event["data"]["number"])
        else:
            self.attached()

    def attached(self) -> None:
        self.is_attached = True
        self.tally.attached += 1

    def count(self, number: int) -> None:
        if number != self.number + 1:
            self.tally.fault = f"a listener of {self.room} got the event {number} after {self.number}"
        self.number = number
        self.tally.events += 1


class MeshListener(PlainListener):
    """Speaks the frames of a client's connection, and resumes from its last position."""

    def __init__(self, room: str, tally: Tally) -> None:
        super().__init__(room, tally)
        self.position = self.text = ""
        self.unconfirmed = 0

    def opened(self) -> None:
        self.text, self.unconfirmed = "", 0
        path = f"/v1/events{self.room}" + (self.position and f"?after={self.position}")
        self.send(TEXT, json.dumps({"id": 1, "method": "GET", "path": path, "waits": True}).encode())

    def received(self, message: bytes) -> None:
        for frame in map(json.loads, message.split(b"\n")):
            if "window" not in frame and not frame.get("more"):
                self.tally.fault = f"the stream of {self.room} has ended: {frame}"
            elif "text" in frame:
                *events, self.text = (self.text + frame["text"]).split("\n\n")
                for event in events:
                    self.take(event)
                self.unconfirmed += 1
        if self.unconfirmed >= 8:
            self.send(TEXT, b'{"id":1,"read":%d}' % self.unconfirmed)
            self.unconfirmed = 0

    def take(self, event: str) -> None:
        match event.split("\n"):
            case [position, "event: event", data]:
                self.count(json.loads(data[6:])["data"]["number"])
            case [position, "event: ready", _]:
                self.attached()
            case _:
                self.tally.fault = f"a listener of {self.room} got {event!r}"
                return
        self.position = position[4:]


async def connect_all(listeners: Sequence[PlainListener], servers: Sequence[Server]) -> None:
    """The listeners take turns among the servers."""
    remaining = iter(enumerate(listeners))

    async def connect_some() -> None:
        for index, listener in remaining:
            await listener.connect(servers[index % len(servers)])

    await asyncio.gather(*(connect_some() for _ in range(CONNECTING_MAX)))
