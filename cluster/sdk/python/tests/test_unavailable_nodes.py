"""How a worker with two nodes leaves the one that fails its health check."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator

import pytest
from aiohttp import web

from meshnode import AgentMesh, Context
from meshnode._worker import _worker
from meshnode.testing import FakeNode

pytestmark = pytest.mark.fake_only("it scripts the health checks")


class Checkout:
    """A worker whose `once` step waits for `gate`, and its two nodes."""

    def __init__(self) -> None:
        self.first, self.second = FakeNode(), FakeNode()
        self.began, self.gate, self.interrupted = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._failing: tuple[str, ...] = ()
        self.first.app.router.add_get("/readyz", self._check_first)
        self.second.app.router.add_get("/readyz", self._check_second)

    async def _check_first(self, request: web.Request) -> web.Response:
        return web.Response(status=503 if request.path_qs in self._failing else 200)

    async def _check_second(self, _: web.Request) -> web.Response:
        return web.Response()

    async def _charge(self) -> str:
        self.began.set()
        try:
            await self.gate.wait()
        except asyncio.CancelledError:
            self.interrupted.set()
            raise
        return "paid"

    @contextlib.asynccontextmanager
    async def failing(self, *paths: str) -> AsyncIterator[None]:
        """The first node fails these checks during the step. The block begins when the worker is at the second."""
        async with self.first, self.second:
            mesh = AgentMesh([f"unix:{self.first.socket}", f"unix:{self.second.socket}"])

            @mesh.agent
            async def pay(ctx: Context) -> str:
                return await ctx.step("charge", self._charge, once=True)

            async with mesh:
                await mesh.start(pay)
                await self.began.wait()
                self._failing = paths
                while not self.second.peers:
                    await asyncio.sleep(0.002)
                yield


@pytest.fixture(autouse=True)
def frequent_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_worker, "_CONNECTED_PERIOD_SECONDS", 0.01)


async def test_a_step_finishes_at_a_node_that_shuts_down_and_has_not_sent_drain() -> None:
    checkout = Checkout()
    async with checkout.failing("/readyz?connected=true", "/readyz"):
        checkout.gate.set()
        while checkout.first.peers:
            await asyncio.sleep(0.002)
    sent = [frame for sender, frame in checkout.first.frames if sender == "worker"]
    assert [json.loads(frame["value"]) for frame in sent if frame["type"] == "end"] == ["paid"]
    assert {"type": "drain"} in sent


async def test_a_step_at_a_node_that_is_not_ready_has_a_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_worker, "_UNREADY_DRAIN_SECONDS", 0.01)
    checkout = Checkout()
    async with checkout.failing("/readyz?connected=true", "/readyz"):
        await asyncio.wait_for(checkout.interrupted.wait(), 20)


async def test_a_step_at_a_node_that_is_cut_off_is_interrupted_without_a_drain() -> None:
    checkout = Checkout()
    async with checkout.failing("/readyz?connected=true"):
        await checkout.interrupted.wait()
        assert ("worker", {"type": "drain"}) not in checkout.first.frames
