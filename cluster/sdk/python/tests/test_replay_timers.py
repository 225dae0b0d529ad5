# Tests need no type annotations.
# mypy: ignore-errors
"""Timers, locks and I/O outside steps have no position, and still do not change or stall a replay."""

import asyncio
import contextlib
import time

import pytest

from meshnode import Context, Mesh
from meshnode._run import _parking, _watchdog
from meshnode.testing import Boundary, FakeNode
from meshnode.testing._attempts import FakeAttempt

pytestmark = pytest.mark.fake_only("it crashes runs")


@pytest.fixture(autouse=True)
def short_deadlines(monkeypatch):
    monkeypatch.setattr(_parking, "_POLL_SECONDS", 0.01)
    for name in ("_POLL_SECONDS", "_DEADLINE_SECONDS", "_CHANGED_SECONDS", "_SHORT_SECONDS"):
        monkeypatch.setattr(_watchdog, name, getattr(_watchdog, name) / 20)


async def replayed(function):
    """The run, and what the function returned in each execution."""
    mesh, seen = Mesh(), []

    @mesh.agent
    async def job(ctx: Context) -> None:
        seen.append(await function(ctx))
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", "now#0", "after")):
        return await (await mesh.start(job)).wait(), seen


async def io_before_a_timeout(ctx):
    async def quote(seconds):
        await ctx.step("quote", asyncio.sleep, seconds)
        await asyncio.to_thread(time.sleep, 0.02)

    done, _ = await asyncio.wait([asyncio.create_task(quote(each)) for each in (0, 99)], timeout=0.5)
    return len(done)


async def two_timeouts_without_a_step(ctx):
    await asyncio.wait_for(asyncio.sleep(0.02), 99)
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(asyncio.Event().wait(), 0.01)


async def a_deadline_that_has_passed_since(ctx):
    async with asyncio.timeout(99 if ctx.attempt == 1 else -1):
        await ctx.step("a", int)


async def a_timer_that_cancels(ctx):
    async def limited():
        task = asyncio.create_task(ctx.step("slow", asyncio.sleep, 99))
        asyncio.get_running_loop().call_later(0.3, task.cancel)
        await asyncio.gather(task, return_exceptions=True)

    await asyncio.wait_for(limited(), 3600)


async def a_timeout_around_yields(ctx):
    async def compute():
        for _ in range(600):
            time.sleep(0.001)
            await asyncio.sleep(0)

    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(compute(), 0.01)


async def a_lock_that_another_run_holds(ctx):
    async def locked():
        async with lock:
            await ctx.step("a", int)

    await (lock := asyncio.Lock()).acquire()
    holder = asyncio.get_running_loop().run_in_executor(None, time.sleep, 0.8 * (ctx.attempt - 1))
    holder.add_done_callback(lambda _: lock.release())
    await asyncio.gather(locked(), ctx.step("b", asyncio.sleep, 0.1))


async def a_sleep_that_the_replay_cuts_short(ctx):
    async def branch():
        await asyncio.sleep(0.01 if ctx.attempt == 1 else 99)
        await ctx.step("a", int)

    await asyncio.gather(branch())


@pytest.mark.parametrize(
    "function",
    [
        io_before_a_timeout,
        two_timeouts_without_a_step,
        *([a_deadline_that_has_passed_since] if hasattr(asyncio, "timeout") else []),
        a_timer_that_cancels,
        a_timeout_around_yields,
        a_lock_that_another_run_holds,
        a_sleep_that_the_replay_cuts_short,
    ],
)
async def test_a_replay_is_the_same(function):
    run, seen = await replayed(function)
    assert (run.error, run.warnings, seen) == (None, [], seen[:1] * 2)


LIBRARY = {"__name__": "library", "asyncio": asyncio}
exec(compile("async def limited(*a): await asyncio.wait_for(*a)", "/site-packages/library.py", "exec"), LIBRARY)


async def after_a_step(ctx, wait):
    await ctx.step("a", int)
    await wait


TIMEOUTS = {
    "as a task": lambda ctx, wait: asyncio.create_task(asyncio.wait_for(wait, 0.01)),
    "in gather": lambda ctx, wait: asyncio.gather(asyncio.wait_for(wait, 0.01)),
    "in zip": lambda ctx, wait: ctx.zip(asyncio.wait_for(wait, 0.01)),
    "in wait_for": lambda ctx, wait: asyncio.wait_for(asyncio.wait_for(wait, 0.01), 99),
    "wait as a task": lambda ctx, wait: asyncio.create_task(asyncio.wait([asyncio.create_task(wait)], timeout=0.01)),
    "a library's, between steps": lambda ctx, wait: LIBRARY["limited"](after_a_step(ctx, wait), 0.3),
}


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("form", TIMEOUTS)
async def test_a_timeout_has_a_position_wherever_it_is_awaited(form):
    """Without one, a replay would fire it by the clock, in another order or not at all."""
    mesh = Mesh()

    @mesh.agent
    async def job(ctx: Context) -> None:
        with contextlib.suppress(asyncio.TimeoutError):
            await TIMEOUTS[form](ctx, asyncio.sleep(99))
        await ctx.now()

    async with FakeNode(mesh) as node:
        await mesh.call(job)
    events = [event["kind"] for _, frame in node.frames if frame["type"] == "note" for event in frame["events"]]
    assert events.count("timeout") == 1


async def test_jitter_before_a_lock_is_a_warning():
    async def jitter(ctx):
        async def branch(number):
            await asyncio.sleep(0.02 if number == ctx.attempt else 0)
            async with lock:
                return await ctx.step("a", int, number)

        lock = asyncio.Lock()
        return await asyncio.gather(branch(1), branch(2))

    run, seen = await replayed(jitter)
    assert seen == [[1, 2]] * 2
    assert "waited for a lock" in run.warnings[0].message


async def test_jitter_before_a_lock_stalls_a_step_that_has_captured_the_order():
    async def jitter(ctx):
        async def branch(number):
            await asyncio.sleep(0.02 if number == ctx.attempt else 0)
            async with lock:
                numbers.append(await ctx.step("a", int, number))

        lock, numbers = asyncio.Lock(), []
        await asyncio.gather(branch(1), branch(2))
        winner = numbers[0]
        await ctx.step("notify", lambda: winner)
        return winner

    run, seen = await replayed(jitter)
    assert seen == [2]
    assert run.error["code"] == "diverged" and "notify#0" in run.error["message"]


async def test_a_replay_that_never_reaches_its_step_stalls():
    async def stuck(ctx):
        async def first():
            if ctx.attempt > 1:
                await asyncio.Future()
            await ctx.step("a", asyncio.sleep, 0)

        await asyncio.gather(first(), ctx.step("b", asyncio.sleep, 0.05))

    run, _ = await replayed(stuck)
    assert "where the journal has step 0/a#0" in run.error["message"]


async def test_a_task_that_outlives_a_replay_gets_its_timeout():
    tasks = []

    async def starter(ctx):
        if ctx.attempt > 1:
            tasks.append(asyncio.create_task(asyncio.wait([asyncio.Future()], timeout=0.001)))
        await asyncio.sleep(0.05)

    await replayed(starter)
    assert not (await tasks[0])[0]


async def test_a_parked_run_remembers_its_timeout(mesh):
    @mesh.agent
    async def job(ctx: Context) -> bool:
        done, _ = await asyncio.wait([task := asyncio.create_task(ctx.receive("go"))], timeout=0.02)
        await task
        return bool(done)

    async with FakeNode(mesh, park_after=1) as node:
        run = await mesh.start(job)
        while not node.runs[run.id].is_parked:
            await asyncio.sleep(0.01)
        await run.signal("go")
        assert await run.result() is False


@pytest.mark.parametrize("limit", ["wait_for", "wait_for after a step", "the step's own"])
async def test_a_step_that_a_stall_holds_up_does_not_time_out(limit, monkeypatch):
    def diverge_later(attempt, reason):
        """A real node first waits for the steps in progress."""
        asyncio.get_running_loop().call_later(0.1, diverge, attempt, reason)

    diverge, timeouts = FakeAttempt._diverge, []
    monkeypatch.setattr(FakeAttempt, "_diverge", diverge_later)

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        async def outer():
            if limit == "wait_for after a step":
                await ctx.step("inner", int)
            if ctx.attempt > 1:
                ctx._execution.report_stall("other#0", "another branch differs")
            try:
                await asyncio.wait_for(ctx.step("inner", int), seconds if "wait_for" in limit else None)
            except asyncio.TimeoutError:
                timeouts.append(ctx.attempt)
                raise

        seconds = 99 if ctx.attempt == 1 else 0.001
        await ctx.with_options(timeout=None if "wait_for" in limit else seconds).step("outer", outer)

    async with FakeNode(mesh, crash_at=Boundary("job", "outer#0/inner#0", "after")) as node:
        run = await (await mesh.start(job)).wait()
    assert "another branch differs" in run.error["message"]
    sent = [(frame["type"], frame.get("key")) for sender, frame in node.frames if sender == "worker"]
    assert (timeouts, ("end", "outer#0") in sent) == ([], False)
    assert any(kind == "stall" and key.startswith("outer#0/") for kind, key in sent), "a real node would wait for ever"
