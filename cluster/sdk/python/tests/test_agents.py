"""Shapes, contracts, the client's verbs, and the life of a worker."""

import asyncio
import contextlib
import enum
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any

import pytest
from pydantic import BaseModel, Field

from meshnode import (
    AgentContract,
    AgentMesh,
    AgentSpec,
    ChunkSequenceError,
    ConnectionFailed,
    Context,
    Handler,
    HandlerError,
    InputRequired,
    InvalidInput,
    InvalidOutput,
    InvocationMismatch,
    MeshError,
    MeshTimeout,
    NotAvailable,
    NotFound,
    SyncClient,
)
from meshnode.testing import Boundary, FakeNode


class Size(enum.Enum):
    SMALL = "small"


@dataclass
class Line:
    size: Size
    price: Decimal


class Basket(BaseModel):
    lines: list[Line]
    due: date = Field(default=date(2030, 1, 1), alias="dueOn")


async def test_the_signature_gives_the_shape(mesh: AgentMesh) -> None:
    class Local(BaseModel):
        title: str

    watched = asyncio.Event()

    @mesh.agent(AgentSpec(name="shop.responder", description="Adds up.", tags=["a", "b"]))
    async def responder(basket: Basket) -> "Local":
        return Local(title=f"{sum(line.price for line in basket.lines)} {basket.due.year}")

    @mesh.agent("shop.streamer", tags=["a"])
    async def streamer(count: int = 2) -> AsyncIterator[Line]:
        for number in range(count):
            yield Line(Size.SMALL, Decimal(number))

    @mesh.agent
    def trigger() -> int:
        """Counts."""
        return 7

    @mesh.agent("shopping")
    async def publisher() -> AsyncIterator[int]:
        return
        yield

    @mesh.agent
    async def watcher() -> None:
        watched.set()

    async with FakeNode(mesh):
        await watched.wait()
        assert {each.name: (each.invocable, each.streaming) for each in await mesh.catalog()} == {
            "shop.responder": (True, False),
            "shop.streamer": (True, True),
            "trigger": (True, False),
            "shopping": (False, True),
            "watcher": (False, False),
        }
        assert {(each.kind, each.workers) for each in await mesh.catalog(invocable=True)} == {("Function", 1)}
        assert [each.name for each in await mesh.catalog(channel="shop")] == ["shop.responder", "shop.streamer"]
        assert [each.name for each in await mesh.discover(tags=["a", "b"])] == ["shop.responder"]
        assert (await mesh.contract("trigger")).description == "Counts."

        basket = Basket(lines=[Line(Size.SMALL, Decimal("1.50"))], dueOn=date(2031, 1, 1))
        assert await mesh.call("shop.responder", basket) == {"title": "1.50 2031"}
        assert await mesh.call(responder, basket, returns=Local) == Local(title="1.50 2031")
        assert [chunk["price"] async for chunk in mesh.stream(streamer)] == ["0", "1"]
        assert await mesh.call(trigger, delivery="ephemeral") == 7
        for name, advice in (("shop.streamer", "use stream"), ("shopping", "subscribe"), ("watcher", "background")):
            with pytest.raises(InvocationMismatch, match=advice):
                await mesh.call(name)
        with pytest.raises(InvocationMismatch, match="use call"):
            await anext(mesh.stream(trigger))
        with pytest.raises(NotFound):
            await mesh.call("nobody")


def test_mistakes_in_a_declaration_are_reported_at_once(mesh: AgentMesh) -> None:
    def two(first: int, second: int) -> None: ...
    def opaque(lock: asyncio.Lock) -> None: ...
    def fine(text: str) -> None: ...

    with pytest.raises(TypeError, match="two inputs"):
        mesh.agent(two)
    with pytest.raises(TypeError, match="'opaque' has an annotation without a JSON Schema"):
        mesh.agent(opaque)
    with pytest.raises(ValueError, match="single dots"):
        mesh.agent("a..b")(fine)
    mesh.agent(fine)
    with pytest.raises(ValueError, match="already registered"):
        mesh.agent(fine)


def test_contracts_project_to_tools() -> None:
    schema = Basket.model_json_schema()
    contract = AgentContract(name="a.b", description="Adds.", input_schema=schema, output_schema=schema)
    assert contract.to_anthropic_tool() == {
        "name": "a_b",
        "description": "Adds.\nReturns: lines, dueOn.",
        "input_schema": schema,
    }
    assert contract.to_openai_tool()["function"]["parameters"] == schema
    strict = contract.to_openai_tool(api="responses", strict=True)["parameters"]
    assert strict["required"] == ["lines", "dueOn"]
    assert strict["properties"]["dueOn"] == {"type": ["string", "null"]}
    assert strict["$defs"]["Line"]["additionalProperties"] is False

    scalar = AgentContract(name="shout", input_schema={"type": "string"})
    assert scalar.to_tool_schema()["input_schema"]["properties"] == {"input": {"type": "string"}}
    assert scalar.tool_input({"input": "hi"}) == "hi"
    with pytest.raises(ValueError, match="cannot be a tool"):
        AgentContract(name="feed", invocable=False).to_tool_schema()


async def test_failures_are_typed_and_leave_the_worker_running(mesh: AgentMesh) -> None:
    @mesh.agent
    async def total(basket: Basket) -> int:
        return len(basket.lines)

    @mesh.agent
    async def broken(how: str) -> Any:
        if how == "exit":
            sys.exit(3)
        if how == "refuse":
            raise MeshError("out_of_stock", "none left", details={"left": 0})
        return object() if how == "object" else {}["\ud800"]  # type: ignore[index]

    async with FakeNode(mesh):
        with pytest.raises(InvalidInput, match="/lines/0/size"):
            await mesh.call(total, {"lines": [{"size": "huge", "price": 1}]})
        with pytest.raises(InvalidInput, match="/dueOn") as invalid:
            await mesh.call(total, {"lines": [], "dueOn": "soon"})
        assert invalid.value.details["errors"][0]["pointer"] == "/dueOn"
        with pytest.raises(InvalidInput, match="cannot be serialised"):
            await mesh.call(total, object())
        with pytest.raises(HandlerError) as failed:
            await mesh.call(broken, "lookup")
        assert (failed.value.type, failed.value.details["mro"][0]) == ("KeyError", "LookupError")
        assert (failed.value.traceback or "").splitlines()[1].endswith("in broken")
        with pytest.raises(HandlerError, match="SystemExit"):
            await mesh.call(broken, "exit")
        with pytest.raises(InvalidOutput, match="the output of 'broken'"):
            await mesh.call(broken, "object")
        with pytest.raises(MeshError) as refused:
            await mesh.call(broken, "refuse")
        assert (refused.value.code, refused.value.details["left"]) == ("out_of_stock", 0)
        assert await mesh.call(total, {"lines": []}) == 0


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (["ab", "c"], "ab|c|!"),
        (["a", "bcd"], "ab|c|d|!"),
        (["ab", "x"], None),
        (["a"], None),
    ],
)
async def test_a_stream_skips_what_a_replay_repeats(mesh: AgentMesh, second: list[str], expected: str | None) -> None:
    @mesh.agent
    async def writer(ctx: Context) -> AsyncIterator[str]:
        for text in ["ab", "c"] if ctx.attempt == 1 else second:
            yield text
        await ctx.step("end", int)
        if expected:
            yield "!"

    async with FakeNode(mesh, crash_at=Boundary("writer", "end#0", "before")):
        if expected:
            assert "|".join([chunk async for chunk in mesh.stream(writer)]) == expected
        else:
            with pytest.raises(ChunkSequenceError):
                [chunk async for chunk in mesh.stream(writer)]


async def test_a_call_reports_a_question_or_a_timeout_and_the_run_goes_on(mesh: AgentMesh) -> None:
    gate = asyncio.Event()

    @mesh.agent
    async def approve(ctx: Context) -> Any:
        await gate.wait()
        return await ctx.ask_human("Go?")

    async with FakeNode(mesh):
        with pytest.raises(MeshTimeout, match="idempotency_key='one'"):
            await mesh.call(approve, timeout=0.05, idempotency_key="one")
        gate.set()
        with pytest.raises(InputRequired, match="Go") as asked:
            await mesh.call(approve, idempotency_key="one")
        run = mesh.get_run(asked.value.request_id)
        await run.resume("yes")
        assert await run.result() == "yes"
        assert len([each async for each in mesh.runs()]) == 1


async def test_send_calls_back_and_agents_can_be_added_while_serving(mesh: AgentMesh) -> None:
    results: asyncio.Queue[Any] = asyncio.Queue()
    async with FakeNode(mesh):

        @mesh.agent
        async def invert(number: float) -> float:
            return 1 / number

        await mesh.send(invert, 4, on_reply=results.put)
        assert await results.get() == 0.25
        await mesh.send(invert, 0, on_error=results.put)
        assert (await results.get()).type == "ZeroDivisionError"


async def test_a_condition_gates_calls_and_sources(mesh: AgentMesh) -> None:
    class Switch:
        initial = False

        async def changes(self, mesh: AgentMesh) -> AsyncIterator[bool]:
            while True:
                yield await values.get()

    class Once:
        async def serve(self, mesh: AgentMesh, handler: Handler) -> None:
            try:
                log.put_nowait(await handler(1))
                await asyncio.Event().wait()
            finally:
                log.put_nowait("ended")

    values: asyncio.Queue[bool] = asyncio.Queue()
    log: asyncio.Queue[Any] = asyncio.Queue()

    @mesh.agent(active_when=Switch(), sources=[Once()])
    async def double(number: int) -> int:
        return 2 * number

    async with FakeNode(mesh) as node:
        for is_active, logged in ((True, 2), (False, "ended")):
            with pytest.raises(NotAvailable) if is_active else contextlib.nullcontext():
                assert await mesh.call(double, 2) == 4
            values.put_nowait(is_active)
            assert await log.get() == logged
            while bool(node.peers[0].inactive) == is_active:
                await asyncio.sleep(0.002)


async def test_a_worker_reconnects_and_its_runs_continue(mesh: AgentMesh) -> None:
    began = asyncio.Event()

    @mesh.agent
    async def patient(ctx: Context) -> int:
        began.set()
        if ctx.attempt == 1:
            await asyncio.Event().wait()
        return ctx.attempt

    async with FakeNode(mesh) as node:
        run = await mesh.start(patient)
        await began.wait()
        await node.disconnect()
        assert await run.result() == 2


async def test_closing_lets_the_current_step_end() -> None:
    began, gate = asyncio.Event(), asyncio.Event()

    async def slow() -> None:
        began.set()
        await gate.wait()

    async def two_steps(ctx: Context) -> None:
        await ctx.step("first", slow)
        await ctx.step("second", int)

    async with FakeNode() as node:
        mesh = AgentMesh(["unix:/nonexistent/api.sock", f"unix:{node.socket}"])
        mesh.agent(two_steps)
        await mesh.__aenter__()
        run = await mesh.start(two_steps)
        await began.wait()
        closing = asyncio.create_task(mesh.close())
        while not node.peers[0].is_draining:
            await asyncio.sleep(0.002)
        gate.set()
        await closing
        assert [key for _, key in node.executed] == ["first#0"]
        async with mesh:
            await run.result()
        assert [key for _, key in node.executed] == ["first#0", "second#0"]


async def test_a_missing_node_is_reported_at_once() -> None:
    mesh = AgentMesh(data="/nonexistent")
    with pytest.raises(ConnectionFailed, match=r"/nonexistent/api\.sock.*meshnode dev"):
        await mesh.call("anything")
    mesh.agent("length")(lambda text: len(text))
    with pytest.raises(ConnectionFailed, match=r"/nonexistent/api\.sock"):
        await mesh.__aenter__()


async def test_the_synchronous_client(mesh: AgentMesh) -> None:
    @mesh.agent
    async def spell(word: str) -> AsyncIterator[str]:
        for letter in word:
            yield letter

    def script(socket: str) -> None:
        with SyncClient(f"unix:{socket}") as client:
            assert [each.name for each in client.catalog()] == ["spell"]
            assert list(client.stream("spell", "ab")) == ["a", "b"]
            assert next(client.stream("spell", "xyz")) == "x"
            run = client.start("spell", "cd")
            assert run.result() == "cd"
            assert [each.name for each in run.events() if each.name != "chunk"] == [
                "started",
                "step",
                "step",
                "completed",
            ]
            with pytest.raises(NotFound):
                client.call("nobody")

    async with FakeNode(mesh) as node:
        await asyncio.to_thread(script, node.socket)
