"""LangGraph inside an agent, with the real package."""

import asyncio
import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langgraph.func import entrypoint, task
from langgraph.graph import END, START, StateGraph
from langgraph.prebuilt import create_react_agent
from langgraph.pregel import Pregel
from langgraph.types import Command, interrupt

import meshnode.langgraph
from graph_support import Log, check
from meshnode import AgentMesh, BlockingContext, Context, MeshError
from meshnode.langgraph import MeshSaver
from meshnode.testing import FakeNode, crash_at_every_step


@pytest.fixture
def saver(mesh: AgentMesh) -> Iterator[MeshSaver]:
    with MeshSaver(mesh, ask=True) as made:
        yield made


async def test_a_loop_continues_from_its_checkpoint_with_the_right_steps(mesh: AgentMesh, saver: MeshSaver) -> None:
    effects: list[str] = []

    @mesh.agent
    async def order(ctx: Context) -> list[Any]:
        def pay(state: Log) -> Log:
            effects.append("pay")
            return {"log": ["paid"]}

        async def ship(state: Log) -> Log:
            return {"log": [await ctx.chat("small", str(len(state["log"])))]}

        builder = StateGraph(Log).add_node(pay).add_node(ship).add_edge(START, "pay").add_edge("pay", "ship")
        builder.add_conditional_edges("ship", lambda state: END if len(state["log"]) % 4 == 0 else "ship")
        graph = builder.compile(checkpointer=saver)
        config: Any = {"configurable": {"thread_id": ctx.run_id}}
        logs = [(await graph.ainvoke({"log": [text]}, config))["log"] for text in "ab"]
        await ctx.sleep(1)
        return logs

    trials = await crash_at_every_step(
        mesh, order, effects=effects, replies=lambda request: "#" + request.messages[0]["content"]
    )
    first = ["a", "paid", "#2", "#3"]
    check(trials, [first, [*first, "b", "paid", "#6", "#7"]])
    assert not any(trial.repeated_effects for trial in trials)


@pytest.mark.parametrize("agent", ["awaiting", "blocking", "streaming"])
async def test_interrupts_become_questions(mesh: AgentMesh, saver: MeshSaver, agent: str) -> None:
    effects: list[str] = []

    def graph(ctx: BlockingContext) -> Any:
        def twice(state: Log) -> Log:
            ctx.step("draft", effects.append, "draft")
            return {"log": [interrupt("first"), interrupt({"n": 2})]}

        inner = StateGraph(Log).add_node("review", lambda _: {"log": [interrupt("inner")]}).add_edge(START, "review")
        builder = StateGraph(Log).add_node(twice).add_node("within", inner.compile())
        return builder.add_edge(START, "twice").add_edge(START, "within").compile(checkpointer=saver)

    @mesh.agent
    async def awaiting(ctx: Context) -> Any:
        return await graph(ctx.blocking).ainvoke({"log": []})

    @mesh.agent
    def blocking(ctx: BlockingContext) -> Any:
        return graph(ctx).invoke({"log": []}, version="v2").value

    @mesh.agent
    async def streaming(ctx: Context) -> Any:
        chunks = graph(ctx.blocking).astream({"log": []}, stream_mode=["values"], subgraphs=True)
        return [data async for namespace, _, data in chunks if not namespace][-1]

    trials = await crash_at_every_step(mesh, agent, effects=effects, answer=lambda question: question.prompt.upper())
    check(trials, {"log": ["FIRST", '{"N": 2}', "INNER"]})


async def test_a_handler_may_answer_interrupts_itself(mesh: AgentMesh) -> None:
    with MeshSaver(mesh) as saver:
        builder = StateGraph(Log).add_node("twice", lambda _: {"log": [interrupt("a"), interrupt("b")]})
        graph = builder.add_edge(START, "twice").compile(checkpointer=saver)

        @mesh.agent
        async def manual(ctx: Context) -> Any:
            config: Any = {"configurable": {"thread_id": ctx.run_id}}
            state = await graph.ainvoke({"log": []}, config)
            while "__interrupt__" in state:
                answer = await ctx.ask_human(f"Own {state['__interrupt__'][0].value}")
                state = await graph.ainvoke(Command(resume=answer), config)
            return state

        trials = await crash_at_every_step(mesh, manual, answer=lambda question: question.prompt)
    check(trials, {"log": ["Own a", "Own b"]})


async def test_a_failure_that_the_handler_catches_is_replayed(mesh: AgentMesh, saver: MeshSaver) -> None:
    effects: list[str] = []

    @task
    def fail() -> None:
        effects.append("try")
        raise KeyError("stock")

    @entrypoint(checkpointer=saver)
    def workflow(_: str) -> None:
        fail().result()

    @mesh.agent
    def order(ctx: BlockingContext) -> Any:
        try:
            return workflow.invoke("tea")
        except KeyError as error:
            return ctx.ask_human(error.args[0])

    trials = await crash_at_every_step(mesh, order, effects=effects, answer=lambda question: question.prompt)
    assert {trial.output for trial in trials} == {"stock"}
    assert not any(trial.repeated_effects for trial in trials if trial.crash and trial.crash.key == "ask#0")


@pytest.mark.filterwarnings("ignore:create_react_agent")
async def test_create_react_agent(mesh: AgentMesh, saver: MeshSaver) -> None:
    effects: list[str] = []

    class Model(BaseChatModel):
        _llm_type = property(lambda _: "scripted")

        def bind_tools(self, *_: Any, **__: Any) -> Any:
            return self

        def _generate(self, messages: Any, *_: Any, **__: Any) -> ChatResult:
            effects.append(f"model {len(messages)}")
            calls = [{"name": "refund", "args": {"order": n}, "id": f"c{len(messages)}{n}"} for n in (1, 2)]
            texts = " ".join(each.content for each in messages if each.type == "tool")
            reply = AIMessage(texts) if messages[-1].type == "tool" else AIMessage("", tool_calls=calls)
            return ChatResult(generations=[ChatGeneration(message=reply)])

    def refund(order: int) -> str:
        """Refunds an order."""
        if interrupt(f"Refund {order}?"):
            effects.append(f"refund {order}")
            return "yes"
        return "no"

    agent = create_react_agent(Model(), [refund], checkpointer=saver)

    @mesh.agent
    async def support(text: str, ctx: Context) -> str:
        config: Any = {"configurable": {"thread_id": ctx.session or ctx.run_id}}
        return str((await agent.ainvoke({"messages": [("user", text)]}, config))["messages"][-1].content)

    check(await crash_at_every_step(mesh, support, "Hi", effects=effects, answer=lambda q: "1" in q.prompt), "yes no")
    async with FakeNode(mesh):
        for expected in ("no no", "no no no no"):
            run = await mesh.start(support, "Hi", session="ann")
            while questions := (await run.wait()).questions:
                await run.resume(False, question=questions[0])
            assert await run.result() == expected


async def test_other_ways_to_call_a_graph(mesh: AgentMesh, saver: MeshSaver) -> None:
    effects: list[str] = []

    @task
    async def fetch(run: str, number: int) -> str:
        return await contexts[run].step("fetch", str, number)

    @entrypoint(checkpointer=saver)
    async def workflow(run: str) -> list[str]:
        return [*await asyncio.gather(fetch(run, 1), fetch(run, 2)), interrupt("more")]

    def pay(state: Log) -> Log:
        effects.append("pay")
        return {"log": ["paid"]}

    graph = StateGraph(Log).add_node(pay).add_edge(START, "pay").compile(checkpointer=saver)
    contexts: dict[str, Context] = {}

    @mesh.agent
    async def mixed(ctx: Context) -> list[Any]:
        contexts[ctx.run_id] = ctx
        config: Any = {"configurable": {"thread_id": ctx.run_id}}
        async for event in graph.astream_events({"log": []}, config, version="v2"):
            await ctx.progress(event["event"])
        return [(await graph.aget_state(config)).values, await workflow.ainvoke(ctx.run_id)]

    trials = await crash_at_every_step(mesh, mixed, effects=effects, answer=lambda question: question.prompt)
    check(trials, [{"log": ["paid"]}, ["1", "2", "more"]])


def paying(saver: MeshSaver, effects: list[str]) -> Any:
    def pay(state: Log) -> Log:
        effects.append("pay")
        return {"log": ["paid"]}

    def ship(state: Log) -> Log:
        return {"log": [] if state["log"][-2] == "now" else [interrupt("Ship?")]}

    builder = StateGraph(Log).add_node(pay).add_node(ship)
    return builder.add_edge(START, "pay").add_edge("pay", "ship").compile(checkpointer=saver)


async def test_a_thread_id_may_differ_in_each_execution(mesh: AgentMesh, saver: MeshSaver) -> None:
    effects: list[str] = []
    graph = paying(saver, effects)

    @mesh.agent
    async def order(ctx: Context) -> Any:
        config = {"configurable": {"thread_id": str(uuid.uuid4())}}
        await graph.ainvoke({"log": ["later"]}, config)
        await ctx.sleep(1)
        return (await graph.aget_state(config)).values

    trials = await crash_at_every_step(mesh, order, effects=effects, answer=lambda _: "yes")
    check(trials, {"log": ["later", "paid", "yes"]})
    assert not any(trial.repeated_effects for trial in trials)


@pytest.mark.parametrize("crashes", [False, True])
async def test_another_run_may_use_the_thread_meanwhile(mesh: AgentMesh, saver: MeshSaver, crashes: bool) -> None:
    effects: list[str] = []
    graph = paying(saver, effects)

    @mesh.agent
    async def order(when: str) -> Any:
        return (await graph.ainvoke({"log": [when]}, {"configurable": {"thread_id": "ann"}}))["log"]

    async with FakeNode(mesh) as node:
        run = await mesh.start(order, "later")
        await run.wait()
        await mesh.call(order, "now")
        if crashes:
            node.crash()
        await run.resume("yes")
        assert (await run.result(), effects) == (["later", "paid", "yes"], ["pay", "pay"])


async def test_a_call_without_a_thread_asks_and_leaves_nothing(mesh: AgentMesh) -> None:
    with MeshSaver(mesh) as saver:
        graph = paying(saver, [])

        @mesh.agent
        async def order(ctx: Context) -> Any:
            return (await graph.ainvoke({"log": ["later"]}, {"configurable": {"thread_id": ctx.session}}))["log"]

        async with FakeNode(mesh):
            for _ in range(2):
                run = await mesh.start(order)
                await run.wait()
                await run.resume("yes")
                assert await run.result() == ["later", "paid", "yes"]
            assert [each async for each in saver.alist(None)] == []


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        ("state['__interrupt__'][0].value", "Ship?"),
        ("(await graph.aget_state(config)).interrupts[0].value", "Ship?"),
        ("(await graph.ainvoke(Command(resume='own'), config))['log'][-1]", "own"),
        ("state['log'][-1]", "asked"),
    ],
)
async def test_code_without_a_file_keeps_the_interrupts_that_it_handles(
    mesh: AgentMesh, result: str, expected: str
) -> None:
    with MeshSaver(mesh) as saver:
        names = {"graph": paying(saver, []), "config": {"configurable": {"thread_id": "t"}}, "Command": Command}
        body = f"state = await graph.ainvoke({{'log': ['later']}}, config); return {result}"
        exec(f"async def order() -> str: {body}", names)
        mesh.agent(names["order"])
        async with FakeNode(mesh):
            run = await mesh.start("order")
            if (await run.wait()).questions:
                await run.resume("asked")
            assert await run.result() == expected


def test_a_renamed_key_is_refused_and_langgraph_stays_as_it_is(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("langgraph._internal._constants.CONFIG_KEY_TASK_ID", "other")
    before = Pregel.stream
    assert "CONFIG_KEY_TASK_ID" in str(meshnode.langgraph._install_hooks())
    assert Pregel.stream is before


async def test_a_version_without_the_hooks_fails_only_runs(
    mesh: AgentMesh, saver: MeshSaver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("langgraph.pregel._runner.run_with_retry")
    monkeypatch.setattr(meshnode.langgraph, "_hook_failure", meshnode.langgraph._install_hooks())
    graph, config = paying(saver, []), {"configurable": {"thread_id": "t"}}

    @mesh.agent
    async def order() -> Any:
        return await graph.ainvoke({"log": ["now"]}, config)

    async with FakeNode(mesh):
        assert await graph.ainvoke({"log": ["now"]}, config) == {"log": ["now", "paid"]}
        with pytest.raises(MeshError, match="pip install 'langgraph"):
            await mesh.call(order)
