"""The next try of a node's `RetryPolicy` repeats no effect."""

import asyncio
import contextlib
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from langgraph.graph import START, StateGraph
from langgraph.types import RetryPolicy, interrupt
from pydantic import BaseModel, Field

from graph_support import Log
from meshnode import AgentMesh, BlockingContext, Context, MeshError
from meshnode.langgraph import MeshSaver
from meshnode.testing import FakeNode

POLICY = RetryPolicy(initial_interval=0, jitter=False, retry_on=OSError)


@pytest.fixture
def saver(mesh: AgentMesh) -> Iterator[MeshSaver]:
    with MeshSaver(mesh) as made:
        yield made


def graph_of(node: Any, saver: MeshSaver) -> Any:
    builder = StateGraph(Log).add_node("work", node, retry_policy=POLICY)
    return builder.add_edge(START, "work").compile(checkpointer=saver)


async def test_the_next_try_keeps_answers(mesh: AgentMesh, saver: MeshSaver) -> None:
    effects: list[str] = []

    def effect(name: str, failures: int = 0) -> int:
        effects.append(name)
        if effects.count(name) <= failures:
            raise OSError(name)
        return len(effects)

    @mesh.actor("/log/{key}")
    class Logger:
        async def on_receive(self, message: str) -> int:
            return effect(message)

    @mesh.agent
    async def order(ctx: Context) -> Any:
        async def work(_: Log) -> Log:
            log = [await ctx.step("pay", lambda: effect("pay"), once=True), await ctx.call("/log/a", "call")]
            log += [await mesh.ask("/log/a", "request") for _ in range(2)]
            return {"log": [*log, await ctx.step("ship", lambda: effect("ship", 2))]}

        return (await graph_of(work, saver).ainvoke({"log": []}))["log"]

    async with FakeNode(mesh):
        assert await mesh.call(order) == [1, 2, 3, 4, 7]
    assert effects == ["pay", "call", "request", "request", "ship", "ship", "ship"]


@pytest.mark.parametrize("amounts", [[5, 5], [5, 6]])
async def test_a_plain_function_pays_once(mesh: AgentMesh, saver: MeshSaver, amounts: list[int]) -> None:
    paid: list[int] = []
    left = list(amounts)

    @mesh.agent
    def order(ctx: BlockingContext) -> None:
        def work(_: Log) -> None:
            ctx.step("pay", paid.append, left.pop(0), once=True)
            if left:
                raise OSError("the model is down")

        graph_of(work, saver).invoke({"log": []})

    async with FakeNode(mesh):
        if amounts == [5, 5]:
            await mesh.call(order)
        else:
            with pytest.raises(MeshError, match="earlier try"):
                await mesh.call(order)
    assert paid == [5]


async def test_a_replay_with_fewer_tries_pays_once(mesh: AgentMesh, saver: MeshSaver) -> None:
    events: list[str] = []

    @mesh.agent
    async def order(ctx: Context) -> None:
        async def work(_: Log) -> None:
            if not events:
                events.append("failure")
                raise OSError("the model is down")
            await ctx.step("pay", lambda: events.append("pay"), once=True)
            if "crash" not in events:
                events.append("crash")
                node.crash()
                await asyncio.Event().wait()

        await graph_of(work, saver).ainvoke({"log": []})

    async with FakeNode(mesh) as node:
        await mesh.call(order)
    assert events == ["failure", "pay", "crash"]


@pytest.mark.parametrize("way", ["call", "start"])
async def test_a_failed_run_continues(mesh: AgentMesh, saver: MeshSaver, way: str) -> None:
    runs: list[str] = []
    paid: list[str] = []
    outputs: list[int] = []

    @mesh.agent
    async def flaky(ctx: Context) -> int:
        await ctx.step("pay", lambda: paid.append(ctx.run_id), once=True)
        runs.append(ctx.run_id)
        if len(runs) == 1:
            raise ValueError("not yet")
        return len(runs)

    async def output() -> Any:
        return await (mesh.call(flaky) if way == "call" else (await mesh.start(flaky)).result())

    @mesh.agent
    async def order(ctx: Context) -> None:
        async def work(_: Log) -> None:
            try:
                outputs.append(await output())
            except MeshError as error:
                raise OSError from error
            if len(outputs) == 1:
                raise OSError

        await graph_of(work, saver).ainvoke({"log": []})

    async with FakeNode(mesh):
        await mesh.call(order)
    assert (outputs, len(paid)) == ([2, 2], 1)


async def test_a_request_with_a_new_key_of_its_own_is_new(mesh: AgentMesh, saver: MeshSaver) -> None:
    answers: list[int] = []

    @mesh.actor("/log/{key}")
    class Counter:
        async def on_receive(self, message: str) -> int:
            return len(answers)

    @mesh.agent
    async def order(ctx: Context) -> None:
        async def work(_: Log) -> None:
            answers.append(await mesh.ask("/log/a", "poll", idempotency_key=f"try-{len(answers)}"))
            if len(answers) < 3:
                raise OSError

        await graph_of(work, saver).ainvoke({"log": []})

    async with FakeNode(mesh):
        await mesh.call(order)
    assert answers == [0, 1, 2]


@pytest.mark.parametrize("way", ["child", "actor", "request"])
async def test_the_next_try_does_not_send_a_new_generated_id(mesh: AgentMesh, saver: MeshSaver, way: str) -> None:
    booked: list[Any] = []

    class Entry(BaseModel):
        id: uuid.UUID = Field(default_factory=uuid.uuid4)

    @mesh.agent
    async def book(entry: dict[str, str]) -> None:
        booked.append(entry)

    @mesh.actor("/books/{key}")
    class Books:
        async def on_receive(self, entry: dict[str, str]) -> None:
            booked.append(entry)

    @mesh.agent
    async def order(ctx: Context) -> None:
        async def work(_: Log) -> None:
            send: Any = mesh.ask if way == "request" else ctx.call
            await send("book" if way == "child" else "/books/a", Entry())
            raise OSError

        await graph_of(work, saver).ainvoke({"log": []})

    async with FakeNode(mesh):
        with pytest.raises(MeshError, match="other generated defaults"):
            await mesh.call(order)
    assert len(booked) == 1


async def test_a_cancel_undoes_the_steps_of_every_try(mesh: AgentMesh, saver: MeshSaver) -> None:
    names, undone = ["seat", "room"], list[str]()

    @mesh.agent
    async def trip(ctx: Context) -> None:
        async def work(_: Log) -> None:
            for name in "seat", "room", "car":
                await ctx.with_options(undo=lambda result: undone.append(result)).step(name, str, name, once=True)
                with contextlib.suppress(ValueError):
                    names.remove(name)
                    raise OSError
            interrupt("Go on?")

        await graph_of(work, saver).ainvoke({"log": []})

    async with FakeNode(mesh):
        run = await mesh.start(trip)
        assert (await run.wait()).questions
        await run.cancel()
        assert (await run.wait()).status == "canceled"
    assert undone == ["car", "room", "seat"]
