# Tests need no type annotations.
# mypy: ignore-errors
"""A task outlives its step, and the run crashes. The task finishes once, or the run stalls at that step."""

import asyncio
import contextlib

import pytest

from meshnode import Context, Mesh, StepTimeout
from meshnode.testing import Boundary, FakeNode

pytestmark = pytest.mark.fake_only("it crashes runs")


async def by_timeout(ctx, outer, is_due):
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(ctx.step("outer", outer), 0.1)


async def by_step_timeout(ctx, outer, is_due):
    with contextlib.suppress(StepTimeout):
        await ctx.with_options(timeout=0.1).step("outer", outer)


async def by_cancel(ctx, outer, is_due):
    step = asyncio.create_task(ctx.step("outer", outer))
    await ctx.step("other", is_due.wait)
    step.cancel()
    await asyncio.wait([step])


async def by_race(ctx, outer, is_due):
    await ctx.race([lambda: ctx.step("outer", outer), lambda: ctx.step("other", is_due.wait)])


def transfers(interrupt, moment, effects):
    """The interrupt comes while the transfer is at this moment."""

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks, is_due, is_over = [], asyncio.Event(), asyncio.Event()

        async def reach(place):
            if place == moment:
                is_due.set()
                await is_over.wait()

        async def book(what):
            effects.add(what)
            await reach(f"in {what}")

        async def transfer():
            await ctx.step("debit", lambda: book("debit"))
            await reach("between")
            await ctx.step("credit", lambda: book("credit"))
            effects.add(f"end in attempt {ctx.attempt}")

        async def outer():
            tasks.append(asyncio.create_task(transfer()))
            await asyncio.shield(tasks[0])

        await interrupt(ctx, outer, is_due)
        await ctx.step("next", int)
        is_over.set()
        await asyncio.gather(*tasks)
        await ctx.now()

    return mesh


@pytest.mark.parametrize("moment", ["in debit", "between", "in credit"])
@pytest.mark.parametrize("interrupt", [by_timeout, by_step_timeout, by_cancel, by_race])
async def test_a_shielded_task_finishes_once_or_stalls_the_run(interrupt, moment):
    effects, lost, continued = set(), [], []
    async with FakeNode(mesh := transfers(interrupt, moment, effects)) as node:
        await mesh.call("job")
        [outer] = [each.key for each in node.boundaries if each.key.endswith("outer#0") and each.moment == "before"]
        for boundary in list(node.boundaries):
            node.reset(crash_at=boundary)
            effects.clear()
            run = await (await mesh.start("job")).wait(timeout=30)
            if run.error:
                assert f"a task outlived step {outer} and had not finished" in run.error["message"], boundary
                assert boundary.key != "now#0"
            elif effects and not ({"debit", "credit"} < effects and len(effects) == 3):
                lost.append(boundary)
            continued.append(not run.error and "end in attempt 2" in effects and "debit" in boundary.key)
    assert lost == []
    assert any(continued)


@pytest.mark.parametrize("end", ["returns", "fails", "is canceled"])
@pytest.mark.parametrize("shape", ["plain", "gather", "wait_for", "only a step"])
async def test_a_replay_stalls_if_the_task_was_inside_a_step_at_the_end_of_its_own(end, shape):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks, has_begun, is_over = [], asyncio.Event(), asyncio.Event()

        async def book():
            has_begun.set()
            await is_over.wait()

        async def debit():
            await ctx.step("debit", book)

        async def transfer():
            await (asyncio.gather(debit()) if shape == "gather" else debit() if shape == "plain" else limited())
            is_over.clear()
            await is_over.wait()

        def limited():
            return asyncio.wait_for(debit(), 60)

        async def outer():
            tasks.append(asyncio.create_task(ctx.step("debit", book) if shape == "only a step" else transfer()))
            await has_begun.wait()
            if end == "fails":
                raise ValueError
            if end == "is canceled":
                await asyncio.Future()

        step = asyncio.create_task(ctx.step("outer", outer))
        await ctx.step("other", has_begun.wait)
        if end == "is canceled":
            step.cancel()
        await asyncio.gather(step, return_exceptions=True)
        if shape != "only a step":
            is_over.set()
        await ctx.step("next", asyncio.sleep, 0.02)
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", "now#0", "before")):
        run = await (await mesh.start(job)).wait(timeout=30)
    assert "a task outlived step outer#0 and" in run.error["message"]


@pytest.mark.parametrize("rest", ["a canceled task", "a task without steps", "a wait", "a shield around the step"])
async def test_a_replay_goes_on_if_it_drops_no_work(rest):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks = []

        async def idle():
            if rest == "a canceled task":
                await ctx.step("inner", int)
            await asyncio.Future()

        async def outer():
            tasks.append(asyncio.create_task(ctx.receive("never") if rest == "a wait" else idle()))
            await ctx.step("pause", asyncio.sleep, 0.02)
            if rest == "a canceled task":
                tasks[0].cancel()

        async def work():
            await ctx.step("outer", outer)
            await ctx.now()

        await (asyncio.shield(work()) if rest == "a shield around the step" else asyncio.create_task(work()))

    async with FakeNode(mesh, crash_at=Boundary("job", "0/now#0", "before")):
        run = await (await mesh.start(job)).wait(timeout=30)
    assert (run.error, run.attempts) == (None, 2)


@pytest.mark.parametrize("end", ["returns", "fails"])
async def test_a_step_that_executes_again_without_its_shielded_task_stalls_unless_it_returns(end):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        async def transfer():
            await ctx.step("debit", int)

        async def outer():
            if ctx.attempt == 1:
                await asyncio.shield(transfer())
            elif end == "fails":
                raise ValueError

        with contextlib.suppress(ValueError):
            await ctx.step("outer", outer)
        await ctx.now()
        if ctx.attempt == 2:
            ctx._execution.stop()

    async with FakeNode(mesh, crash_at=Boundary("job", "outer#0/0/debit#0", "unrecorded")):
        run = await (await mesh.start(job)).wait(timeout=30)
    if end == "returns":
        assert (run.error, run.attempts) == (None, 3)
    else:
        assert "a task outlived step outer#0 and" in run.error["message"]
