"""Virtual actors."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from meshnode import (
    Actor,
    ActorCall,
    ActorContext,
    AfterIdle,
    AfterMessage,
    AgentMesh,
    HandlerError,
    MeshError,
    OneTime,
    RestartBudget,
    method,
)
from meshnode.testing import FakeNode


async def test_state_commits_only_with_a_successful_turn(mesh: AgentMesh) -> None:
    @mesh.actor("/carts/{user}")
    class Cart:
        def on_started(self, ctx: ActorContext) -> None:
            ctx.state.setdefault("owner", ctx.params["user"])

        async def on_receive(self, item: str, ctx: ActorContext) -> dict[str, Any]:
            if item == "clear":
                del ctx.state["items"]
            else:
                ctx.state.setdefault("items", []).append(item)
            if item == "poison":
                raise ValueError("not for sale")
            if item == "object":
                ctx.state["bad"] = object()
            return {key: ctx.state[key] for key in ("owner", "items") if key in ctx.state}

    async with FakeNode(mesh) as node:
        with pytest.raises(HandlerError, match="is invalid"):
            await mesh.ask("/carts/ann lee", 5)
        assert await mesh.ask("/carts/ann lee", "tea") == {"owner": "ann lee", "items": ["tea"]}
        for item, reason in (("poison", "ValueError: not for sale"), ("object", "the state 'bad'")):
            with pytest.raises(HandlerError, match=reason):
                await mesh.ask("/carts/ann lee", item)
        assert (await mesh.ask("/carts/ann lee", "jam"))["items"] == ["tea", "jam"]
        assert [frame["set"] for _, frame in node.frames if "set" in frame][-1] == {"items": ["tea", "jam"]}
        await node.disconnect()
        assert (await mesh.ask("/carts/ann lee", "egg"))["items"] == ["tea", "jam", "egg"]
        await mesh.ask("/carts/ann lee", "clear")
        assert node.actors["/carts/ann%20lee"].state == {"owner": "ann lee"}


async def test_failures_restart_the_instance_within_its_budget(mesh: AgentMesh) -> None:
    log = []
    budget = RestartBudget(1, decide=lambda error: "resume" if isinstance(error, KeyError) else "restart")

    @mesh.actor("/fragile/{key}", restarts=budget)
    class Fragile:
        def on_started(self) -> None:
            log.append("started")

        def on_stopped(self) -> None:
            log.append("stopped")

        def on_restart(self, error: Exception) -> None:
            log.append(f"restart {error}")

        def on_receive(self, message: str) -> None:
            if message != "fine":
                raise {"resume": KeyError, "refuse": MeshError}.get(message, ValueError)(message)

    async with FakeNode(mesh) as node:
        for message in ("resume", "refuse", "one", "two"):
            with pytest.raises(HandlerError, match=message):
                await mesh.ask("/fragile/a", message)
        await mesh.ask("/fragile/a", "fine")
        assert log == ["started", "stopped", "restart one", "started", "stopped", "started"]
        assert [frame["error"]["message"] for _, frame in node.frames if "error" in frame] == ["ValueError: two"]


@pytest.mark.parametrize(("policy", "turns"), [(OneTime(), 1), (AfterMessage("bye"), 2), (AfterIdle(0.3), 3)])
async def test_stop_policies(mesh: AgentMesh, policy: Any, turns: int) -> None:
    lives: asyncio.Queue[int] = asyncio.Queue()

    @mesh.actor("/brief/{key}", stop=policy)
    class Brief:
        turns = 0

        async def on_receive(self) -> None:
            self.turns += 1

        async def on_stopped(self) -> None:
            lives.put_nowait(self.turns)

    async with FakeNode(mesh):
        for message in ("hi", "bye", "again"):
            await mesh.ask("/brief/a", message)
        assert await lives.get() == turns


async def test_timers_replies_and_middleware(mesh: AgentMesh) -> None:
    log: asyncio.Queue[Any] = asyncio.Queue()

    def wrap(mark: str) -> Any:
        async def middleware(ctx: ActorContext, message: str, next: Callable[[str], Awaitable[str]]) -> str:
            return await next(message + mark) + mark

        return middleware

    @mesh.actor("/echo/{key}", middleware=[wrap("1"), wrap("2")])
    class Echo:
        async def on_receive(self, message: str) -> str:
            return message + "."

    @mesh.actor("/alarm/{key}")
    class Alarm:
        async def on_receive(self, message: str, ctx: ActorContext) -> None:
            ctx.set_timer("ring", message, after=60)
            ctx.set_timer("never", after=30)
            ctx.cancel_timer("never")

        async def on_timer(self, name: str, body: str, ctx: ActorContext) -> None:
            ctx.send("/echo/a", body, ask=True, ref=name)

        async def on_reply(self, body: str, ctx: ActorContext) -> None:
            log.put_nowait((ctx.ref, body))

    async with FakeNode(mesh) as node:
        await mesh.ask("/alarm/a", "up")
        node.advance(60)
        assert await log.get() == ("ring", "up12.21")


async def test_an_actor_that_cannot_start_fails_its_message(mesh: AgentMesh) -> None:
    @mesh.actor("/broken/{key}")
    class Broken:
        def on_started(self) -> None:
            raise OSError("no database")

        def on_receive(self) -> None: ...

    with pytest.raises(TypeError, match="needs a method on_receive"):
        mesh.actor("/empty/{key}")(dict)
    async with FakeNode(mesh):
        with pytest.raises(HandlerError, match="no database"):
            await mesh.ask("/broken/a")


async def test_a_call_is_sent_with_the_arguments_that_it_has_by_then(mesh: AgentMesh) -> None:
    @mesh.actor("/echoes/{name}")
    class Echo(Actor):
        @method
        async def echo(self, items: list[Any]) -> list[Any]:
            return items

    async with FakeNode(mesh):
        call = ActorCall("/echoes/a", "echo", {"items": (items := [1])})
        items.append(2)
        assert await mesh.ask(call) == [1]
        call.args["items"].append(3)
        assert await mesh.ask(call) == [1, 3]
