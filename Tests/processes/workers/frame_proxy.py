"""A proxy between clients and nodes that sees, and may spoil, each frame of a client's connection."""

import asyncio
import contextlib
import json
import random
from collections.abc import AsyncIterator, Awaitable
from typing import Any, TypeVar

import aiohttp
from aiohttp import web

Frame = dict[str, Any]
T = TypeVar("T")


class Link:
    """One client's connection, and the proxy's own to the node."""

    def __init__(self, client: web.WebSocketResponse, transport: Any, node: aiohttp.ClientWebSocketResponse) -> None:
        self.client, self.transport, self.node = client, transport, node
        self.requests: dict[int, Frame] = {}
        self.is_cut = False

    async def answer(self, frames: list[Frame]) -> None:
        if frames:
            await self.client.send_str("\n".join(map(json.dumps, frames)))


class FrameProxy:
    """It has one URL for each node. A subclass decides which frames of a message pass."""

    def __init__(self, nodes: list[str], token: str) -> None:
        self.nodes, self.token = nodes, token
        self.urls: list[str] = []
        self.links: list[Link] = []
        self.batches: list[int] = []
        """How many frames each message of a client had."""
        self.keys: list[str] = []
        self._http_requests: asyncio.Queue[str] = asyncio.Queue()

    async def passes_request(self, link: Link, frame: Frame) -> bool:
        return True

    async def passes_response(self, link: Link, frame: Frame) -> bool:
        return True

    @contextlib.asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        runner = web.ServerRunner(web.Server(self._serve), shutdown_timeout=0.1)
        await runner.setup()
        for _ in self.nodes:
            await web.TCPSite(runner, "127.0.0.1", 0).start()
        self.urls = [f"http://127.0.0.1:{port}" for _, port in runner.addresses]
        async with aiohttp.ClientSession(headers={"Authorization": f"Bearer {self.token}"}) as self.session:
            try:
                yield
            finally:
                await runner.cleanup()

    async def forbidding_http(self, work: Awaitable[T]) -> T:
        """Awaits `work`, but cancels it and fails as soon as a client sends a request over HTTP."""
        task, request = asyncio.ensure_future(work), asyncio.ensure_future(self._http_requests.get())
        try:
            await asyncio.wait([task, request], return_when=asyncio.FIRST_COMPLETED)
            assert not request.done(), (
                f"the client has fallen back to HTTP for {request.result()}, after {len(self.links)} WebSockets"
            )
            return task.result()
        finally:
            task.cancel()
            request.cancel()
            await asyncio.gather(task, request, return_exceptions=True)

    async def _serve(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.path != "/v1/connect":
            self._http_requests.put_nowait(f"{request.method} {request.path}")
            return web.Response(status=500, text="this proxy takes only WebSockets")
        async with self.session.ws_connect(
            self.nodes[self.urls.index(f"http://{request.host}")] + request.path
        ) as node:
            client = web.WebSocketResponse(compress=False)
            await client.prepare(request)
            self.links.append(link := Link(client, request.transport, node))
            tasks = [asyncio.create_task(each) for each in (self._up(link), self._down(link), self._ping(link))]
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                task.cancel()
            link.transport.close()
            with contextlib.suppress(OSError):
                done.pop().result()
        return client

    async def _up(self, link: Link) -> None:
        async for message in link.client:
            frames, passed = [json.loads(line) for line in message.data.split("\n") if line], []
            self.batches.append(len(frames))
            for frame in frames:
                if "path" in frame:
                    link.requests[frame["id"]] = frame
                    self.keys.append(frame["headers"].get("Idempotency-Key", ""))
                if not link.is_cut and ("path" not in frame or await self.passes_request(link, frame)):
                    passed.append(frame)
            if passed:
                await link.node.send_str("\n".join(map(json.dumps, passed)))
            if link.is_cut:
                return

    async def _down(self, link: Link) -> None:
        async for message in link.node:
            passed = []
            for frame in map(json.loads, message.data.split("\n")):
                if not link.is_cut and ("id" not in frame or await self.passes_response(link, frame)):
                    passed.append(frame)
            await link.answer(passed)
            if link.is_cut:
                return

    async def _ping(self, link: Link) -> None:
        while True:
            await asyncio.sleep(1)
            await link.client.ping()


class FaultyProxy(FrameProxy):
    """Gives each entry of `faults` its fault, and delivers late copies of those calls to any node.

    With `before`, the connection breaks at the call's frame, and with `after` at its answer. The others strike a call
    whose caller waits for at most a second: with `held` it comes late, and with `mute` its answer is lost.
    """

    def __init__(self, nodes: list[str], token: str, faults: dict[str, str], chance: random.Random) -> None:
        super().__init__(nodes, token)
        self.faults, self.chance = dict(faults), chance
        self.copies: list[asyncio.Task[None]] = []
        self._late: list[Frame] = []
        self._struck: dict[tuple[Link, int], str] = {}

    async def passes_request(self, link: Link, frame: Frame) -> bool:
        if self._late and self.chance.random() < 0.1:
            self._deliver(self._late.pop(self.chance.randrange(len(self._late))))
        # With its deadline, a message could expire, and rightly have no effect.
        is_hasty = int(frame["headers"].pop("Meshnode-Deadline-Ms", 30_000)) <= 1000
        fault = self.faults.get(entry := frame["body"]["entry"])
        if fault is None or (fault in ("held", "mute") and not is_hasty):
            return True
        self._late.append(frame)
        self._struck[link, frame["id"]] = fault
        if fault in ("before", "after"):
            del self.faults[entry]
        link.is_cut = link.is_cut or fault == "before"
        return fault not in ("before", "held")

    async def passes_response(self, link: Link, frame: Frame) -> bool:
        fault = self._struck.get((link, frame["id"]))
        link.is_cut = link.is_cut or fault == "after"
        return fault is None

    async def deliver_all(self) -> None:
        while self._late:
            self._deliver(self._late.pop())
        await asyncio.gather(*self.copies)

    def _deliver(self, frame: Frame) -> None:
        async def send(node: str) -> None:
            async with self.session.post(node + frame["path"], json=frame["body"], headers=frame["headers"]) as answer:
                await answer.read()

        self.copies.append(asyncio.create_task(send(self.chance.choice(self.nodes))))
