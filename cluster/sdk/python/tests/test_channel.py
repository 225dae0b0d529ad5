"""A client's WebSocket, against servers that refuse it, fall silent or break off."""

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from meshnode import ConnectionFailed, MeshTimeout
from meshnode._network import _channel, _slots
from meshnode._network._address import Address
from meshnode._network._http import Transport
from step_support import until

Frame = dict[str, Any]


class Node:
    """Over HTTP it answers "http". On a socket it sends what `answer` returns for each request, and no pings."""

    def __init__(self, answer: Callable[[Frame], list[Frame]] = lambda _: [{"status": 200, "body": "socket"}]) -> None:
        self.answer, self.accepts, self.upgrades = answer, True, 0
        self.frames: list[Frame] = []
        self.sockets: list[web.WebSocketResponse] = []

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.path != "/v1/connect":
            return web.json_response("http")
        self.upgrades += 1
        if not self.accepts:
            return web.Response(status=404)
        self.sockets.append(socket := web.WebSocketResponse())
        await socket.prepare(request)
        async for message in socket:
            for frame in map(json.loads, message.data.split("\n")):
                self.frames.append(frame)
                for answer in self.answer(frame) if "path" in frame else []:
                    await socket.send_json({"id": frame["id"], **answer})
        return socket


@contextlib.asynccontextmanager
async def serving(*nodes: Node) -> AsyncIterator[Transport]:
    async with contextlib.AsyncExitStack() as exits:
        servers = [await exits.enter_async_context(RawTestServer(node.serve)) for node in nodes]
        transport = Transport(lambda: [Address(f"http://127.0.0.1:{server.port}") for server in servers])
        exits.push_async_callback(transport.close)
        yield transport


async def test_a_refused_upgrade_is_tried_again_after_a_minute() -> None:
    node = Node()
    node.accepts = False
    async with serving(node) as transport:
        assert [*await asyncio.gather(transport.get("/a"), transport.get("/a"))] == ["http", "http"]
        node.accepts = True
        assert (await transport.get("/a"), node.upgrades) == ("http", 1)
        (channel,) = (await transport._pool())._channels.values()
        channel.refused_until -= 60
        assert (await transport.get("/a"), node.upgrades) == ("socket", 2)


async def test_a_silent_node_is_left_except_by_what_cannot_be_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_channel, "_SILENCE_SECONDS", 2)
    frozen = Node(lambda _: [])
    async with serving(frozen, Node()) as transport:
        once = asyncio.create_task(transport.request("POST", "/once", repeatable=False))
        await until(lambda: frozen.frames)
        assert await transport.get("/a") == "socket"
        await frozen.sockets[0].send_json({"id": frozen.frames[0]["id"], "status": 200, "body": "late"})
        assert (await once).json() == "late"
        await until(lambda: frozen.sockets[0].closed)


async def test_a_blocked_loop_is_no_silence(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_channel, "_SILENCE_SECONDS", 3)

    def block(_: Frame) -> list[Frame]:
        time.sleep(3.2)
        return [{"status": 200, "body": 1}]

    async with serving(node := Node(block)) as transport:
        assert (await transport.get("/a"), node.upgrades, len(node.frames)) == (1, 1, 1)


async def test_a_timeout_and_a_cancel_hang_up_and_an_idle_connection_closes(monkeypatch: pytest.MonkeyPatch) -> None:
    async with serving(node := Node(lambda _: [])) as transport:
        canceled = asyncio.create_task(transport.get("/a"))
        await until(lambda: node.frames)
        with pytest.raises(MeshTimeout) as caught:
            await transport.request("GET", "/b", timeout=0.1)
        assert "accepted" not in caught.value.details
        canceled.cancel()
        await until(lambda: len(node.frames) == 4)
        assert node.frames[2:] == [{"id": node.frames[index]["id"], "cancel": True} for index in (1, 0)]
        monkeypatch.setattr(_channel, "_IDLE_SECONDS", 0)
        await until(lambda: node.sockets[0].closed)


async def test_a_body_in_parts_is_confirmed_and_a_broken_one_is_no_result() -> None:
    def answer(frame: Frame) -> list[Frame]:
        parts: list[Frame] = [{"text": "é", "more": True}, {"base64": "/w==", "more": True}] * 8
        return [{"status": 200, "more": True}, *parts, {"broken": True} if frame["path"] == "/broken" else {}]

    async with serving(node := Node(answer)) as transport:
        assert (await transport.request("GET", "/a")).body == ("é".encode() + b"\xff") * 8
        await until(lambda: sum(frame.get("read", 0) for frame in node.frames) == 16)
        with pytest.raises(ConnectionFailed, match="broken the response off"):
            await transport.request("POST", "/broken", repeatable=False)


def test_slots_are_reused_only_after_an_answer_and_a_new_id_follows_the_last() -> None:
    slots = _slots.Slots()
    client, second = slots.take("/a").client, slots.take("/a")
    slots.finish(second, True)
    assert slots.take("/a").key == f"~{client}.1.2"
    slots.finish(second, False)
    third, *_, last, new = (slots.take("/a") for _ in range(65_535))
    assert (third.key, last.key, new.index) == (f"~{client}.2.1", f"~{client}.65535.1", 0)
    assert new.client != client


def test_an_actor_gets_its_own_slot_again_and_the_actors_beyond_a_limit_share_one() -> None:
    slots = _slots.Slots()

    def call(actor: int) -> int:
        slots.finish(slot := slots.take(f"/a/{actor}"), True)
        return slot.index

    for _ in range(2):
        assert [call(actor) for actor in range(100)] == [*range(65), *[0] * 35]


def test_slots_have_a_random_id_also_while_the_clock_is_at_zero(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "time", lambda: 0.0)
    assert _slots.Slots().take("/a").key != _slots.Slots().take("/a").key
