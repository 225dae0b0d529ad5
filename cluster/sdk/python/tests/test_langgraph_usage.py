"""Each call of a LangChain model in a graph counts once."""

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest
from langchain_core.caches import InMemoryCache
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import interrupt

from meshnode import AgentMesh, BlockingContext, Budget, Context, MeshError
from meshnode.langgraph import MeshSaver
from meshnode.testing import FakeNode

TOKENS = 51


class Model(BaseChatModel):
    calls: int = 0
    model: str = "homemade"
    _llm_type = property(lambda _: "scripted")

    def _generate(self, *_: Any, **__: Any) -> ChatResult:
        self.calls += 1
        usage: Any = {"input_tokens": 10, "output_tokens": 41, "total_tokens": TOKENS}
        message = AIMessage("Hi", usage_metadata=usage, response_metadata={"model_name": self.model})
        return ChatResult(generations=[ChatGeneration(message=message)])


@pytest.fixture
def saver(mesh: AgentMesh) -> Iterator[MeshSaver]:
    with MeshSaver(mesh, ask=True) as made:
        yield made


def chain(*nodes: Any, saver: MeshSaver | None = None) -> Any:
    named = [(f"n{number}", node) for number, node in enumerate(nodes)]
    return StateGraph(MessagesState).add_sequence(named).add_edge(START, "n0").compile(checkpointer=saver)


async def tokens_of(run: Any) -> int:
    while (info := await run.wait()).questions:
        await run.resume(True)
    return int(info.usage.total_tokens)


@pytest.mark.parametrize("is_async", [True, False])
async def test_each_place_of_a_call_counts_once(mesh: AgentMesh, saver: MeshSaver, is_async: bool) -> None:
    model, cached = Model(), Model(cache=InMemoryCache())

    def plain(state: MessagesState) -> None:
        list(model.stream("a"))
        model.batch(["b", "c"])
        assert cached.invoke("d").text == cached.invoke("d").text

    def asking(state: MessagesState) -> None:
        model.invoke("again after the answer")
        interrupt("Go on?")

    def failing(state: MessagesState) -> None:
        model.invoke("in vain")
        raise ValueError("no")

    graph = chain(plain, chain(plain, asking), failing, saver=saver)

    async def in_loop(ctx: Context) -> None:
        await graph.ainvoke({"messages": []})

    def in_thread(ctx: BlockingContext) -> None:
        graph.invoke({"messages": []})

    mesh.agent(name="job")(in_loop if is_async else in_thread)
    async with FakeNode(mesh):
        run = await mesh.start("job")
        assert (await tokens_of(run), model.calls, cached.calls) == (10 * TOKENS, 9, 1)
        assert (await run.get()).status == "failed"


async def test_a_crash_at_any_step_counts_no_call_twice(mesh: AgentMesh, saver: MeshSaver) -> None:
    model = Model()

    @mesh.agent
    async def job(ctx: Context) -> None:
        async def direct(state: MessagesState) -> None:
            await model.ainvoke("a")

        async def in_step(state: MessagesState) -> None:
            await ctx.step("ask", lambda: model.invoke("b").text)

        await chain(direct, in_step, direct, saver=saver).ainvoke({"messages": []})
        await ctx.sleep(1)

    async with FakeNode(mesh) as node:
        assert await tokens_of(await mesh.start(job)) == 3 * TOKENS
        for boundary in list(node.boundaries):
            node.reset(crash_at=boundary)
            model.calls = 0
            tokens = await tokens_of(await mesh.start(job))
            # As with any step, a crash before the record loses the count of the call that it has interrupted.
            is_lost = boundary.moment != "after" and boundary.key.endswith(("usage#0", "ask#0")) and model.calls == 4
            assert tokens == (model.calls - is_lost) * TOKENS, boundary


async def test_a_budget_stops_a_graph_that_loops(mesh: AgentMesh, saver: MeshSaver) -> None:
    model = Model()

    async def think(state: MessagesState) -> None:
        await model.ainvoke("more")

    builder = StateGraph(MessagesState).add_node(think).add_edge(START, "think").add_edge("think", "think")

    @mesh.agent
    async def job(ctx: Context) -> None:
        await builder.compile(checkpointer=saver).ainvoke({"messages": []})

    async with FakeNode(mesh):
        with pytest.raises(MeshError) as raised:
            await asyncio.wait_for(mesh.call(job, budget=Budget(tokens=2 * TOKENS + 1)), 30)
    assert (raised.value.code, model.calls) == ("budget_exceeded", 3)


@pytest.mark.parametrize(
    ("options", "limit", "code", "calls"),
    [
        ({"model": "gpt-4o"}, 0.001, "budget_exceeded", 3),
        ({"metadata": {"meshnode_price": {"input": 100, "output": 1000}}}, 0.05, "budget_exceeded", 2),
        ({"metadata": {"meshnode_price": {"input": 0, "output": 0}}}, 0.05, None, 4),
        ({"metadata": {"meshnode_price": {"in": 1, "output": 1}}}, None, "handler_error", 0),
        ({}, 0.05, "invalid_input", 1),
        ({}, None, None, 4),
    ],
)
async def test_a_limit_on_cost_counts_a_model_or_refuses_it(
    mesh: AgentMesh, saver: MeshSaver, options: dict[str, Any], limit: float | None, code: str | None, calls: int
) -> None:
    model = Model(**options)

    async def think(state: MessagesState) -> None:
        await model.ainvoke("more")

    @mesh.agent
    async def job(ctx: Context) -> None:
        await chain(*[think] * 4, saver=saver).ainvoke({"messages": []})

    async with FakeNode(mesh):
        info = await (await mesh.start(job, budget=Budget(cost=limit))).wait()
    assert (info.error and info.error["code"], model.calls) == (code, calls)
