# Tests need no type annotations.
# mypy: ignore-errors
"""A task outlives its step, and the run crashes. The task finishes once, or the run stalls at that step."""

import asyncio
import contextlib
import contextvars
import sys

import pytest

from meshnode import Context, Mesh, Retry, StepTimeout
from meshnode.testing import Boundary, FakeNode

pytestmark = pytest.mark.fake_only("it crashes runs")
LIMIT = 10_000


def expire_limits():
    """Runs the timers of the limits now, so that no test depends on the machine's speed."""
    loop = asyncio.get_running_loop()
    for timer in list(loop._scheduled):
        if not timer.cancelled() and LIMIT - 100 < timer.when() - loop.time() <= LIMIT:
            loop.call_soon(timer._callback, *timer._args, context=timer._context)


async def by_timeout(ctx, outer, is_due):
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(ctx.step("outer", outer), LIMIT)


async def by_step_timeout(ctx, outer, is_due):
    with contextlib.suppress(StepTimeout):
        await ctx.with_options(timeout=LIMIT).step("outer", outer)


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
                expire_limits()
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
        tasks, has_begun, is_over, has_debited = [], asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def book():
            has_begun.set()
            await is_over.wait()

        async def debit():
            await ctx.step("debit", book)

        async def transfer():
            await (asyncio.gather(debit()) if shape == "gather" else debit() if shape == "plain" else limited())
            has_debited.set()
            await asyncio.Future()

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
            await ctx.step("next", has_debited.wait)
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", "now#0", "before")):
        run = await (await mesh.start(job)).wait(timeout=30)
    assert "a task outlived step outer#0 and" in run.error["message"]


@pytest.mark.parametrize("rest", ["a canceled task", "a task without steps", "a wait", "a shield around the step"])
async def test_a_replay_goes_on_if_it_drops_no_work(rest):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks, is_idle = [], asyncio.Event()

        async def idle():
            if rest == "a canceled task":
                await ctx.step("inner", int)
            is_idle.set()
            await asyncio.Future()

        async def outer():
            tasks.append(asyncio.create_task(ctx.receive("never") if rest == "a wait" else idle()))
            await ctx.step("pause", int if rest == "a wait" else is_idle.wait)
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


SHAPES = {
    "shield": asyncio.shield,
    "shield of gather": lambda work: asyncio.shield(asyncio.gather(work)),
    "shield of wait_for": lambda work: asyncio.shield(asyncio.wait_for(work, 60)),
    "wait": lambda work: asyncio.wait([asyncio.create_task(work)]),
    "await": asyncio.create_task,
    "gather": asyncio.gather,
}


@pytest.mark.parametrize("has_finished", [False, True])
@pytest.mark.parametrize("shape", [each for each in SHAPES if each != "wait"])
async def test_a_replay_stalls_if_a_shielded_task_had_taken_no_step_yet(shape, has_finished):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks, is_due, is_over = [], asyncio.Event(), asyncio.Event()

        async def transfer():
            tasks.extend(set(ctx._execution.timeouts.tasks) - before)
            is_due.set()
            await is_over.wait()
            await ctx.step("debit", int)

        async def outer():
            before.update(ctx._execution.timeouts.tasks)
            await SHAPES[shape](transfer())

        before = set()
        await by_cancel(ctx, outer, is_due)
        if has_finished:
            is_over.set()
            await asyncio.gather(*tasks, return_exceptions=True)
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", "now#0", "before")):
        run = await (await mesh.start(job)).wait(timeout=30)
    if "shield" in shape and not has_finished:
        assert "a task outlived step outer#0 and" in run.error["message"]
    else:
        assert (run.error, run.attempts) == (None, 2)


@pytest.mark.parametrize("shape", SHAPES)
async def test_a_replay_creates_a_task_again_before_the_cancel_that_it_would_survive(shape):
    """The crash comes between the outcome that causes the cancel and the cancel. The debit is still open."""
    effects, survives = [], shape not in ("await", "gather")

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        is_due, is_over, has_ended = asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def debit():
            is_due.set()
            await is_over.wait()

        async def transfer():
            await ctx.step("debit", debit)
            await ctx.step("credit", effects.append, "credit")
            has_ended.set()

        async def outer():
            await asyncio.to_thread(int)
            await SHAPES[shape](transfer())

        await by_cancel(ctx, outer, is_due)
        is_over.set()
        if survives:
            await asyncio.wait_for(has_ended.wait(), 20)

    async with FakeNode(mesh, crash_at=Boundary("job", "other#0", "after")) as node:
        run = await (await mesh.start(job)).wait(timeout=30)
    assert (run.error, run.attempts, effects) == (None, 2, ["credit"] * survives)
    events = [event["kind"] for _, frame in node.frames for event in frame.get("events", ())]
    assert ("request" in events) == survives


@pytest.mark.parametrize("end", ["returns", "fails"])
async def test_a_task_is_marked_before_the_outcome_of_its_step(end):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks, has_debited = [], asyncio.Event()

        async def transfer():
            await ctx.step("debit", int)
            has_debited.set()
            await asyncio.Future()

        async def outer():
            tasks.append(asyncio.create_task(transfer()))
            await has_debited.wait()
            if end == "fails":
                raise ValueError

        with contextlib.suppress(ValueError):
            await ctx.step("outer", outer)

    async with FakeNode(mesh, crash_at=Boundary("job", "outer#0", "after")):
        run = await (await mesh.start(job)).wait(timeout=30)
    assert "a task outlived step outer#0 and" in run.error["message"]


@pytest.mark.parametrize("shape", ["await", "gather", "only a step"])
async def test_the_other_branch_of_a_failed_gather_does_not_stall_a_replay(shape):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        has_begun = asyncio.Event()

        async def wait():
            has_begun.set()
            await asyncio.Future()

        async def inner():
            await ctx.step("slow", wait)

        async def slow():
            await SHAPES[shape](inner())

        async def fail():
            await has_begun.wait()
            raise ValueError

        async def outer():
            await asyncio.gather(fail(), ctx.step("slow", wait) if shape == "only a step" else slow())

        with contextlib.suppress(ValueError):
            await ctx.step("outer", outer)
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", "now#0", "before")):
        run = await (await mesh.start(job)).wait(timeout=30)
    assert (run.error, run.attempts) == (None, 2)


async def test_a_marked_task_that_a_replay_has_finished_is_not_lost():
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks, has_debited = [], asyncio.Event()

        async def transfer():
            await ctx.step("debit", int)
            has_debited.set()
            if ctx.attempt == 1:
                await asyncio.Future()

        async def outer():
            tasks.append(asyncio.create_task(transfer()))
            await (has_debited.wait() if ctx.attempt == 1 else tasks[0])
            raise ValueError

        with contextlib.suppress(ValueError):
            await ctx.step("outer", outer)

    async with FakeNode(mesh, crash_at=Boundary("job", "outer#0", "unrecorded")):
        run = await (await mesh.start(job)).wait(timeout=30)
    assert (run.error, run.attempts) == (None, 2)


async def in_background(work):
    task = asyncio.create_task(work)
    await asyncio.Future()
    await task


async def awaited_later(work, wait=lambda task: task):
    task = asyncio.create_task(work)
    await asyncio.sleep(0)
    await wait(task)


async def in_group(work):
    async with asyncio.TaskGroup() as group:
        group.create_task(work)


async def canceled_later(work):
    task = asyncio.create_task(work)
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.Future()


async def finished(work):
    await asyncio.wait([asyncio.create_task(work)])
    await asyncio.Future()


async def by_failure(ctx, outer, is_due):
    with contextlib.suppress(ValueError):
        await ctx.step("outer", outer)


async def by_watchdog(ctx, outer, is_due):
    step = asyncio.create_task(ctx.step("outer", outer))
    await is_due.wait()
    step.cancel()
    await asyncio.wait([step])


def crash_at_rest(ctx, turns=20):
    action = (crash_at_rest, ctx, turns - 1) if turns else (ctx._execution.stop,)
    asyncio.get_running_loop().call_soon(*action, context=contextvars.Context())


async def ending_early(start, interrupt, *, early_ends=1, is_open=True):
    """The worker crashes after the debit. The step's function then ends so many times before it creates the task."""
    effects, ends = [], iter(range(early_ends))

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        is_due = asyncio.Event()

        async def transfer():
            try:
                await ctx.step("debit", effects.append, "debit")
            finally:
                if ctx.attempt == 1:
                    crash_at_rest(ctx)
            if ctx.attempt > 1:
                await ctx.step("credit", effects.append, "credit")
            elif is_open:
                await asyncio.Future()

        async def outer():
            if ctx.attempt > 1 and next(ends, None) is not None:
                if interrupt not in (by_step_timeout, by_watchdog):
                    raise ValueError
                is_due.set()
                expire_limits()
                await asyncio.Future()
            await start(transfer())

        await interrupt(ctx, outer, is_due)

    async with FakeNode(mesh, skip_sleeps=False):
        return await (await mesh.start(job)).wait(timeout=30), effects


LOOSE = {
    "background": in_background,
    "wait": SHAPES["wait"],
    "later shield": lambda work: awaited_later(work, asyncio.shield),
}


@pytest.mark.parametrize("interrupt", [by_failure, by_step_timeout, by_watchdog])
@pytest.mark.parametrize("shape", LOOSE)
async def test_a_step_that_ends_before_it_creates_its_loose_task_again_stalls(shape, interrupt):
    run, effects = await ending_early(LOOSE[shape], interrupt)
    assert effects == ["debit"]
    assert "a task outlived step outer#0 and" in run.error["message"]


TIED = {
    "await": asyncio.create_task,
    "gather": asyncio.gather,
    "wait_for": lambda work: asyncio.wait_for(work, 60),
    "wait_for of a task": lambda work: asyncio.wait_for(asyncio.create_task(work), 60),
    "wait_for of gather": lambda work: asyncio.wait_for(asyncio.gather(work), 60),
    **({"task group": in_group} if sys.version_info >= (3, 11) else {}),
}
RELEASED = {
    "later await": awaited_later,
    "later gather": lambda work: awaited_later(work, asyncio.gather),
    "canceled": canceled_later,
    "finished": finished,
}


@pytest.mark.parametrize("shape", TIED | RELEASED)
async def test_a_step_may_end_before_it_creates_a_task_that_would_not_have_survived(shape):
    run, _ = await ending_early((TIED | RELEASED)[shape], by_failure, is_open=shape != "finished")
    assert (run.error, run.attempts) == (None, 2)


@pytest.mark.parametrize("shape", [*TIED, "wait"])
async def test_only_a_loose_task_costs_notes(shape):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        async def transfer():
            await ctx.step("debit", int)
            await ctx.step("credit", int)

        async def outer():
            await (TIED | SHAPES)[shape](transfer())

        await ctx.step("outer", outer)

    async with FakeNode(mesh) as node:
        await mesh.call(job)
    kinds = [{event["kind"] for event in frame["events"]} for _, frame in node.frames if frame["type"] == "note"]
    assert sum(each != {"format"} for each in kinds) == (2 if shape == "wait" else 0)


@pytest.mark.parametrize("early_ends", [1, 2, 3])
async def test_a_later_try_may_create_the_loose_task_again(early_ends):
    async def with_retries(ctx, outer, _):
        await by_failure(ctx.with_options(retry=Retry(3, delay=0.001)), outer, None)

    async def start(work):
        await SHAPES["wait"](work)
        raise ValueError

    run, effects = await ending_early(start, with_retries, early_ends=early_ends)
    if early_ends < 3:
        assert (run.error, effects[-1]) == (None, "credit")
    else:
        assert "a task outlived step outer#0~3 and" in run.error["message"]


async def test_a_cancel_between_two_tries_does_not_drop_a_loose_task():
    async def in_the_pause(ctx, outer, _):
        step = asyncio.create_task(ctx.with_options(retry=Retry(2, delay=60)).step("outer", outer))
        while not ctx._execution.awaits_answer("outer#0~2~wait"):
            await asyncio.sleep(0.01)
        step.cancel()
        await asyncio.wait([step])

    run, _ = await ending_early(in_background, in_the_pause)
    assert "a task outlived step outer#0 and" in run.error["message"]
