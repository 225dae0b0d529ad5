"""The pydantic-ai adapter, with the real package and its test models."""

import asyncio
import contextlib
import functools
import json
import sqlite3
from collections.abc import AsyncIterable, AsyncIterator
from dataclasses import dataclass, field
from typing import Any

import pytest
from pydantic import BaseModel
from pydantic_ai import Agent, ModelHTTPError, ModelRetry, RunContext
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.messages import ModelMessage, ModelResponse, TextPart, ToolReturnPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel
from pydantic_ai.models.test import TestModel
from pydantic_ai.usage import RequestUsage

from meshnode import AgentMesh, Budget, BudgetExceeded, Context
from meshnode.pydantic_ai import MeshDurability, ask_for_approval
from meshnode.testing import FakeNode, crash_at_every_step


def weather_model(effects: list[str]) -> FunctionModel:
    """Asks for the weather of two cities at once, and then repeats what it was told."""

    async def stream(messages: list[ModelMessage], _: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
        effects.append(f"model {len(messages)}")
        if len(messages) == 1:
            yield {n: DeltaToolCall("weather", json.dumps({"city": city})) for n, city in enumerate(["Oslo", "Rome"])}
        for part in messages[-1].parts:
            if isinstance(part, ToolReturnPart):
                yield f"{part.content}. "

    return FunctionModel(stream_function=stream)


def serve(mesh: AgentMesh, agent: Agent[Any, Any]) -> None:
    @mesh.agent
    async def ask(question: str) -> Any:
        return (await agent.run(question)).output


async def test_a_crash_repeats_only_the_step_that_was_not_recorded(mesh: AgentMesh) -> None:
    effects: list[str] = []
    agent = Agent(weather_model(effects), name="guide", capabilities=[MeshDurability()])
    serve(mesh, agent)

    @agent.tool_plain
    async def weather(city: str) -> str:
        if city == "Oslo":
            await asyncio.sleep(0.02)  # The calls end in another order than they began.
        effects.append(city)
        return f"{city} is dry"

    first, *crashed = await crash_at_every_step(mesh, "ask", "Where is it dry?", effects=effects)

    assert sorted(first.effects) == ["Oslo", "Rome", "model 1", "model 3"]
    assert len(crashed) == 4 * 3
    # Open runs are found by these keys, so an upgrade of pydantic-ai must keep them.
    assert {trial.crash.key for trial in crashed if trial.crash} == {
        *(f"guide#0/model.request_stream#{n}" for n in (0, 1)),
        *(f"guide#0/tool.1.{n}#0/function_toolset__<agent>.call_tool:weather#0" for n in (0, 1)),
    }
    for trial in crashed:
        assert trial.crash is not None
        assert trial.output == "Oslo is dry. Rome is dry. ", trial
        if trial.crash.moment == "unrecorded":
            assert trial.crash.key in trial.repeated_steps, trial
        else:
            assert trial.crash.key not in trial.repeated_steps, trial
        if "model" in trial.crash.key:
            assert len(trial.repeated_effects) == (trial.crash.moment == "unrecorded"), trial
        else:
            assert set(trial.repeated_effects) <= {"Oslo", "Rome"}, trial


async def test_text_reaches_the_readers_and_a_handler_of_events(mesh: AgentMesh) -> None:
    seen: list[str] = []

    async def listen(_: RunContext[Any], events: AsyncIterable[Any]) -> None:
        seen.extend([event.event_kind async for event in events])

    agent = Agent(weather_model([]), name="guide", capabilities=[MeshDurability(event_stream_handler=listen)])
    serve(mesh, agent)

    @agent.tool_plain
    def weather(city: str) -> str:
        return city

    async with FakeNode(mesh):
        run = await mesh.start("ask", "Where?")
        assert [event.data async for event in run.events() if event.name == "chunk"] == ["Oslo. ", "Rome. "]
        assert (await run.get()).usage.tokens_out > 0
    assert seen.count("function_tool_result") == 2
    assert "part_delta" in seen


async def test_usage_is_counted_once_and_against_the_budget(mesh: AgentMesh) -> None:
    def answer(messages: list[ModelMessage], _: AgentInfo) -> ModelResponse:
        usage = RequestUsage(input_tokens=70, output_tokens=5)
        return ModelResponse([TextPart("hello")], usage=usage, provider_name="openai")

    model = FunctionModel(answer, model_name="gpt-4o")
    agent = Agent(model, name="greeter", capabilities=[MeshDurability(stream=False)])

    @mesh.agent
    async def twice(ctx: Context) -> str:
        first = await agent.run("one")
        await ctx.sleep(3600)
        return first.output + (await agent.run("two")).output

    async with FakeNode(mesh, park_after=0):
        info = await (await mesh.start(twice)).wait()
        assert (info.output, info.usage.tokens_in, info.usage.tokens_out) == ("hellohello", 140, 10)
        assert info.attempts > 1
        assert info.usage.cost == pytest.approx(2 * float((await agent.run("three")).usage.cost or -1))
        with pytest.raises(BudgetExceeded):
            await mesh.call(twice, budget=Budget(tokens=100))


async def test_typed_output_a_retried_tool_and_a_nested_agent_are_replayed(mesh: AgentMesh) -> None:
    class Verdict(BaseModel):
        score: int

    effects: list[str] = []
    expert = Agent(TestModel(custom_output_text="fine"), name="expert", capabilities=[MeshDurability()])
    model = TestModel(custom_output_args={"score": 7})
    agent = Agent(model, name="judge", output_type=Verdict, capabilities=[MeshDurability()])
    serve(mesh, agent)

    @agent.tool
    async def consult(run: RunContext[Any]) -> str:
        if run.retry == 0:
            raise ModelRetry("ask again")
        effects.append((await expert.run("Well?")).output)
        return effects[-1]

    trials = await crash_at_every_step(mesh, "ask", "Rate it.", effects=effects)

    assert trials[0].effects == ["fine"]
    assert any(trial.crash and "expert" in trial.crash.key for trial in trials)
    for trial in trials:
        assert trial.output == {"score": 7}, trial
        assert all(trial.crash and trial.crash.key.startswith(key) for key in trial.repeated_steps), trial


async def test_the_error_of_a_model_keeps_its_class_in_a_replay(mesh: AgentMesh) -> None:
    def refuse(messages: list[ModelMessage], _: AgentInfo) -> ModelResponse:
        raise ModelHTTPError(503, "small", body="busy")

    agent = Agent(FunctionModel(refuse), name="busy", capabilities=[MeshDurability(stream=False)])

    @mesh.agent
    async def ask(question: str) -> Any:
        try:
            return (await agent.run(question)).output
        except ModelHTTPError as error:
            return error.status_code

    assert [trial.output for trial in await crash_at_every_step(mesh, ask, "Hello?")] == [503] * 4


async def test_a_person_approves_one_call_and_rejects_the_other(mesh: AgentMesh) -> None:
    effects: list[str] = []
    capabilities = [HandleDeferredToolCalls(ask_for_approval), MeshDurability()]
    agent = Agent(weather_model(effects), name="guide", capabilities=capabilities)
    serve(mesh, agent)

    @agent.tool_plain(requires_approval=True)
    def weather(city: str) -> str:
        effects.append(city)
        return f"{city} is dry"

    async with FakeNode(mesh, park_after=0):
        run = await mesh.start("ask", "Where?")
        while questions := (await run.wait()).questions:
            await run.resume("Oslo" in questions[0].prompt, question=questions[0], comment="Too far")
        assert await run.result() == "Oslo is dry. Too far. "
    assert effects == ["model 1", "Oslo", "model 3"]


async def test_an_approval_may_be_the_end_users(mesh: AgentMesh) -> None:
    capabilities = [HandleDeferredToolCalls(functools.partial(ask_for_approval, end_user=True)), MeshDurability()]
    agent = Agent(weather_model([]), name="guide", capabilities=capabilities)
    serve(mesh, agent)

    @agent.tool_plain(requires_approval=True)
    def weather(city: str) -> str:
        return f"{city} is dry"

    async with FakeNode(mesh):
        run = await mesh.start("ask", "Where?")
        assert {question.end_user for question in (await run.wait()).questions} == {True}


async def test_outside_a_run_the_agent_works_as_before() -> None:
    model = FunctionModel(lambda messages, _: ModelResponse([TextPart("hello")]))
    assert (await Agent(model, name="plain", capabilities=[MeshDurability()]).run("Hi")).output == "hello"


async def test_run_sync_records_streams_and_asks(mesh: AgentMesh) -> None:
    effects: list[str] = []
    capabilities = [HandleDeferredToolCalls(ask_for_approval), MeshDurability()]
    agent = Agent(weather_model(effects), name="guide", capabilities=capabilities)

    @agent.tool_plain(requires_approval=True)
    def weather(city: str) -> str:
        effects.append(city)
        return f"{city} is dry"

    @mesh.agent
    def ask(question: str) -> str:
        return agent.run_sync(question).output

    trials = await crash_at_every_step(mesh, ask, "Where?", effects=effects, answer=lambda _: True)
    assert len(trials) == 1 + 4 * 3 + 2 * 2
    for trial in trials:
        assert trial.output == "Oslo is dry. Rome is dry. ", trial
        assert not any(each.startswith("model") for each in trial.repeated_effects) or "model" in str(trial.crash)
    async with FakeNode(mesh):
        run = await mesh.start(ask, "Where?")
        while questions := (await run.wait()).questions:
            await run.resume(True, question=questions[0])
        assert "".join([chunk async for chunk in run.stream()]) == "Oslo is dry. Rome is dry. "


async def test_run_sync_keeps_async_tools_on_the_handlers_thread(mesh: AgentMesh) -> None:
    inner = Agent(TestModel(), name="inner", capabilities=[MeshDurability()])

    async def balance(run: RunContext[sqlite3.Connection]) -> Any:
        await asyncio.gather(inner.run("a"), inner.run("b"))
        return run.deps.execute("SELECT 123").fetchone()[0]

    agent = Agent(
        TestModel(), name="bank", deps_type=sqlite3.Connection, tools=[balance], capabilities=[MeshDurability()]
    )

    @mesh.agent
    def job() -> str:
        with contextlib.closing(sqlite3.connect(":memory:")) as connection:
            return agent.run_sync("Hi", deps=connection).output

    async with FakeNode(mesh):
        assert await mesh.call(job) == '{"balance":123}'


@pytest.mark.parametrize("records", [True, False])
async def test_steps_state_their_purpose(mesh: AgentMesh, records: bool) -> None:
    def refund(order: int) -> str:
        return "refunded"

    @mesh.agent(record_steps=records)
    async def job() -> Any:
        await Agent(TestModel(), name="clerk", tools=[refund], capabilities=[MeshDurability()]).run("Hi")

    async with FakeNode(mesh) as node:
        await mesh.call(job)
        purposes = [frame["purpose"] for _, frame in node.frames if frame["type"] == "step"]
    tool = {"kind": "tool", "name": "refund", **({"arguments": '{"order":0}'} if records else {})}
    assert purposes == [{"kind": "model"}, tool, {"kind": "model"}]


@dataclass
class Trip:
    cities: list[str] = field(default_factory=list)
    api_key: str = ""


@pytest.mark.parametrize("handler", ["awaiting", "blocking"])
@pytest.mark.parametrize("is_async", [True, False])
async def test_a_replay_has_what_tools_changed_in_deps(mesh: AgentMesh, handler: str, is_async: bool) -> None:
    agent = Agent(weather_model([]), name="guide", deps_type=Trip, capabilities=[MeshDurability()])

    def weather(run: RunContext[Trip], city: str) -> str:
        run.deps.cities.append(city)
        if has_secret:
            run.deps.api_key = "hunter2"
        if city == "Rome":
            raise ModelRetry("no data")
        return "dry"

    async def awaited(run: RunContext[Trip], city: str) -> str:
        try:
            return weather(run, city)
        finally:
            await asyncio.sleep(0)

    agent.tool(name="weather")(awaited if is_async else weather)

    @mesh.agent
    async def awaiting() -> list[str]:
        await agent.run("Hi", deps=(trip := Trip()))
        return sorted(trip.cities)

    @mesh.agent
    def blocking() -> list[str]:
        agent.run_sync("Hi", deps=(trip := Trip()))
        return sorted(trip.cities)

    has_secret = False
    for trial in await crash_at_every_step(mesh, handler):
        assert trial.output == ["Oslo", "Rome"], trial
    has_secret = True  # It is not recorded, so a replay would stall.
    async with FakeNode(mesh) as node:
        await mesh.call(handler)
        assert "hunter2" not in str(node.frames)
