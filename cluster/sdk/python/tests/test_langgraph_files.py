"""What a graph's nodes write below `/state` is there once, however often they execute."""

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from langgraph.graph import START, StateGraph
from langgraph.types import Command, RetryPolicy, interrupt

from graph_support import Log, check
from meshnode import AgentMesh, Context
from meshnode.langgraph import MeshSaver
from meshnode.testing import FakeNode, crash_at_every_step

LOG, COUNT = Path("/state/log"), Path("/state/count")


@pytest.fixture
def saver(mesh: AgentMesh) -> Iterator[MeshSaver]:
    with MeshSaver(mesh) as made:
        yield made


def append(text: str) -> None:
    with LOG.open("a") as file:
        file.write(text)


def count() -> None:
    COUNT.write_text(str(int(COUNT.read_text()) + 1 if COUNT.exists() else 1))


def beside(*nodes: Any, saver: MeshSaver, **options: Any) -> Any:
    builder = StateGraph(Log)
    for node in nodes:
        builder.add_node(node, **options).add_edge(START, node.__name__)
    return builder.compile(checkpointer=saver)


async def test_a_node_that_starts_over_writes_once(mesh: AgentMesh, saver: MeshSaver) -> None:
    @mesh.agent
    async def job(ctx: Context) -> list[Any]:
        async def asking(_: Log) -> None:
            append("a")
            count()
            await ctx.step("pause", int)
            append("b")
            interrupt("Go on?")

        async def other(_: Log) -> None:
            append("x")

        await beside(asking, other, saver=saver).ainvoke({"log": []})
        return ["".join(sorted(LOG.read_text())), COUNT.read_text()]

    check(await crash_at_every_step(mesh, job, answer=lambda _: True), ["abx", "1"])


async def test_a_next_try_writes_once_and_its_append_still_merges(mesh: AgentMesh, saver: MeshSaver) -> None:
    failures = [OSError(), OSError()]

    def work(_: Log) -> None:
        append("a")
        count()
        files["log"] = b"other "
        if failures:
            raise failures.pop()

    @mesh.agent
    async def job(ctx: Context) -> None:
        policy = RetryPolicy(initial_interval=0, jitter=False, retry_on=OSError)
        await beside(work, saver=saver, retry_policy=policy).ainvoke({"log": []})

    async with FakeNode(mesh) as node:
        files = node.files["job", None]
        files["count"] = b"5"
        await mesh.call(job)
    assert files == {"log": b"other a", "count": b"6"}


async def test_a_node_that_the_handler_resumes_writes_once(mesh: AgentMesh, saver: MeshSaver) -> None:
    def asking(_: Log) -> None:
        append("a")
        interrupt("Go on?")

    @mesh.agent
    async def job(ctx: Context) -> list[str]:
        graph, config = beside(asking, saver=saver), {"configurable": {"thread_id": ctx.run_id}}
        await graph.ainvoke({"log": []}, config)
        draft = LOG.read_text()
        await graph.ainvoke(Command(resume=True), config)
        return [draft, LOG.read_text()]

    saver.ask = False
    check(await crash_at_every_step(mesh, job), ["a", "a"])


async def test_a_replay_has_the_writes_of_a_graph_whose_error_was_caught(mesh: AgentMesh, saver: MeshSaver) -> None:
    @mesh.agent
    async def job(ctx: Context) -> str:
        async def failing(_: Log) -> None:
            append("a")
            await has_written.wait()
            raise ValueError("no")

        async def canceled(_: Log) -> None:
            append("x")
            has_written.set()
            await asyncio.Event().wait()

        has_written = asyncio.Event()
        with contextlib.suppress(ValueError):
            await beside(failing, canceled, saver=saver).ainvoke({"log": []})
        await ctx.now()
        return "".join(sorted(LOG.read_text()))

    check(await crash_at_every_step(mesh, job), "ax")
