"""Steps, branches and waits, and what a replay makes of them."""

import asyncio
import contextlib
import errno
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from datetime import date
from typing import Any

import pytest
from pydantic import BaseModel, ValidationError

from meshnode import (
    AgentMesh,
    Answer,
    BlockingContext,
    Budget,
    BudgetExceeded,
    Context,
    HandlerError,
    InvalidOutput,
    MeshError,
    NotFound,
    OutcomeUnknown,
    QuestionExpired,
    Retry,
    RunCanceled,
    TooLarge,
)
from meshnode.testing import Boundary, FakeNode, crash_at_every_step
from step_support import echo, sent, until


class Order(BaseModel):
    number: int
    due: date


class Refused(Exception):
    def __init__(self, *, status: int) -> None:
        super().__init__(f"refused with {status}")
        self.status = status


async def test_a_value_is_the_same_in_the_first_execution_and_in_a_replay(mesh: AgentMesh) -> None:
    seen = []

    def load() -> "list[Order]":
        return [Order(number=1, due=date(2030, 1, 2))]

    @mesh.agent
    async def values(ctx: Context) -> None:
        plain = await ctx.step("plain", lambda: {"z": (1, 2), "a": date(2030, 1, 2)})
        typed = await ctx.step("typed", load)
        chosen = await ctx.step("chosen", lambda: "2030-01-02", returns=date)
        seen.append((list(plain.items()), typed, chosen, await ctx.now(), await ctx.random(), await ctx.uuid()))
        await ctx.sleep(1)

    async with FakeNode(mesh, crash_at=Boundary("values", "sleep#0", "after")):
        await mesh.call(values)
    assert seen[0] == seen[1]
    assert seen[0][:3] == ([("z", [1, 2]), ("a", "2030-01-02")], load(), date(2030, 1, 2))


def invalid_order() -> Exception:
    with pytest.raises(ValidationError) as caught:
        Order.model_validate({"number": "x"})
    return caught.value


@pytest.mark.parametrize(
    ("error", "view"),
    [
        (KeyError("missing"), str),
        (Refused(status=429), lambda error: (str(error), error.status)),
        (FileNotFoundError(errno.ENOENT, "gone", "/a"), lambda error: (error.errno, error.filename, str(error))),
        (ValueError(object), str),
        (NotFound("no such order", hint="look again"), lambda error: (str(error), error.code)),
        (MeshError("out_of_stock", "none left", details={"n": 0}), lambda error: (error.code, error.details["n"])),
        (invalid_order(), lambda error: [(each["loc"], each["msg"]) for each in error.errors()]),
    ],
)
async def test_a_replay_raises_the_recorded_exception(mesh: AgentMesh, error: Exception, view: Any) -> None:
    caught = []

    def fail() -> None:
        raise error

    @mesh.agent
    async def careful(ctx: Context) -> None:
        try:
            await ctx.step("fail", fail)
        except Exception as failure:
            caught.append(failure)
        await ctx.sleep(1)

    async with FakeNode(mesh, crash_at=Boundary("careful", "sleep#0", "after")) as node:
        await mesh.call(careful)
    first, replayed = caught
    assert len(node.executed) == 1
    assert replayed is not first
    assert (type(replayed), view(replayed)) == (type(error), view(error))


async def test_keys_do_not_depend_on_timing_or_on_foreign_tasks(mesh: AgentMesh) -> None:
    @mesh.agent
    async def busy(ctx: Context) -> list[Any]:
        async def spawning(value: int) -> int:
            return (await asyncio.gather(echo(value), echo(0)))[0]  # type: ignore[no-any-return]

        async def branch(number: int) -> list[int]:
            await asyncio.sleep(0.002 * (number if ctx.attempt == 1 else 2 - number))
            return [await ctx.step("work", spawning, number * 10 + each) for each in range(2)]

        if ctx.attempt == 1:
            await asyncio.create_task(asyncio.sleep(0))
        first = await ctx.step("work", spawning, 7)
        limited = await asyncio.wait_for(branch(0), 10)
        direct = await asyncio.gather(ctx.step("work", echo, 8), ctx.step("work", echo, 9))
        return [first, limited, direct, await asyncio.gather(branch(1), branch(2))]

    for trial in await crash_at_every_step(mesh, busy):
        assert trial.output == [7, [0, 1], [8, 9], [[10, 11], [20, 21]]], trial
    async with FakeNode(mesh) as node:
        await mesh.call(busy)
    expected = [f"work#{count}" for count in range(5)] + ["0/work#0", "0/work#1", "1/work#0", "1/work#1"]
    assert sorted(sent(node, "step")) == sorted(expected)


async def test_keys_stay_short_and_distinct(mesh: AgentMesh) -> None:
    @mesh.agent
    async def deep(ctx: Context) -> None:
        async def descend(depth: int) -> None:
            await ctx.step("é" * 400, echo, depth)
            if depth:
                await asyncio.create_task(descend(depth - 1))

        await descend(300)
        await ctx.step("outer", lambda: ctx.blocking.step("inner", int))
        await ctx.step("outer#0/inner", int)

    async with FakeNode(mesh) as node:
        await mesh.call(deep)
    keys = sent(node, "step")
    assert len(set(keys)) == len(keys) == 304
    assert max(len(key.encode()) for key in keys) <= 512


async def test_the_digest_ignores_arguments_that_are_not_data(mesh: AgentMesh) -> None:
    @mesh.agent
    async def client(ctx: Context) -> int:
        shuffled = {"a": 1, "b": 2} if ctx.attempt == 1 else {"b": 2, "a": 1}
        return await ctx.step("use", lambda _, data: len(data), object(), data=shuffled)

    assert {trial.output for trial in await crash_at_every_step(mesh, client)} == {2}


async def test_a_step_is_retried_with_one_key_and_its_chunks_are_withdrawn(mesh: AgentMesh) -> None:
    keys = []

    @mesh.agent
    async def flaky(fails: int, ctx: Context) -> str:
        async def attempt() -> str:
            keys.append(ctx.idempotency_key)
            await ctx.chunk("he")
            if len(keys) <= fails:
                raise TimeoutError("slow")
            await ctx.chunk("llo")
            return "done"

        return await ctx.step("try", attempt, retry=Retry(3, delay=0, on=(TimeoutError,)))

    async with FakeNode(mesh) as node:
        run = await mesh.start(flaky, 2)
        assert [chunk async for chunk in run.stream()] == ["he", "llo"]
        assert (len(keys), len(set(keys)), sent(node, "reset")) == (3, 1, ["try#0"] * 2)
        with pytest.raises(HandlerError, match="slow"):
            await mesh.call(flaky, 100)
        assert len(keys) == 6


async def test_an_interrupted_step_marked_once_is_not_repeated(mesh: AgentMesh) -> None:
    effects: list[str] = []

    @mesh.agent
    async def pay(ctx: Context) -> str:
        try:
            await ctx.step("charge", effects.append, "charge", once=True)
        except OutcomeUnknown:
            return "unknown"
        return "paid"

    trials = await crash_at_every_step(mesh, pay, effects=effects)
    assert [trial.output for trial in trials] == ["paid", "paid", "unknown", "paid"]
    assert all(trial.effects == ["charge"] for trial in trials)


@pytest.mark.parametrize(
    ("function", "returns", "error"),
    [(object, None, InvalidOutput), (lambda: "x", int, InvalidOutput), (lambda: "x" * (17 << 20), None, TooLarge)],
)
async def test_a_bad_result_names_its_step(mesh: AgentMesh, function: Any, returns: Any, error: Any) -> None:
    @mesh.agent
    async def bad(ctx: Context) -> None:
        await ctx.step("produce", function, returns=returns, retry=Retry(5, delay=60))

    async with FakeNode(mesh):
        with pytest.raises(error, match="produce#0"):
            await mesh.call(bad)


async def test_a_replay_of_a_race_has_the_same_winner(mesh: AgentMesh) -> None:
    outcomes: list[str] = []

    @mesh.agent
    async def racing(ctx: Context) -> str:
        async def runner(name: str, is_fast: bool) -> str:
            await asyncio.sleep(0 if is_fast else 0.1)
            return name

        async def stumbles() -> str:
            raise ValueError("fell")

        is_first = ctx.attempt == 1
        winner: str = await ctx.race([stumbles, runner("hare", is_first), lambda: runner("tortoise", not is_first)])
        outcomes.append(winner)
        await ctx.sleep(1)
        return winner

    async with FakeNode(mesh, crash_at=Boundary("racing", "sleep#0", "after")):
        assert await mesh.call(racing) == "hare"
    assert outcomes == ["hare", "hare"]


async def test_losers_and_siblings_of_a_failure_are_canceled(mesh: AgentMesh) -> None:
    @mesh.agent
    async def child(what: str, ctx: Context) -> str:
        if what == "wait":
            await asyncio.Event().wait()
        if what.startswith("fail"):
            raise ValueError(what)
        return what

    @mesh.agent
    async def parent(ctx: Context) -> list[Any]:
        results = [await ctx.race([(child, "wait"), (child, "fail"), (child, "win")])]
        results.append(await ctx.zip((child, "a"), ctx.step("b", echo, "b")))
        doomed: Callable[[], Awaitable[Any]]
        for doomed in (lambda: ctx.traverse(["wait", "fail 1"], child), lambda: ctx.race([(child, "fail 2")])):
            try:
                await doomed()
            except HandlerError as error:
                results.append(error.message)
        return [*results, await ctx.sequence([])]

    for trial in await crash_at_every_step(mesh, parent):
        assert trial.output == ["win", ["a", "b"], "ValueError: fail 1", "ValueError: fail 2", []], trial
    async with FakeNode(mesh):
        await mesh.call(parent)
        # On a real node, a canceled child may end after its parent.
        async for run in mesh.runs():
            await mesh.get_run(run.id).wait(30)
        assert [run.input async for run in mesh.runs(status="canceled")] == ["wait", "wait"]


@pytest.mark.parametrize("name", ["in_loop", "in_thread"])
async def test_parking_is_no_error_and_cancels_nothing(mesh: AgentMesh, name: str) -> None:
    caught: list[BaseException] = []

    @mesh.agent
    async def in_loop(ctx: Context) -> Any:
        try:
            return await asyncio.gather(ctx.ask_human("Go?", bool))
        except Exception as error:
            caught.append(error)
        finally:
            await ctx.step("cleanup", int)

    @mesh.agent
    def in_thread(ctx: BlockingContext) -> Any:
        try:
            return [ctx.ask_human("Go?", bool)]
        except Exception as error:
            caught.append(error)
        finally:
            ctx.step("cleanup", int)

    async with FakeNode(mesh, park_after=0) as node:
        run = await mesh.start(name)
        await until(lambda: any(frame["type"] == "stopped" for _, frame in node.frames))
        assert (caught, sent(node, "cancel"), sent(node, "step")) == ([], [], [])
        await run.resume(True)
        assert await run.result() == [True]
        assert (await run.get()).attempts == 2


async def test_cancel_reaches_a_step_that_nobody_awaits(mesh: AgentMesh) -> None:
    began, canceled = asyncio.Event(), asyncio.Event()
    tasks = []

    async def forever() -> None:
        began.set()
        try:
            await asyncio.Event().wait()
        finally:
            canceled.set()

    @mesh.agent
    async def stuck(ctx: Context) -> None:
        tasks.append(asyncio.create_task(ctx.step("forever", forever)))
        await asyncio.Event().wait()

    async with FakeNode(mesh):
        run = await mesh.start(stuck)
        await began.wait()
        await run.cancel()
        await canceled.wait()
        with pytest.raises(RunCanceled):
            await run.result()


async def test_questions_have_types_authors_and_deadlines(mesh: AgentMesh) -> None:
    answers = []

    @mesh.agent
    async def review(ctx: Context) -> None:
        answers.append(await ctx.ask("Which order?", Order))
        await ctx.ask_human("Sure?", {"type": "boolean"}, timeout=60)

    async with FakeNode(mesh) as node:
        run = await mesh.start(review)
        [question] = (await run.wait()).questions
        assert question.answer_schema["required"] == ["number", "due"]
        await run.resume({"number": 1, "due": "2030-01-02"}, by="ann", comment="urgent")
        assert [question.prompt for question in (await run.wait()).questions] == ["Sure?"]
        node.advance(61)
        with pytest.raises(QuestionExpired):
            await run.result()
    assert answers == [Answer(Order(number=1, due=date(2030, 1, 2)), "ann", "urgent")]


async def test_a_brief_list_has_no_steps_and_short_values(mesh: AgentMesh) -> None:
    @mesh.agent
    async def measure(text: str, ctx: Context) -> int:
        return await ctx.step("measure", len, text)

    async with FakeNode(mesh):
        await mesh.call(measure, "x" * 300)
        listed = [(run.input, run.output, run.steps) async for run in mesh.runs(brief=True)]
        assert listed == [("x" * 199 + "…", 300, [])]


async def test_usage_belongs_to_the_step_and_counts_against_the_budget(mesh: AgentMesh) -> None:
    @mesh.agent
    async def spend(rounds: int, ctx: Context) -> None:
        ctx.report_usage(cost=0.5)
        for _ in range(rounds):
            await ctx.step("model", ctx.report_usage, tokens_in=10, tokens_out=5)

    async with FakeNode(mesh) as node:
        usage = (await (await mesh.start(spend, 2)).wait()).usage
        assert (usage.tokens_in, usage.tokens_out, usage.cost) == (20, 10, 0.5)
        node.reset()
        with pytest.raises(BudgetExceeded):
            await mesh.call(spend, 100, budget=Budget(tokens=40))
        with pytest.raises(TypeError, match=r"Budget\(steps=100\), not dict"):
            await mesh.call(spend, 100, budget={"tokens": 40})  # type: ignore[arg-type]
        assert len(node.executed) == 3


async def test_a_streamed_child_is_complete_after_any_crash(mesh: AgentMesh) -> None:
    @mesh.agent
    async def spell(word: str, ctx: Context) -> AsyncIterator[str]:
        for letter in word:
            yield await ctx.step("upper", str.upper, letter)

    @mesh.agent
    def count(limit: int) -> Iterator[dict[str, int]]:
        yield from ({"n": number} for number in range(limit))

    @mesh.agent
    def reader(ctx: BlockingContext) -> list[Any]:
        return ["".join(ctx.stream(spell, "abc")), list(ctx.stream(count, 2)), list(ctx.stream(count, 0))]

    for trial in await crash_at_every_step(mesh, reader):
        assert trial.output == ["ABC", [{"n": 0}, {"n": 1}], []], trial


async def test_leaving_a_stream_cancels_the_child(mesh: AgentMesh) -> None:
    @mesh.agent
    async def endless(_: None) -> AsyncIterator[str]:
        yield "first"
        await asyncio.Event().wait()

    @mesh.agent
    async def impatient(ctx: Context) -> None:
        async with contextlib.aclosing(ctx.stream(endless)) as chunks:
            await anext(chunks)
        await ctx.ask_human("Done?")

    async with FakeNode(mesh) as node:
        await (await mesh.start(impatient)).wait()
        await until(lambda: sent(node, "cancel") == ["endless#0"])


async def test_plain_functions_run_concurrently_in_threads(mesh: AgentMesh) -> None:
    together = threading.Barrier(40, timeout=30)

    @mesh.agent
    def meet(number: int, ctx: BlockingContext) -> list[Any]:
        def branch() -> int:
            ctx.step("meet", together.wait)
            return number

        return [*ctx.zip(branch, branch), ctx.history()]

    async with FakeNode(mesh):
        assert await asyncio.gather(*(mesh.call(meet, n) for n in range(20))) == [[n, n, []] for n in range(20)]


async def test_a_long_sequence_stays_below_the_limit_of_open_steps(mesh: AgentMesh) -> None:
    running: set[int] = set()
    peak = 0

    @mesh.agent
    async def wide(count: int, ctx: Context) -> list[int]:
        async def branch(number: int) -> int:
            nonlocal peak
            running.add(number)
            peak = max(peak, len(running))
            await ctx.step("echo", echo, number)
            running.remove(number)
            return number

        return await ctx.sequence(branch(number) for number in range(count))

    async with FakeNode(mesh):
        assert await mesh.call("wide", 300) == list(range(300))
    assert peak == 200


async def test_the_error_of_a_child_shows_both_lines(mesh: AgentMesh) -> None:
    @mesh.agent
    async def child() -> str:
        raise ValueError("empty")

    @mesh.agent
    async def parent(ctx: Context) -> str:
        return await ctx.call(child)

    async with FakeNode(mesh):
        with pytest.raises(HandlerError, match=r"^ValueError: empty$") as failed:
            await mesh.call(parent)
    origin, _, caller = (failed.value.traceback or "").partition("as HandlerError, whose `type` is 'ValueError'")
    assert "in child" in origin and "await ctx.call(child)" in caller
