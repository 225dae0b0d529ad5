"""Parallel interrupts, breakpoints and undo in a LangGraph."""

import asyncio
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from langchain_core.messages import AIMessage
from langgraph.func import entrypoint, task
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import interrupt

from graph_support import Log, check
from meshnode import AgentMesh, Context, MeshError, Question
from meshnode._mesh._local import serving_through
from meshnode.langgraph import MeshSaver
from meshnode.testing import FakeNode, crash_at_every_step

both_ways = pytest.mark.parametrize("is_async", [True, False])


@pytest.fixture
def saver(mesh: AgentMesh) -> Iterator[MeshSaver]:
    with MeshSaver(mesh) as made:
        yield made


async def call(graph: Any, input: Any, is_async: bool) -> Any:
    return await (graph.ainvoke(input) if is_async else asyncio.to_thread(graph.invoke, input))


def chain(**nodes: Any) -> Any:
    return StateGraph(Log).add_sequence(list(nodes.items())).add_edge(START, next(iter(nodes)))


def says(word: str) -> Any:
    return lambda _: {"log": [word]}


@both_ways
async def test_parallel_tools_get_their_own_answers(mesh: AgentMesh, saver: MeshSaver, is_async: bool) -> None:
    asked: list[str] = []

    def answer(question: Question) -> str:
        asked.append(question.prompt)
        return question.prompt.upper()

    @mesh.agent
    async def job() -> Any:
        turn = threading.Semaphore(0)

        def act(name: str) -> str:
            """The call that was answered last reaches its interrupt last."""
            is_last = name == (asked or ["wipe"])[-1]
            assert not is_last or turn.acquire(timeout=30)
            try:
                return str(interrupt(name))
            finally:
                if not is_last:
                    turn.release()

        builder = StateGraph(MessagesState).add_node("tools", ToolNode([act])).add_edge(START, "tools")
        calls = [{"name": "act", "args": {"name": name}, "id": name} for name in ("mail", "wipe")]
        state = await call(builder.compile(saver), {"messages": [AIMessage("", tool_calls=calls)]}, is_async)
        return [each.content for each in state["messages"][1:]]

    trials = await crash_at_every_step(mesh, job, effects=asked, answer=answer)
    check(trials, ["MAIL", "WIPE"])
    assert all(sorted(trial.effects) == ["mail", "wipe"] for trial in trials)


async def test_a_subgraph_that_blocks_the_loop_may_interrupt(mesh: AgentMesh, saver: MeshSaver) -> None:
    inner = chain(review=lambda _: {"log": [interrupt("Good?")]}).compile()

    async def outer(state: Log) -> Any:
        return inner.invoke(state)

    @mesh.agent
    async def job() -> Any:
        return await chain(outer=outer).compile(saver).ainvoke({"log": []})

    async with FakeNode() as node:
        served = await asyncio.to_thread(asyncio.run, _answered(mesh, node.socket))
    assert served == {"log": ["yes"]}


async def _answered(mesh: AgentMesh, socket: str) -> Any:
    """On a loop of its own, since the fake node must serve checkpoints meanwhile."""
    async with serving_through(mesh, socket):
        run = await mesh.start("job")
        await run.wait(30)
        await run.resume("yes")
        return await run.result(30)


@both_ways
async def test_no_crash_skips_a_breakpoint(mesh: AgentMesh, saver: MeshSaver, is_async: bool) -> None:
    asked: list[str] = []
    inner = chain(a=says("a"), b=says("b")).compile(interrupt_after="*")
    graph = chain(inner=inner, send=says("sent")).compile(saver, interrupt_before=["send"], interrupt_after=["send"])

    def answer(question: Question) -> bool:
        asked.append(question.prompt)
        return True

    @mesh.agent
    async def job() -> Any:
        return await call(graph, {"log": []}, is_async)

    trials = await crash_at_every_step(mesh, job, effects=asked, answer=answer)
    check(trials, {"log": ["a", "b", "sent"]})
    for trial in trials:
        assert trial.effects == ["Continue after a?", "Continue after b?", "Continue with send?"], trial


async def test_a_breakpoint_that_is_not_passed(mesh: AgentMesh, saver: MeshSaver) -> None:
    builder = chain(draft=says("drafted"), send=says("sent"))

    @mesh.agent
    async def job(thread: str | None) -> Any:
        config = {"configurable": {"thread_id": thread}}
        return await builder.compile(saver).ainvoke({"log": []}, config, interrupt_before=["send"])

    @mesh.agent
    async def hidden() -> Any:
        outer = chain(outer=lambda state: builder.compile(interrupt_before=["send"]).invoke(state))
        return await outer.compile(saver).ainvoke({"log": []})

    async with FakeNode(mesh):
        assert await mesh.call(job, "named") == {"log": ["drafted"]}
        run = await mesh.start(job)
        await run.wait()
        await run.resume(False)
        with pytest.raises(MeshError, match="was no"):
            await run.result()
        with pytest.raises(MeshError, match="inside the node 'outer' has stopped at a breakpoint"):
            await mesh.call(hidden)


@both_ways
@pytest.mark.parametrize("cancel_at", ["Inside?", "After?", None])
async def test_a_cancel_undoes_the_steps_of_nodes(
    mesh: AgentMesh, saver: MeshSaver, is_async: bool, cancel_at: str | None
) -> None:
    effects: list[str] = []

    @mesh.agent
    async def job(ctx: Context) -> None:
        def reserve(name: str) -> Log:
            ctx.blocking.with_options(undo=lambda _: effects.append(f"-{name}")).step("reserve", effects.append, name)
            effects.append("rest")
            return {"log": [name]}

        inner = chain(room=lambda _: reserve(interrupt("Which?")), log=lambda _: effects.append("plain")).compile()
        builder = chain(seat=lambda state: reserve(f"seat{len(state['log'])}"))
        builder.add_node("beside", lambda _: effects.append("plain")).add_edge(START, "beside").add_edge("beside", END)
        builder.add_sequence([("inner", inner), ("review", lambda _: {"log": [interrupt("Inside?")]})])
        builder.add_conditional_edges("seat", lambda state: "seat" if len(state["log"]) < 2 else "inner")
        await call(builder.compile(saver), {"log": []}, is_async)

        @entrypoint(checkpointer=saver)
        def workflow(names: list[str]) -> None:
            for name in names:
                task(reserve)(name).result()

        await call(workflow, ["car", "boat"], is_async and sys.version_info >= (3, 11))
        await ctx.ask_human("After?")

    async with FakeNode(mesh):
        run = await mesh.start(job)
        while (questions := (await run.wait()).questions) and questions[0].prompt != cancel_at:
            await run.resume("room")
        effects.clear()
        if cancel_at is None:
            await run.result()
            while [each async for each in saver.alist(None)]:
                await asyncio.sleep(0.01)
        else:
            await run.cancel()
            assert (await run.wait()).status == "canceled"
            assert effects == ["-boat", "-car"] * (cancel_at == "After?") + ["-room", "-seat1", "-seat0"]


async def test_a_tool_asks_while_another_waits_for_it(mesh: AgentMesh, saver: MeshSaver) -> None:
    effects: list[str] = []

    @mesh.agent
    async def job(ctx: Context) -> Any:
        paid = asyncio.Event()

        async def watch() -> str:
            effects.append("watch")
            await paid.wait()
            return "seen"

        async def act(name: str) -> str:
            """The node starts over while the step of the other call is in progress."""
            if name == "watch":
                effects.append("call")
                return await ctx.step("watch", watch)
            answer = interrupt(name)
            while effects.count("call") < 2:
                await asyncio.sleep(0)
            paid.set()
            return str(answer)

        builder = StateGraph(MessagesState).add_node("tools", ToolNode([act])).add_edge(START, "tools")
        calls = [{"name": "act", "args": {"name": name}, "id": name} for name in ("watch", "pay")]
        state = await call(builder.compile(saver), {"messages": [AIMessage("", tool_calls=calls)]}, True)
        return [each.content for each in state["messages"][1:]]

    async with FakeNode(mesh):
        run = await mesh.start(job)
        await run.wait()
        await run.resume("paid")
        assert await run.result() == ["seen", "paid"]
    assert effects.count("watch") == 1


@pytest.mark.parametrize("ask", [None, True])
async def test_a_guess_is_logged(mesh: AgentMesh, caplog: pytest.LogCaptureFixture, ask: bool | None) -> None:
    with MeshSaver(mesh, ask=ask) as saver:

        @mesh.agent(name=f"guess-{ask}".lower())
        async def job() -> Any:
            graph = chain(review=lambda _: interrupt("Good?")).compile(saver)
            await graph.ainvoke({"log": []}, {"configurable": {"thread_id": "named"}})

        async with FakeNode(mesh):
            await (await mesh.start(job)).wait()
    assert ("ask=False" in caplog.text) == (ask is None)


@both_ways
async def test_a_node_that_starts_over_keeps_its_steps(mesh: AgentMesh, saver: MeshSaver, is_async: bool) -> None:
    effects: list[str] = []

    def look_up(name: str, found: list[str]) -> None:
        effects.append(name)
        found.append(name)

    @mesh.agent
    async def job(ctx: Context) -> Any:
        def act(name: str) -> str:
            """Takes a step in a thread, and then asks."""
            found: list[str] = []
            ctx.blocking.step("look_up", look_up, name, found)
            return str(interrupt(name) + found[0])

        builder = StateGraph(MessagesState).add_node("tools", ToolNode([act])).add_edge(START, "tools")
        calls = [{"name": "act", "args": {"name": name}, "id": name} for name in "ab"]
        state = await call(builder.compile(saver), {"messages": [AIMessage("", tool_calls=calls)]}, is_async)
        return [each.content for each in state["messages"][1:]]

    async with FakeNode(mesh):
        run = await mesh.start(job)
        for _ in "ab":
            await run.resume((await run.wait()).questions[0].prompt.upper())
        assert await run.result() == ["Aa", "Bb"]
    assert sorted(effects) == ["a", "b"]


@both_ways
@pytest.mark.parametrize("is_changed", [True, False])
async def test_a_replay_has_the_files_of_finished_nodes(
    mesh: AgentMesh, saver: MeshSaver, is_async: bool, is_changed: bool
) -> None:
    def append(_: Log) -> None:
        with open("/state/log", "a") as file:
            file.write("a")

    graph = chain(
        append=append,
        read=lambda _: {"log": [Path("/state/draft").read_text()]},
        ask=lambda _: {"log": [interrupt("Add?")]},
    ).compile(checkpointer=saver)

    @mesh.agent
    async def edit(ctx: Context) -> None:
        log = (await call(graph, {"log": []}, is_async))["log"]
        await ctx.ask("Save?")
        Path("/state/draft").write_text("".join(log))

    async with FakeNode(mesh, park_after=0) as node:
        files = node.files["edit", None]
        files["draft"] = b"old"
        run = await mesh.start(edit)
        for _ in range(2):
            await run.wait()
            await node.settle()
            files["draft"] = b"other" if is_changed else b"old"
            await run.resume("+")
        if is_changed:
            with pytest.raises(MeshError, match="another run has changed /state/draft"):
                await run.result()
        else:
            await run.result()
    assert files == ({"draft": b"other"} if is_changed else {"draft": b"old+", "log": b"a"})
