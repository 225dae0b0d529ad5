# Tests need no type annotations.
# mypy: ignore-errors
"""A step's function executes again, and its cancel arrives at another await. Or a task outlives the function."""

import asyncio
import contextlib
import itertools

import pytest

from meshnode import Context, Mesh, OutcomeUnknown
from meshnode._run import _cleanups
from meshnode.testing import Boundary, FakeNode

crashes = pytest.mark.fake_only("it crashes runs")
EFFECTS = []
NEVER = None


async def effect(what):
    EFFECTS.append(what)
    return what


class Program:
    """One execution of an outer step, which is interrupted in the I/O with the number `position`."""

    def __init__(self, ctx, source, position, swaps):
        self.ctx, self.source, self.position, self.swaps = ctx, source, position, swaps

    async def io(self, number):
        if number == self.position:
            if self.source == "cancel":
                asyncio.current_task().cancel()
            await asyncio.wait_for(asyncio.Event().wait(), 1e-6 if self.source == "timeout" else None)
        elif self.source == "timeout":
            await asyncio.wait_for(asyncio.sleep(0), 60)

    async def step(self, what, name="x"):
        with contextlib.suppress(OutcomeUnknown):
            if await self.ctx.step(name, lambda: effect(what), once=True) != what:
                self.swaps.append(what)


INTERRUPTS = (asyncio.CancelledError, asyncio.TimeoutError)


async def in_except(program):
    try:
        await program.io(0)
        await program.step("work")
        await program.io(1)
    except INTERRUPTS:
        await program.step("refund")


async def in_tasks(program):
    try:
        await program.io(0)
        await asyncio.create_task(program.step("work"))
        await program.io(1)
    except INTERRUPTS:
        await asyncio.create_task(program.step("refund"))


@contextlib.contextmanager
def own_error():
    """As an HTTP client reports a timeout."""
    try:
        yield
    except INTERRUPTS as error:
        raise ConnectionError from error


async def behind_another_error(program):
    try:
        with own_error():
            await program.io(0)
            await program.step("work")
            await program.io(1)
    except ConnectionError:
        await program.step("refund")


async def before_the_work(program):
    try:
        await program.io(0)
    except INTERRUPTS:
        await program.step("report")
    await program.step("work")


async def after_failed_step(program):
    """Only the first execution has the timeout that caused the failure."""

    async def call():
        with own_error():
            raise TimeoutError

    try:
        await program.ctx.step("call", call)
    except Exception:
        for number in range(3):
            await program.step(number)


async def after_handled_interrupt(program):
    """Like an HTTP client that cancels its own tasks, but only when it opens a connection."""
    with contextlib.suppress(*INTERRUPTS):
        await program.io(0)
    for number in range(3):
        await program.step(number)


async def with_own_name(program):
    try:
        await program.io(0)
    finally:
        await program.step("close")


async def same_call_twice(program):
    try:
        await program.io(0)
    except INTERRUPTS:
        await program.step("close")
    else:
        await program.step("close")


async def trials(function, source, positions, keys, moments=("unrecorded", "after")):
    """Each run, with the steps that got another's result. No effect may repeat."""
    results = []

    @(mesh := Mesh()).agent
    async def job(pair: list, ctx: Context) -> None:
        async def outer():
            with contextlib.suppress(*INTERRUPTS):
                await function(Program(ctx, source, pair[ctx.attempt - 1], swaps))

        await (asyncio.create_task(ctx.step("outer", outer)) if source == "cancel" else ctx.step("outer", outer))

    async with FakeNode(mesh) as node:
        for pair, key, moment in itertools.product(positions, keys, moments):
            node.reset(crash_at=Boundary("job", f"outer#0/{key}", moment))
            EFFECTS.clear()
            swaps = []
            run = await (await mesh.start(job, list(pair))).wait()
            assert len(EFFECTS) == len(set(EFFECTS)), (pair, key, moment)
            assert run.error is None or (pair[0] != pair[1] and "another await" in run.error["message"])
            results.append((run, swaps))
    return results


@crashes
@pytest.mark.parametrize(
    ("function", "source", "keys"),
    [
        (in_except, "cancel", ["x#0", "x#1"]),
        (in_except, "timeout", ["x#0"]),
        (behind_another_error, "timeout", ["x#0"]),
        (before_the_work, "timeout", ["x#0"]),
        (in_tasks, "cancel", ["0/x#0", "1/x#0"]),
    ],
)
async def test_a_cancel_at_another_await_repeats_no_effect_and_swaps_no_result(function, source, keys):
    results = await trials(function, source, itertools.product([0, 1], repeat=2), keys)
    assert not any(swaps for _, swaps in results)
    assert any(run.error for run, _ in results)


@crashes
@pytest.mark.parametrize("function", [with_own_name, same_call_twice])
async def test_the_same_step_replays_on_either_side_of_the_cancel(function):
    for run, _ in await trials(function, "cancel", [(0, NEVER), (NEVER, 0)], ["x#0"]):
        assert (run.error, run.warnings, run.attempts) == (None, [], 2)


@crashes
@pytest.mark.parametrize("source", ["cancel", "timeout"])
async def test_an_interrupt_that_is_over_does_not_affect_later_steps(source):
    for run, swaps in await trials(after_handled_interrupt, source, [(0, NEVER), (NEVER, 0)], ["x#1"], ["after"]):
        assert (run.error, run.warnings, run.attempts, swaps) == (None, [], 2, [])


@crashes
async def test_a_cleanup_step_at_its_first_place_gets_no_warning():
    [(run, _)] = await trials(in_except, "cancel", [(1, 1)], ["x#1"], ["after"])
    assert (run.error, run.warnings, run.attempts) == (None, [], 2)


@crashes
async def test_the_cause_of_a_recorded_failure_does_not_affect_later_steps():
    [(run, _)] = await trials(after_failed_step, "timeout", [(NEVER, NEVER)], ["x#0"], ["after"])
    assert (run.error, run.warnings, run.attempts) == (None, [], 2)


@crashes
async def test_a_cleanup_step_does_not_get_the_result_of_a_plain_step():
    async def plain(program):
        try:
            await program.io(0)
            await program.ctx.step("x", lambda: effect("work"))
        except INTERRUPTS:
            program.swaps.append(await program.ctx.step("x", lambda: effect("refund")))

    [(run, swaps)] = await trials(plain, "cancel", [(NEVER, 0)], ["x#0"], ["after"])
    assert (swaps, run.error["code"]) == ([], "diverged")


@crashes
async def test_without_the_comparison_of_marks_the_search_finds_the_repeated_effect(monkeypatch):
    monkeypatch.setattr(_cleanups, "_call", lambda *_: "")
    with pytest.raises(AssertionError):
        await trials(in_except, "cancel", [(0, 1)], ["x#0"], ["after"])
    assert EFFECTS == ["refund", "refund"]


@pytest.mark.parametrize("end", ["returns", "is canceled", "waits"])
async def test_a_task_that_takes_a_step_after_the_end_of_its_own_gets_a_warning(end):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks, may_go_on = [], asyncio.Event()

        async def transfer():
            await may_go_on.wait()
            await ctx.step("debit", int)
            await ctx.step("credit", int)

        async def outer():
            tasks.append(asyncio.create_task(transfer()))
            if end != "returns":
                may_go_on.set() if end == "waits" else step.cancel()
                await asyncio.shield(tasks[0])

        await asyncio.wait([step := asyncio.create_task(ctx.step("outer", outer))])
        may_go_on.set()
        await tasks[0]

    async with FakeNode(mesh):
        run = await (await mesh.start(job)).wait()
    assert run.error is None
    assert ["outlived the step 'outer'" in each.message for each in run.warnings] == [True] * (end != "waits")


@crashes
@pytest.mark.parametrize(("key", "effects"), [("outer#0/0/debit#0", ["debit"]), ("now#0", ["debit", "credit"])])
async def test_a_replay_stalls_if_a_task_that_outlived_its_step_had_not_finished(key, effects):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        tasks, may_go_on = [], asyncio.Event()

        async def transfer():
            await may_go_on.wait()
            await ctx.step("debit", effect, "debit")
            await ctx.step("credit", effect, "credit")

        async def outer():
            tasks.append(asyncio.create_task(transfer()))

        await ctx.step("outer", outer)
        may_go_on.set()
        await asyncio.gather(*tasks)
        await ctx.now()

    EFFECTS.clear()
    async with FakeNode(mesh, crash_at=Boundary("job", key, "after")):
        run = await (await mesh.start(job)).wait()
    assert (EFFECTS, run.attempts) == (effects, 2)
    assert run.error is None if "credit" in effects else "a task outlived step outer#0" in run.error["message"]


@crashes
async def test_a_plain_step_in_finally_replays_on_either_side_of_the_cancel():
    async def closing(program):
        try:
            await program.io(0)
        finally:
            await program.ctx.step("x", effect, "close")

    results = await trials(closing, "cancel", [(0, NEVER), (NEVER, 0)], ["x#0"], ["after"])
    assert [(run.error, len(run.warnings), run.attempts) for run, _ in results] == [(None, 0, 2), (None, 1, 2)]
