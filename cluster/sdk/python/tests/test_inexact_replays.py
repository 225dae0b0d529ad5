# Tests need no type annotations.
# mypy: ignore-errors
"""Where a replay cannot be exact, the run stalls or warns."""

import asyncio
import contextlib
import contextvars
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from meshnode import AgentMesh, BlockingContext, Context, OutcomeUnknown
from meshnode._run import _format, _once, _watchdog
from meshnode.testing import Boundary, FakeNode

pytestmark = pytest.mark.fake_only("it crashes runs")


@pytest.fixture(autouse=True)
def short_deadlines(monkeypatch):
    monkeypatch.setattr(_once, "_DEADLINE_SECONDS", 0.5)
    for name in ("_POLL_SECONDS", "_SHORT_SECONDS"):
        monkeypatch.setattr(_watchdog, name, getattr(_watchdog, name) / 20)


async def replayed(function, key="now#0", moment="after"):
    @(mesh := AgentMesh()).agent
    async def job(ctx: Context) -> None:
        await function(ctx)
        await ctx.now()

    async with FakeNode(mesh, crash_at=Boundary("job", key, moment)):
        return await (await mesh.start(job)).wait()


def library_task(name):
    """A library that calls a function in a task of its own."""
    names = {"__name__": "library"}
    exec(compile(f"async def {name}(function): await function()", "/site-packages/library.py", "exec"), names)
    return names[name]


@pytest.mark.parametrize("moment", ["unrecorded", "after"])
@pytest.mark.parametrize("inside", ["", "pay#0/"])
async def test_a_once_step_does_not_execute_again_when_a_library_renames_its_task(moment, inside):
    charged = []

    async def function(ctx):
        async def charge():
            await ctx.step("charge", lambda: charged.append("card"), once=True)

        runner = library_task("old" if ctx.attempt == 1 else "new")
        await asyncio.gather(runner(lambda: ctx.step("pay", charge) if inside else charge()))

    run = await replayed(function, f"old.0/{inside}charge#0", moment)
    assert charged == ["card"]
    assert f"where the journal has step old.0/{inside}charge#0" in run.error["message"]
    # The order of the journal already stops a replay that passes over an outcome.
    assert ("it is marked 'once'" in run.error["message"]) == (moment == "unrecorded" or bool(inside))


async def test_a_step_inside_one_with_a_long_key_is_no_rival_of_a_later_once_step():
    charged = []

    async def function(ctx):
        async def nested(depth):
            if depth:
                return await ctx.step("x" * 100, lambda: nested(depth - 1))
            return await ctx.step("charge", lambda: charged.append("inner"), once=True)

        await nested(3)
        await ctx.now()
        await ctx.step("charge", lambda: charged.append("outer"), once=True)

    run = await replayed(function)
    assert (run.error, charged) == (None, ["inner", "outer"])


async def repeats_a_charge(seed):
    """Tasks charge cards. In a replay, some tasks have other names, which also shifts the numbers of the others."""
    chance, charged = random.Random(seed), []

    async def function(ctx):
        async def charge(card):
            with contextlib.suppress(OutcomeUnknown):
                await ctx.step("charge", lambda: charged.append(card), once=True)

        names = ["old" if ctx.attempt == 1 or chance.random() < 0.5 else "new" for _ in "ABC"]
        await asyncio.gather(
            *(library_task(name)(lambda c=card: charge(c)) for name, card in zip(names, "ABC", strict=True))
        )

    await replayed(function, f"old.{chance.randrange(3)}/charge#0", chance.choice(["unrecorded", "after"]))
    return len(set(charged)) < len(charged)


@pytest.mark.parametrize("is_planted", [False, True])
async def test_no_renaming_repeats_a_once_step_unless_the_guard_is_gone(is_planted, monkeypatch):
    monkeypatch.setattr(_once, "_DEADLINE_SECONDS", 0.05)
    if is_planted:
        monkeypatch.setattr(_once.OnceGuard, "_rival", lambda *_: None)
    assert any([await repeats_a_charge(seed) for seed in range(8)]) == is_planted


async def test_a_new_once_step_waits_for_an_interrupted_one_of_its_name():
    charged = []

    async def function(ctx):
        async def charge(number):
            await asyncio.to_thread(int) if (number == 0) == (ctx.attempt > 1) else None
            await asyncio.sleep(99 * (number == 1 and ctx.attempt == 1))
            await ctx.step("charge", lambda: charged.append(number), once=True)

        await asyncio.gather(charge(0), charge(1), return_exceptions=True)

    run = await replayed(function, "0/charge#0", "unrecorded")
    assert (run.error, charged) == (None, [0, 1])


@pytest.mark.parametrize("retry", [None, 2])
async def test_a_cancel_from_inside_a_step_is_its_error(retry):
    seen, calls = [], []

    async def fetch():
        calls.append(reply := asyncio.Future())
        reply.cancel()
        await reply

    async def function(ctx):
        seen.extend(await asyncio.gather(ctx.step("fetch", fetch, retry=retry), return_exceptions=True))

    run = await replayed(function)
    assert (run.error, len(calls)) == (None, retry or 1)
    assert [repr(each) for each in seen] == [
        repr(RuntimeError("something that the step 'fetch#0' awaited was canceled"))
    ] * 2


async def concurrent_steps(ctx):
    await asyncio.gather(ctx.step("a", int), ctx.step("b", int))


@pytest.mark.parametrize(("function", "warns"), [(concurrent_steps, True), (lambda ctx: ctx.step("a", int), False)])
async def test_another_python_is_a_warning_for_a_run_with_tasks(function, warns, monkeypatch):
    async def upgraded(ctx):
        with monkeypatch.context() as patch:
            if ctx.attempt == 1:
                patch.setattr(_format, "PYTHON", "3.9")
            await function(ctx)

    run = await replayed(upgraded)
    assert run.error is None
    assert ["Python 3.9 has executed this run" in each.message for each in run.warnings] == [True] * warns


@pytest.mark.parametrize("jobs", [1, 2])
async def test_threads_that_race_are_a_warning(jobs):
    def work(ctx):
        with ThreadPoolExecutor() as pool:
            for number in range(jobs):
                pool.submit(contextvars.copy_context().run, ctx.step, "load", int, number)

    run = await replayed(lambda ctx: asyncio.to_thread(work, ctx.blocking))
    assert run.error is None
    assert ["several threads" in each.message for each in run.warnings] == [True] * (jobs > 1)


@pytest.mark.parametrize("kind", ["subclass", "attribute", "callback", "list"])
async def test_a_factory_that_keeps_its_tasks_gets_them_and_is_a_warning(kind):
    made, seen = [], []

    def factory(loop, coroutine, **options):
        task = (type("Own", (asyncio.Task,), {}) if kind == "subclass" else asyncio.Task)(
            coroutine, loop=loop, **options
        )
        if kind == "attribute":
            task.trace = 1
        elif kind == "callback":
            task.add_done_callback(id)
        elif kind == "list":
            made.append(task)
        return task

    async def function(ctx):
        await (task := asyncio.create_task(ctx.step("a", int)))
        seen.append(type(task).__name__)

    asyncio.get_running_loop().set_task_factory(factory)
    run = await replayed(function)
    assert seen == ["Own" if kind == "subclass" else "Task"] * 2
    assert "task factory" in run.warnings[0].message


async def test_a_run_without_tasks_writes_no_note(mesh):
    @mesh.agent
    def job(ctx: BlockingContext) -> None:
        ctx.with_options(timeout=30).step("a", asyncio.wait_for, asyncio.sleep(0), 30)

    async with FakeNode(mesh) as node:
        await mesh.call(job)
    assert "note" not in [frame["type"] for _, frame in node.frames]


async def test_a_replay_that_waits_for_its_outcomes_in_another_order_stalls(monkeypatch):
    monkeypatch.setattr(_watchdog, "_DEADLINE_SECONDS", 0.2)
    seen = []

    async def function(ctx):
        async def take(name, is_first):
            if not is_first:
                await first.wait()
            await ctx.step(name, int)
            seen.append(name)
            first.set()

        first = asyncio.Event()
        await asyncio.gather(take("a", ctx.attempt == 1), take("b", ctx.attempt > 1))

    run = await replayed(function)
    assert seen == ["a", "b"]
    assert "where the journal has step 0/a#0" in run.error["message"]


async def test_threads_that_race_do_not_give_a_step_the_result_for_other_data():
    def work(ctx):
        with ThreadPoolExecutor() as pool:
            jobs = [pool.submit(contextvars.copy_context().run, ctx.step, "load", int, number) for number in range(2)]
        winner = jobs[ctx.attempt - 1].result()  # As if another job had ended first.
        ctx.step("notify", lambda: winner)

    run = await replayed(lambda ctx: asyncio.to_thread(work, ctx.blocking))
    assert run.error["code"] == "diverged" and "notify#0" in run.error["message"]


async def test_threads_that_race_do_not_stall_steps_that_share_a_cache():
    def work(ctx):
        with ThreadPoolExecutor() as pool:
            for number in range(2):
                pool.submit(contextvars.copy_context().run, ctx.step, "load", int, number)
        cache = {}
        ctx.step("first", lambda: cache.setdefault("rate", 7))
        ctx.step("second", lambda: cache.setdefault("rate", 7))

    run = await replayed(lambda ctx: asyncio.to_thread(work, ctx.blocking))
    assert (run.error, run.attempts) == (None, 2)
