# Tests need no type annotations.
# mypy: ignore-errors
"""A replay is the same execution. `replay_programs.py` runs longer series."""

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator

import pytest

from meshnode import Context, Mesh
from meshnode._run import _parking
from meshnode._run._leftovers import Leftovers
from meshnode._run._order import Order
from meshnode._run._undo import Undo
from meshnode.testing import Boundary, FakeNode
from meshnode.testing._replay import FakeOrder
from replay_programs import search

pytestmark = [
    pytest.mark.fake_only("it crashes runs"),
    pytest.mark.filterwarnings("ignore:coroutine .* was never awaited"),
]


@pytest.mark.parametrize("grants", [False, True])
async def test_generated_programs_see_the_same_in_every_execution(grants):
    have_failed = [1096, 1320, 1352, 1471, 1518, 1527, 1577, 13110, 13262, 13722, 17995217190896]
    assert await search([*range(10), *have_failed], grants=grants) == []


async def test_the_tasks_of_a_resumed_step_come_to_rest_before_its_first_recorded_chunk(monkeypatch):
    def generate(seed, *_):
        tasks = [[("stream", 0, 4, []), ("step", 1, 0, [])], [("yield", 2, seed, [])]]
        return [("nested", 4, 0, [[("as_completed", 3, 4, tasks)]])]

    monkeypatch.setattr("generated_programs.generate", generate)
    assert await search(range(4)) == []


async def test_a_set_of_tasks_from_another_module_keeps_its_order_inside_a_step():
    helpers, orders, kept = {"__name__": "helpers"}, [], []
    exec("async def echo(number): return number", helpers)

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        async def outer():
            kept.append(tasks := {asyncio.create_task(helpers["echo"](number)) for number in range(20)})
            orders.append([await task for task in tasks])
            await ctx.step("inner", len, orders[-1])

        await ctx.step("outer", outer)

    async with FakeNode(mesh, crash_at=Boundary("job", "outer#0/inner#0", "after")):
        run = await (await mesh.start(job)).wait()
    assert (run.error, orders[0]) == (None, orders[1])


async def test_a_planted_reordering_is_caught(monkeypatch):
    recorded = FakeOrder.recorded

    def by_key(*arguments, **options):
        order = recorded(*arguments, **options)
        return {**order, "ended": sorted(order["ended"]), "optional": order["ended"]}

    monkeypatch.setattr(FakeOrder, "recorded", by_key)
    problems = await search(range(10), timeout=5)
    assert any("and an earlier one" in each for each in problems)


@pytest.mark.parametrize("cancels", [False, True])
async def test_a_planted_stall_at_a_step_whose_tasks_have_finished_is_caught(monkeypatch, cancels):
    def loss_in(_, key):
        return f"a task outlived step {key} and had not finished" if key == "work#0" else None

    gather = ("gather", 2, 0, [[("step", 0, 0, [])], [("step", 1, 0, [])]])
    monkeypatch.setattr("generated_programs.generate", lambda *_: [("nested", 3, 0, [[gather]])])
    monkeypatch.setattr(Leftovers, "loss_in", loss_in)
    monkeypatch.setattr("meshnode.testing._runs.FakeRun.cancel_run", lambda _: None)
    assert ["outlived step work#0" in each for each in await search([0], cancels=cancels)] == [True] * 2


async def test_a_replay_logs_nothing_twice(mesh, caplog):
    @mesh.agent
    async def talkative(ctx: Context) -> None:
        ctx.log.info("before")
        await ctx.ask_human("Go on?")
        ctx.log.info("after")

    with caplog.at_level(logging.INFO, "meshnode.agents"):
        async with FakeNode(mesh) as node:
            run = await mesh.start(talkative)
            await run.wait()
            node.crash()
            await run.resume("yes")
            assert (await run.wait()).attempts == 2
    lines = [each.getMessage() for each in caplog.records if each.name == "meshnode.agents.talkative"]
    assert lines == [f"run {run.id} of talkative: {word}" for word in ("before", "after")]


async def test_a_backoff_does_not_change_who_takes_the_next_item():
    mesh, paid, has_begun = Mesh(), [], {name: asyncio.Event() for name in "ABCD"}

    async def pay(name):
        has_begun[name].set()
        await has_begun[{"B": "C", "C": "D"}.get(name, name)].wait()
        paid.append(name)

    @mesh.agent
    async def payers(ctx: Context) -> None:
        names = list("ABCD")

        async def payer():
            while names:
                await ctx.step("pay", pay, name := names.pop(0))
                await asyncio.sleep(0.1 if name == "A" else 0)

        await asyncio.gather(payer(), payer())
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("payers", "now#0", "before")):
        run = await (await mesh.start(payers)).wait()
    assert (run.error, run.attempts, sorted(paid)) == (None, 2, list("ABCD"))


async def test_a_run_parks_only_when_no_task_works_and_no_timeout_is_due(monkeypatch):
    monkeypatch.setattr(_parking, "_POLL_SECONDS", 0.01)
    mesh = Mesh()

    @mesh.agent
    async def waits(how: str, ctx: Context) -> str:
        if how == "timeout":
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(ctx.receive("stop"), 1.5)
            return how

        async def work():
            if how == "sleep":
                await asyncio.sleep(1.5)
            await (asyncio.to_thread(time.sleep, 1.5 * (how == "io")) if how != "queue" else asyncio.Queue().get())
            return how

        return await ctx.race([work, ctx.receive("stop")])

    async with FakeNode(mesh, park_after=1) as node:
        idle, ways = await mesh.start(waits, "queue"), ["timeout", "sleep", "io"]
        assert await asyncio.gather(*(mesh.call(waits, how) for how in ways)) == ways
        while not node.runs[idle.id].is_parked:
            await asyncio.sleep(0.01)


async def test_a_cancel_is_recorded_before_the_decision_that_follows_it(mesh):
    @mesh.agent
    async def racing(ctx: Context) -> None:
        await ctx.race([lambda: ctx.step("a", asyncio.sleep, 0), lambda: ctx.step("b", asyncio.sleep, 0)])

    async with FakeNode(mesh, crash_at=Boundary("racing", "race#0/1/b#0", "after")) as node:
        await mesh.call(racing)
    sent = [(frame["type"], frame.get("key")) for sender, frame in node.frames if sender == "worker"]
    assert sent[sent.index(("step", "race#0")) - 1] == ("note", None)


@pytest.mark.parametrize("differs", [False, True])
async def test_a_task_that_outlives_a_canceled_step_goes_on_in_a_replay_unless_its_arguments_differ(mesh, differs):
    has_begun, is_canceled, has_ended = asyncio.Event(), asyncio.Event(), asyncio.Event()

    @mesh.agent
    async def job(ctx: Context) -> None:
        async def leftover():
            if ctx.attempt == 2:  # This time, the cancel comes first.
                has_begun.set()
                await is_canceled.wait()
            await ctx.step("inner", int, differs and is_canceled.is_set())
            has_ended.set()

        async def outer():
            await asyncio.wait([asyncio.create_task(leftover())])

        step = asyncio.create_task(ctx.step("outer", outer))
        await has_begun.wait()
        step.cancel()
        await asyncio.wait([step])
        is_canceled.set()
        await has_ended.wait()
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", "outer#0/0/inner#0", "unrecorded")):
        run = await (await mesh.start(job)).wait()
    assert (run.attempts, has_ended.is_set()) == (2, not differs)
    assert "outer#0/0/inner#0" in run.error["message"] if differs else run.error is None


async def test_a_step_that_has_read_a_child_late_gets_the_same_chunks_again(mesh):
    has_begun, may_end, has_passed, reads = asyncio.Event(), asyncio.Event(), asyncio.Event(), []

    @mesh.agent
    async def words(_: None) -> AsyncIterator[str]:
        has_begun.set()
        await may_end.wait()
        yield "a"
        yield "b"

    @mesh.agent
    async def job(ctx: Context) -> None:
        async def read():
            if ctx.attempt == 2:  # The child ends, and then another step, before this one asks for the child again.
                may_end.set()
                await has_passed.wait()
            reads.append([chunk async for chunk in ctx.stream(words, None)])
            await ctx.now()

        async def outlast_child():
            await has_begun.wait()
            if ctx.attempt == 1:
                ctx._execution.stop()
            await may_end.wait()
            while node.runs[ctx.run_id].steps["read#0/words#0"].result is None:
                await asyncio.sleep(0.01)

        reading = asyncio.create_task(ctx.step("read", read))
        await ctx.step("other", outlast_child)
        has_passed.set()
        await reading

    async with FakeNode(mesh, crash_at=Boundary("job", "read#0/now#0", "after")) as node:
        run = await (await mesh.start(job)).wait()
    assert (run.error, run.attempts, reads) == (None, 3, [["a", "b"]] * 2)


@pytest.mark.skipif(not hasattr(asyncio, "timeout"), reason="it came with Python 3.11")
@pytest.mark.parametrize("limits", [(60, 0), (0, 60)])
async def test_a_timeout_that_is_over_at_its_start_does_not_follow_the_clock(mesh, limits):
    outcomes = []

    @mesh.agent
    async def job(ctx: Context) -> None:
        try:
            async with asyncio.timeout(limits[ctx.attempt - 1]):
                for _ in range(5):
                    await asyncio.sleep(0)
                outcomes.append(await ctx.sleep(0.2))
        except TimeoutError:
            outcomes.append("late")
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", "now#0", "after"), skip_sleeps=False):
        run = await (await mesh.start(job)).wait(timeout=30)
    assert (run.error, outcomes) == (None, [None if limits[0] else "late"] * 2)


@pytest.mark.skipif(not hasattr(asyncio, "timeout"), reason="it came with Python 3.11")
async def test_such_a_timeout_also_fires_in_a_journal_that_lacks_its_event(mesh, monkeypatch):
    monkeypatch.setattr(Order, "record", lambda *_: None)

    @mesh.agent
    async def job(ctx: Context) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0):
                await asyncio.Queue().get()
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", "now#0", "after")):
        run = await (await mesh.start(job)).wait(timeout=30)
    assert (run.error, run.attempts) == (None, 2)


async def test_a_canceled_program_undoes_or_names_every_booking():
    have_failed = [17987343220970]
    assert await search([*range(10), *have_failed], cancels=True) == []


async def test_a_planted_hole_in_undo_is_caught(monkeypatch):
    note = Undo.note

    async def forget_concurrent(self, key, name, body, options):
        await note(self, key, name, (lambda: asyncio.sleep(0)) if "/" in key else body, options)

    monkeypatch.setattr(Undo, "note", forget_concurrent)
    assert any("and undone" in each for each in await search(range(4), cancels=True))
