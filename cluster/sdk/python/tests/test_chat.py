"""`ctx.chat` against the fake node's scripted model."""

import asyncio
import functools
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Any, Literal

import pytest
from pydantic import Field

from meshnode import AgentMesh, BlockingContext, Budget, BudgetExceeded, Context, InvalidOutput, MeshError, MeshTimeout
from meshnode._run._round import Round
from meshnode.testing import Boundary, ChatRequest, FakeNode, ToolCall, crash_at_every_step

pytestmark = pytest.mark.fake_only("the model is the fake node's")


@dataclass
class Verdict:
    due: date
    urgent: bool


def results(request: ChatRequest) -> list[str]:
    return [message["content"] for message in request.messages if message["role"] == "tool"]


async def test_an_agent_streams_counts_and_remembers(mesh: AgentMesh) -> None:
    @mesh.agent
    async def support(text: str, ctx: Context) -> str:
        return await ctx.chat("small", text, system="Be brief.", history=True)

    @mesh.agent
    async def quiet(ctx: Context) -> int:
        return len(await ctx.chat("small", [{"role": "user", "content": "Hi"}], stream=False))

    async with FakeNode(mesh, replies=["Hello, Ann.", "Ann.", "four", "one two three"]) as node:
        assert [word async for word in mesh.stream(support, "I am Ann.", session="s")] == ["Hello, ", "Ann."]
        run = await mesh.start(support, "Who am I?", session="s")
        info = await run.wait()
        assert (info.output, info.usage.tokens_in, info.usage.tokens_out) == ("Ann.", 10, 1)
        texts = [message["content"] for message in node.chats[1].messages]
        assert texts == ["Be brief.", "I am Ann.", "Hello, Ann.", "Who am I?"]
        assert [chunk async for chunk in mesh.stream(quiet)] == [4]
        with pytest.raises(BudgetExceeded):
            await mesh.call(support, "Count.", budget=Budget(tokens=2))
        with pytest.raises(MeshError, match="the test has 4 replies"):
            await mesh.call(support, "More?")


@pytest.mark.parametrize("agent", ["awaiting", "blocking"])
async def test_a_crash_repeats_only_the_call_that_was_not_recorded(mesh: AgentMesh, agent: str) -> None:
    effects: list[str] = []

    def lookup(order: int) -> Verdict:
        effects.append("lookup")
        return Verdict(date(2031, 1, order), True)

    def refund(order: int, ctx: BlockingContext) -> str:
        if ctx.ask_human(f"Refund {order}?", bool):
            effects.append("refund")
        return "refunded"

    @mesh.agent
    async def awaiting(text: str, ctx: Context) -> str:
        return await ctx.chat("small", text, tools=[lookup, refund])

    @mesh.agent
    def blocking(text: str, ctx: BlockingContext) -> str:
        return ctx.chat("small", text, tools=[lookup, refund])

    replies = [ToolCall("lookup", order=7), ToolCall("refund", order=7), lambda request: " ".join(results(request))]
    trials = await crash_at_every_step(mesh, agent, "Hi", effects=effects, replies=replies, answer=lambda _: True)
    assert len(trials) == 1 + 5 * 3 + 2
    for trial in trials:
        assert trial.output == '{"due":"2031-01-07","urgent":true} refunded', trial
        crash = trial.crash
        is_lost = crash is not None and crash.moment == "unrecorded" and "model" not in crash.key
        assert len(trial.repeated_effects) == is_lost, trial


async def test_a_run_parks_while_its_tool_waits(mesh: AgentMesh) -> None:
    async def refund(ctx: Context) -> Any:
        return (await ctx.ask("Refund?", bool, approvers=["ops-*"], exclude_owner=True)).value

    @mesh.agent
    async def support(ctx: Context) -> str:
        return await ctx.chat("small", "Hi", tools=[refund])

    async with FakeNode(mesh, replies=[ToolCall("refund"), lambda request: results(request)[0]], park_after=0) as node:
        run = await mesh.start(support)
        while not node.runs[run.id].is_parked:
            await asyncio.sleep(0.01)
        assert node.runs[run.id].questions()[0]["approvers"] == ["ops-*"]
        await run.resume(True)
        assert (await run.result(), len(node.chats)) == ("true", 2)


async def test_the_model_hears_of_its_mistakes_and_sees_no_bound_argument(mesh: AgentMesh) -> None:
    def divide(schema: Annotated[int, Field(description="The divisor.")], /, _base: int = 6, *, user: str) -> str:
        """Divides."""
        return f"{user}: {_base // schema}"

    @mesh.agent
    async def support(ctx: Context) -> str:
        return await ctx.chat("small", "Hi", tools=[functools.partial(divide, user="ann")], max_turns=2)

    calls = [ToolCall("divide", **each) for each in ({"schema": 2}, {"schema": 0}, {}, {"schema": 1, "user": "bob"})]
    async with FakeNode(mesh, replies=[[*calls, ToolCall("rm")], "Done.", calls[0], calls[0]]) as node:
        assert await mesh.call(support) == "Done."
        good, *bad = results(node.chats[1])
        assert good == "ann: 3"
        for text, expected in zip(bad, ["ZeroDivision", "/schema", "/user", "no tool 'rm'"], strict=True):
            assert text.startswith("Error: ")
            assert expected in text
        assert len({each["tool_call_id"] for each in node.chats[1].messages if each["role"] == "tool"}) == 5
        tool = next(frame for _, frame in node.frames if frame["type"] == "chat")["tools"][0]
        assert (tool["description"], list(tool["parameters"]["properties"])) == ("Divides.", ["schema", "_base"])
        assert tool["parameters"]["properties"]["schema"]["description"] == "The divisor."
        with pytest.raises(MeshError, match="raise max_turns"):
            await mesh.call(support)


@pytest.mark.parametrize(
    ("returns", "replies", "expected"),
    [
        (Verdict, ['Sure!\n```json\n{"due": "2031-01-02", "urgent": false}\n```'], Verdict(date(2031, 1, 2), False)),
        (Verdict, ["No idea.", {"due": "soon"}, Verdict(date(2031, 1, 2), True)], Verdict(date(2031, 1, 2), True)),
        (list[int], [{"value": [1, 2]}], [1, 2]),
        (Literal["spam", "ham"], ["spam"], "spam"),
        (bool, [False], False),
        (int, ["a", "b", "c"], InvalidOutput),
    ],
)
async def test_an_answer_has_its_type(mesh: AgentMesh, returns: Any, replies: list[Any], expected: Any) -> None:
    @mesh.agent
    async def judge(ctx: Context) -> bool:
        try:
            return bool(await ctx.chat("small", "Well?", returns=returns) == expected)
        except InvalidOutput:
            return expected is InvalidOutput

    async with FakeNode(mesh, replies=replies) as node:
        assert [chunk async for chunk in mesh.stream(judge)] == [True]
        assert len(node.chats) == len(replies)


@pytest.mark.parametrize(
    ("prompt", "options", "message"),
    [
        ([], {}, "a prompt is"),
        ({"role": "user"}, {}, "a prompt is"),
        ([{"role": "robot", "content": ""}], {}, "role is one of"),
        ([{"role": "user", "content": [{"type": "image_url"}]}], {}, "files=ctx.files"),
        ("Hi", {"tools": [lambda: 1]}, "a tool is a function"),
        ("Hi", {"tools": [results, results]}, "the same name"),
        ("Hi", {"tools": results}, "a list of functions"),
        ("Hi", {"max_turns": 0}, "max_turns"),
        ("Hi", {"files": ["a.png"]}, "ctx.files"),
        ("Hi", {"endpoint": "elsewhere"}, "endpoint"),
        ("Hi", {}, "was not awaited"),
    ],
)
async def test_a_mistake_fails_the_run(mesh: AgentMesh, prompt: Any, options: dict[str, Any], message: str) -> None:
    @mesh.agent
    async def careless(ctx: Context) -> bool:
        return bool(ctx.chat("small", prompt, **options))

    async with FakeNode(mesh) as node:
        with pytest.raises(MeshError, match=message):
            await mesh.call(careless)
        assert not node.chats


async def test_a_tools_result_is_not_the_address_of_an_object(mesh: AgentMesh) -> None:
    async def fetch(kind: str) -> Any:
        return {"row": asyncio.sleep(0)} if kind == "call" else {"plain": object(), "text": [KeyError(7)]}[kind]

    @mesh.agent
    async def support(ctx: Context) -> str:
        return await ctx.chat("small", "Hi", tools=[fetch])

    calls = [ToolCall("fetch", kind=kind) for kind in ("plain", "call", "text")]
    async with FakeNode(mesh, replies=[calls, "Done."]) as node:
        await mesh.call(support)
        plain, call, text = results(node.chats[1])
    assert plain.startswith("Error: the tool 'fetch' has run")
    assert ("not awaited" in call, text) == (True, '["7"]')


async def test_errors_name_the_fix(mesh: AgentMesh) -> None:
    @mesh.agent
    async def judge(awaits: bool, ctx: Context) -> bool:
        verdict: Any = ctx.chat("openai:mini", "Well?", returns=Verdict)
        return bool((await verdict if awaits else verdict).urgent)

    refusal = MeshError("model_authentication_failed", "401", hint="set OPENAI_API_KEY for the node")
    async with FakeNode(mesh, replies=[refusal, *['{"urgent": tru'] * 3]):
        for awaits, fix in ((True, "set OPENAI_API_KEY"), (True, '{"urgent": tru'), (False, "put `await`")):
            with pytest.raises(MeshError, match=fix):
                await mesh.call(judge, awaits)


async def test_a_reader_starts_over_if_a_replay_words_its_text_differently(mesh: AgentMesh) -> None:
    @mesh.agent
    async def writer(ctx: Context) -> None:
        await ctx.step("first", ctx.chunk, "Hi. ")
        for word in ("It ", "rains.") if ctx.attempt == 1 else ("It ", "is ", "wet."):
            await ctx.chunk(word)
        await ctx.step("end", int)

    shown: list[str] = []
    async with FakeNode(mesh, crash_at=Boundary("writer", "end#0", "before")):
        async for word in mesh.stream(writer, on_reset=shown.clear):
            shown.append(word)
    assert "".join(shown) == "Hi. It is wet."


async def test_a_reader_answers_questions_or_hears_of_them(mesh: AgentMesh) -> None:
    @mesh.agent
    async def support(ctx: Context) -> str:
        return " ".join([await ctx.ask_human("One?"), await ctx.ask_human("Two?")])

    async with FakeNode(mesh):
        assert [each async for each in mesh.stream(support, on_question=lambda asked: asked.prompt)] == ["One? Two?"]
        message = ""
        while "waits for an answer to 'One" not in message:  # On a slow machine the timeout may come first.
            with pytest.raises(MeshTimeout) as caught:
                await anext(mesh.stream(support, timeout=0.5))
            message = str(caught.value)


async def test_mcp_tools_and_parameters_survive_every_crash(mesh: AgentMesh) -> None:
    def look(order: int) -> int:
        return order + 1

    @mesh.agent
    async def support(ctx: Context) -> str:
        with pytest.raises(ValueError, match="'model' cannot be set"):
            await ctx.chat("small", "Hi", parameters={"model": "large"})
        with pytest.raises(ValueError, match="both"):
            await ctx.chat("small", "Hi", temperature=0, parameters={"temperature": 1})
        return await ctx.chat("small", "Hi", mcp="crm", reasoning_effort="low", parameters={"seed": 1})

    replies = [ToolCall("look", order=7), lambda request: [request.tools, results(request), request.parameters]]
    trials = await crash_at_every_step(mesh, support, replies=replies, mcp={"crm": [look]})
    assert {trial.output for trial in trials} == {'[["look"],["8"],{"seed":1,"reasoning_effort":"low"}]'}


async def test_tools_of_takes_the_functions_of_mcp_and_changes_no_other_frame(mesh: AgentMesh) -> None:
    def look(order: int) -> int:
        return order + 1

    @mesh.agent
    async def support(ctx: Context) -> list[str]:
        with pytest.raises(ValueError, match="either mcp or tools_of"):
            await ctx.chat("small", "Hi", mcp="crm", tools_of="crm")
        return [await ctx.chat("small", "Hi", tools_of="crm"), await ctx.chat("small", "Hi", mcp="crm")]

    async with FakeNode(mesh, replies=[ToolCall("look", order=7), results] * 2, mcp={"crm": [look]}) as node:
        assert await mesh.call("support") == ['["8"]'] * 2
    assert [each.get("tools_of", "absent") for each in chat_frames(node)] == ["crm", "crm", "absent", "absent"]
    assert ["all" in frame for _, frame in node.frames if frame["type"] == "mcp"] == [True, True, False, False]


def chat_frames(node: FakeNode) -> list[dict[str, Any]]:
    return [frame for _, frame in node.frames if frame["type"] == "chat"]


def serve_looking_up(mesh: AgentMesh, **options: Any) -> None:
    def lookup(order: int) -> str:
        return f"order {order}"

    @mesh.agent
    async def support(text: str, ctx: Context) -> Any:
        return [await ctx.chat("small", text, tools=[lookup], **options), await ctx.history()]


LOOKUPS = [ToolCall("lookup", order=1), ToolCall("lookup", order=2), "Done."]


async def test_each_message_is_sent_once_in_each_execution(mesh: AgentMesh) -> None:
    serve_looking_up(mesh, history=True, steer=True)
    async with FakeNode(mesh, replies=LOOKUPS, crash_at=Boundary("support", "chat#0/lookup#1", "after")) as node:
        await mesh.call("support", "Hi")
    keys = [f"chat#0/model#{index}" for index in range(3)]
    rounds = [(None, ["user"]), (keys[0], ["assistant", "tool"]), (keys[1], ["assistant", "tool"])]
    frames = chat_frames(node)
    assert [(each.get("after"), [one["role"] for one in each["messages"]]) for each in frames] == rounds[:2] + rounds
    assert all(each["recall"] and each["steer"] and each["history_blocks"] and each["tools"] for each in frames)
    assert results(node.chats[-1]) == ["order 1", "order 2"]


async def test_the_next_turn_has_the_tool_calls_and_ctx_history_does_not(mesh: AgentMesh) -> None:
    serve_looking_up(mesh, history=1)
    async with FakeNode(mesh, replies=[*LOOKUPS, "Yes.", "No."]) as node:
        answers = [await mesh.call("support", text, session="s") for text in ("Hi", "Sure?", "More?")]
    assert [results(each) for each in node.chats[-2:]] == [["order 1", "order 2"], []]
    assert [each["role"] for each in answers[1][1]] == ["user", "assistant"]
    assert not any("history_blocks" in each or "steer" in each for each in chat_frames(node))


async def test_steering_needs_history(mesh: AgentMesh) -> None:
    @mesh.agent
    async def steered(history: bool, ctx: Context) -> str:
        return await ctx.chat("small", "Hi", history=history, steer=True)

    async with FakeNode(mesh):
        with pytest.raises(MeshError, match="needs history"):
            await mesh.call(steered, False)


async def test_strict_tools_are_marked(mesh: AgentMesh) -> None:
    serve_looking_up(mesh, strict_tools=True)
    async with FakeNode(mesh, replies=["Done."]) as node:
        await mesh.call("support", "Hi")
        assert [tool["strict"] for tool in chat_frames(node)[0]["tools"]] == [True]


async def test_the_nodes_calls_of_recall_take_no_step(mesh: AgentMesh, monkeypatch: pytest.MonkeyPatch) -> None:
    def answer(run: str, frame: dict[str, Any], earlier: Any) -> Any:
        outcome = scripted(run, frame, earlier)
        outcome["value"]["recall"] = not frame["key"].endswith("#2")
        for call in outcome["value"]["calls"]:
            call["id"] = call["name"]
        return outcome

    serve_looking_up(mesh, max_turns=4)
    recall = ToolCall("recall", query="x")
    async with FakeNode(mesh, replies=[[recall, LOOKUPS[0]], recall, recall, recall]) as node:
        scripted = node.model.answer
        monkeypatch.setattr(node.model, "answer", answer)
        with pytest.raises(MeshError, match="after 4 turns"):
            await mesh.call("support", "Hi")
    rounds = [each["messages"] for each in chat_frames(node)[1:]]
    assert [[one["name"] for one in each[1:]] for each in rounds] == [["lookup"], [], ["recall"]]
    assert len({call["id"] for each in rounds for call in each[0]["tool_calls"]}) == 4
    assert [key for _, key in node.executed if "model" not in key] == ["chat#0/lookup#0", "chat#0/recall#0"]


async def test_each_step_of_a_tool_names_its_call_even_below_a_shortened_key(mesh: AgentMesh) -> None:
    async def nested(depth: int, ctx: Context) -> None:
        if depth:
            await ctx.step("x" * 120, lambda: nested(depth - 1, ctx))
        else:
            await ctx.call("child")

    nested.__name__ = name = "n" * 60  # A shortened key keeps its first 40 bytes.

    def lookup() -> str:
        return "found"

    @mesh.agent
    async def child() -> None: ...

    @mesh.agent
    async def support(ctx: Context) -> str:
        return await ctx.chat("small", "Hi", tools=[nested], tools_of="shop")

    replies = [ToolCall("lookup"), [ToolCall("lookup"), ToolCall(name, depth=4), ToolCall("rm")], "Done."]
    async with FakeNode(mesh, replies=replies, mcp={"shop": [lookup]}) as node:
        steps = (await (await mesh.start(support)).wait()).steps
    first, second = ({"step": f"chat#0/model#{number}", "index": 0} for number in range(2))
    calls = {step["key"]: step["call"] for step in steps if "call" in step}
    assert (calls.pop("chat#0/lookup#0"), calls.pop("chat#0/lookup#1")) == (first, second)
    assert (calls.pop(f"chat#0/{name}#0"), calls.pop("chat#0/rm#0")) == (second | {"index": 1}, second | {"index": 2})
    assert list(calls.values()) == [second | {"index": 1, "part": True}] * 5
    named = {frame["key"] for _, frame in node.frames if frame.get("serves", {}).get("part")}
    assert named == {key for key in calls if not key.startswith(f"chat#0/{name}#0/")} != set()


@pytest.mark.parametrize("began_on", ["this SDK", "0.4.0"])
async def test_a_missing_secret_fails_the_chat_unless_an_older_sdk_went_on(
    mesh: AgentMesh, began_on: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    failed, effects = asyncio.Event(), []

    async def unsent() -> None:
        failed.set()
        raise MeshError("secret_unavailable", "${secret:crm} does not exist")

    async def pay(ctx: Context) -> None:
        await failed.wait()
        await ctx.step("pay", lambda: effects.append("paid"), once=True)

    @mesh.agent
    async def support(ctx: Context) -> str:
        with monkeypatch.context() as patch:
            if (began_on, ctx.attempt) == ("0.4.0", 1):
                patch.setattr(Round, "note", lambda *_, **__: None)
            return await ctx.chat("small", "Hi", tools=[unsent, pay])

    async with FakeNode(mesh, replies=[[ToolCall("unsent"), ToolCall("pay")], "Done."]) as node:
        node.reset(crash_at=Boundary("support", "chat#0/model#1", "after"))
        run = await (await mesh.start(support)).wait()
    expected = ("Done.", None, 2) if began_on == "0.4.0" else (None, "secret_unavailable", 1)
    assert (run.output, run.error and run.error["code"], run.attempts) == expected
    assert effects == ["paid"]
