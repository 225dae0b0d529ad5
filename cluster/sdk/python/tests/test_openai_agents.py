"""The adapter for the OpenAI Agents SDK, with the real package and its OpenAI client."""

import contextlib
import importlib
import json
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Any

import pytest
from agents.agent import Agent
from agents.guardrail import GuardrailFunctionOutput, input_guardrail
from agents.memory import SQLiteSession
from agents.models.openai_chatcompletions import OpenAIChatCompletionsModel
from agents.run import Runner
from agents.run_context import RunContextWrapper
from agents.tool import function_tool
from agents.tracing import set_tracing_disabled
from aiohttp import web
from aiohttp.test_utils import TestServer
from openai import AsyncOpenAI

from meshnode import AgentMesh, BlockingContext, Context
from meshnode.openai_agents import MeshRunner
from meshnode.testing import FakeNode, crash_at_every_step

set_tracing_disabled(True)


@contextlib.asynccontextmanager
async def scripted(effects: list[str]) -> AsyncIterator[OpenAIChatCompletionsModel]:
    """The system prompt lists the tools to call, one after the other. The answer then repeats their results."""

    async def complete(request: web.Request) -> web.Response:
        body = await request.json()
        system, *messages = body["messages"]
        effects.append(f"model {system['content']} {len(messages)}")
        called = [call["function"]["name"] for each in messages for call in each.get("tool_calls", ())]
        name = next((each for each in system["content"].split()[1:] if each not in called), None)
        texts = [each["content"] for each in messages if each["role"] == "tool" and "{" not in each["content"]]
        function = {"name": name, "arguments": '{"input": "x"}' if name == "research" else "{}"}
        call = {"index": 0, "id": "call_1" + str(name), "type": "function", "function": function}
        words = ["Done:", *(f" {text}" for text in texts)]
        head = {"id": "c", "created": 1, "model": "m"}
        usage = {"prompt_tokens": 5, "completion_tokens": 2, "total_tokens": 7}
        if not body.get("stream"):
            message = {"role": "assistant", **({"tool_calls": [call]} if name else {"content": "".join(words)})}
            choice = {"index": 0, "message": message, "finish_reason": "stop"}
            return web.json_response({**head, "choices": [choice], "usage": usage})
        deltas = [{"tool_calls": [call]}] if name else [{"content": word} for word in words]
        chunks = [{**head, "choices": [{"index": 0, "delta": delta}]} for delta in deltas]
        chunks.append({**head, "choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}], "usage": usage})
        text = "".join(f"data: {json.dumps(chunk)}\n\n" for chunk in chunks) + "data: [DONE]\n\n"
        return web.Response(text=text, content_type="text/event-stream")

    app = web.Application()
    app.router.add_post("/chat/completions", complete)
    async with (
        TestServer(app, host="127.0.0.1") as server,
        AsyncOpenAI(base_url=str(server.make_url("/")), api_key="none") as client,
    ):
        yield OpenAIChatCompletionsModel("m", client)


@dataclass
class Case:
    orders: list[int] = field(default_factory=list)


@pytest.mark.parametrize("agent", ["awaiting", "streaming", "blocking"])
async def test_a_crash_repeats_only_the_step_that_was_not_recorded(mesh: AgentMesh, agent: str) -> None:
    effects: list[str] = []

    @function_tool
    def lookup(wrapper: RunContextWrapper[Case]) -> str:
        effects.append("lookup")
        wrapper.context.orders.append(7)
        return "found"

    @function_tool(needs_approval=True)
    async def refund(wrapper: RunContextWrapper[Case]) -> str:
        effects.append("refund")
        return f"refunded {wrapper.context.orders}"

    async with scripted(effects) as model:
        billing = Agent("billing", instructions="billing refund", tools=[refund], model=model)
        triage = Agent(
            "triage", instructions="triage lookup transfer_to_billing", tools=[lookup], handoffs=[billing], model=model
        )

        @mesh.agent
        async def awaiting(text: str) -> Any:
            result = await MeshRunner.run(triage, text, context=Case())
            return result.final_output, result.last_agent is billing

        @mesh.agent
        async def streaming(text: str) -> Any:
            result = await MeshRunner.run(triage, text, context=Case(), stream=True)
            return result.final_output, result.last_agent is billing

        @mesh.agent
        def blocking(text: str, _: BlockingContext) -> Any:
            result = MeshRunner.run_sync(triage, text, context=Case())
            return result.final_output, result.last_agent is billing

        trials = await crash_at_every_step(mesh, agent, "Hi", effects=effects, answer=lambda _: True)
    assert len(trials[0].effects) == 6
    assert len(trials) == 1 + 6 * 3 + 2
    for trial in trials:
        assert trial.output == ["Done: found refunded [7]", True], trial
        assert len(trial.repeated_effects) <= (trial.crash is not None and trial.crash.moment == "unrecorded"), trial


async def test_nested_agents_and_a_session_are_recorded(mesh: AgentMesh) -> None:
    effects: list[str] = []
    async with scripted(effects) as model:

        @input_guardrail(run_in_parallel=False)
        async def check(_: Any, __: Any, text: Any) -> GuardrailFunctionOutput:
            await Runner.run(Agent("check", instructions="check", model=model), text)
            return GuardrailFunctionOutput(None, tripwire_triggered=False)

        research = Agent("research", instructions="research", model=model).as_tool("research", "Researches.")
        lead = Agent("lead", instructions="lead research", tools=[research], input_guardrails=[check], model=model)
        sessions: dict[str, SQLiteSession] = {}

        @mesh.agent
        async def support(text: str, ctx: Context) -> Any:
            session = sessions.setdefault(ctx.run_id, SQLiteSession(ctx.run_id))
            return (await MeshRunner.run(lead, text, session=session)).final_output, len(await session.get_items())

        first, *trials = await crash_at_every_step(mesh, support, "Hi", effects=effects)
        assert first.output == ["Done: Done:", 4]
        for trial in trials:
            if trial.crash and trial.crash.moment != "unrecorded":
                assert (trial.output, trial.repeated_effects) == (first.output, []), trial
        async with FakeNode(mesh):
            assert [chunk async for chunk in mesh.stream(support, "Hi")] == ["Done: Done:"]


async def test_tokens_stream_usage_counts_and_a_rejection_reaches_the_model(mesh: AgentMesh) -> None:
    @function_tool(needs_approval=True)
    def refund() -> str:
        raise AssertionError

    async with scripted([]) as model:
        billing = Agent("billing", instructions="billing refund", tools=[refund], model=model)

        @mesh.agent
        async def support(text: str) -> str:
            return str((await MeshRunner.run(billing, text, stream=True)).final_output)

        @mesh.agent
        async def plain(text: str) -> str:
            return str((await MeshRunner.run(billing.clone(instructions="plain"), text)).final_output)

        async with FakeNode(mesh):
            run = await mesh.start(support, "Hi")
            assert (await run.wait()).questions[0].prompt == "Allow refund with {}?"
            await run.resume(False, comment="Too late.")
            assert await run.result() == "Done: Too late."
            assert "".join([chunk async for chunk in run.stream()]) == "Done: Too late."
            assert (await run.get()).usage.tokens_in == 10
            assert [chunk async for chunk in mesh.stream(plain, "Hi")] == ["Done:"]
        assert (await MeshRunner.run(billing, "Hi")).interruptions


@pytest.mark.parametrize("hook", [None, lambda function_tool, context, arguments, unknown=None: None])
def test_another_version_of_the_sdk_is_refused(monkeypatch: pytest.MonkeyPatch, hook: Any) -> None:
    run_loop = importlib.import_module("agents.run_internal.run_loop")
    get_model = run_loop.get_model
    monkeypatch.setattr("agents.run_internal.tool_execution._invoke_function_tool_with_metadata", hook)
    monkeypatch.delitem(sys.modules, "meshnode.openai_agents")
    with pytest.raises(ImportError, match="pip install 'openai-agents>="):
        importlib.import_module("meshnode.openai_agents")
    assert run_loop.get_model is get_model


async def test_a_replay_has_what_tools_changed_in_the_context(mesh: AgentMesh) -> None:
    login = {"user": "ann"}

    @function_tool
    async def confirm(wrapper: RunContextWrapper[Any]) -> str:
        wrapper.context["log"].append("asking")
        wrapper.context["log"].append(await wrapper.context["ctx"].ask_human("Sure?"))
        wrapper.context["login"] = dict(login)
        return "confirmed"

    @function_tool(failure_error_function=None)
    def fail(wrapper: RunContextWrapper[Any]) -> str:
        wrapper.context["log"].append(wrapper.context.pop("draft"))
        raise OSError("down")

    async with scripted([]) as model:
        clerk = Agent("clerk", instructions="clerk confirm fail", tools=[confirm, fail], model=model)

        @mesh.agent
        async def job(ctx: Context) -> Any:
            log: list[str] = []
            context = {"log": log, "ctx": ctx, "draft": "failing", "model": model}
            with pytest.raises(Exception, match="down"):
                await MeshRunner.run(clerk, "Hi", context=context)
            return log, "draft" in context

        for trial in await crash_at_every_step(mesh, job, answer=lambda _: "yes"):
            assert trial.output == [["asking", "yes", "failing"], False], trial
        login["password"] = "hunter2"  # It is not recorded, so a replay would stall.
        async with FakeNode(mesh) as node:
            run = await mesh.start(job)
            await run.wait()
            await run.resume("yes")
            await run.result()
            assert "hunter2" not in str(node.frames)


@pytest.mark.parametrize("end_user", [False, True])
async def test_an_approval_may_be_the_end_users(mesh: AgentMesh, end_user: bool) -> None:
    @function_tool(needs_approval=True)
    def refund() -> str:
        return "refunded"

    async with scripted([]) as model:
        billing = Agent("billing", instructions="billing refund", tools=[refund], model=model)

        @mesh.agent
        def support(text: str, _: BlockingContext) -> Any:
            return MeshRunner.run_sync(billing, text, end_user=end_user).final_output

        async with FakeNode(mesh):
            run = await mesh.start(support, "Hi")
            assert [question.end_user for question in (await run.wait()).questions] == [end_user]
