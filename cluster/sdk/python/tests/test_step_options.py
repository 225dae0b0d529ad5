"""Timeouts, durable retries, undo, signals and continuing as a new run."""

import asyncio
import contextlib
import contextvars
import copy
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from meshnode import (
    AgentMesh,
    BlockingContext,
    Conflict,
    Context,
    HandlerError,
    InvalidInput,
    Retry,
    RetryAfter,
    SignalTimeout,
    StepTimeout,
)
from meshnode._run import _watchdog
from meshnode.testing import FakeNode, crash_at_every_step
from step_support import echo, sent, until

# No test lasts this long, so only `Limits` or a replay can fire such a timeout.
LIMIT = 1000


class Limits:
    """The loop's timers that are set to `LIMIT`. Create it before the mesh serves."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._loop = asyncio.get_running_loop()
        self._call_at = self._loop.call_at
        self._timers: list[tuple[asyncio.TimerHandle, Any, contextvars.Context]] = []
        monkeypatch.setattr(self._loop, "call_at", self._note)

    def _note(self, when: float, *call: Any, context: contextvars.Context | None = None) -> asyncio.TimerHandle:
        handle = self._call_at(when, *call, context=context)
        if abs(when - self._loop.time() - LIMIT) < 60:
            self._timers.append((handle, call, context or contextvars.copy_context()))
        return handle

    def expire(self) -> None:
        [(call, context)] = [(call, context) for handle, call, context in self._timers if not handle.cancelled()]
        self._call_at(self._loop.time(), *call, context=context)


async def hang() -> None:
    await asyncio.Event().wait()


async def helper(ctx: Context, steps: int = 1) -> None:
    for number in range(steps):
        await ctx.step("quick", echo, number)
        await asyncio.sleep(0.01)
    await ctx.step("hang", hang)


async def in_block(ctx: Context) -> None:
    if sys.version_info < (3, 11):
        return await asyncio.wait_for(helper(ctx), LIMIT)
    async with asyncio.timeout(LIMIT), asyncio.TaskGroup() as group:
        group.create_task(helper(ctx))
        group.create_task(helper(ctx, 3))


async def outer_fires(ctx: Context) -> None:
    async def inner() -> None:
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(ctx.step("hang", hang), 2 * LIMIT)
        await ctx.step("wrong", echo, "the inner timeout fired")

    await asyncio.wait_for(inner(), LIMIT)


async def inner_fires(ctx: Context) -> None:
    async def inner() -> None:
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(asyncio.gather(helper(ctx), helper(ctx)), LIMIT)
        await ctx.step("right", echo, "the inner timeout fired")
        raise asyncio.TimeoutError

    await asyncio.wait_for(inner(), 2 * LIMIT)


async def beside_a_busy_task(ctx: Context) -> None:
    async def limited() -> None:
        await asyncio.wait_for(helper(ctx), LIMIT)

    async def busy() -> None:
        while True:
            await ctx.history()

    task = asyncio.create_task(busy())
    try:
        await asyncio.create_task(limited())
    finally:
        task.cancel()


WAITS: dict[str, Callable[[Context], Awaitable[Any]]] = {
    "step": lambda ctx: asyncio.wait_for(ctx.step("hang", hang), LIMIT),
    "call": lambda ctx: asyncio.wait_for(ctx.call("stuck"), LIMIT),
    "sleep": lambda ctx: asyncio.wait_for(ctx.sleep(2 * LIMIT), LIMIT),
    "ask": lambda ctx: asyncio.wait_for(ctx.ask("Quick?"), LIMIT),
    "receive": lambda ctx: asyncio.wait_for(ctx.receive("never"), LIMIT),
    "helper": lambda ctx: asyncio.wait_for(helper(ctx), LIMIT),
    "gather": lambda ctx: asyncio.wait_for(asyncio.gather(helper(ctx), helper(ctx, 5)), LIMIT),
    "zip": lambda ctx: asyncio.wait_for(ctx.zip(helper(ctx), helper(ctx, 5)), LIMIT),
    "parallel": lambda ctx: asyncio.gather(asyncio.wait_for(helper(ctx), LIMIT), ctx.step("other", echo, 1)),
    "busy": beside_a_busy_task,
    "block": in_block,
    "outer": outer_fires,
    "inner": inner_fires,
}
BRANCHES = {"gather": 2, "zip": 2, "inner": 2, "block": 1 if sys.version_info < (3, 11) else 2}


@pytest.mark.fake_only("it crashes a run")
@pytest.mark.parametrize("form", WAITS)
async def test_a_replay_does_not_wait_out_a_timeout(
    mesh: AgentMesh, form: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("_SHORT_SECONDS", "_DEADLINE_SECONDS"):  # Nor may a deadline of the replay help it on.
        monkeypatch.setattr(_watchdog, name, LIMIT)
    limits, timed_out = Limits(monkeypatch), []

    def all_hang() -> bool:
        waits = [key for kind in ("call", "sleep", "ask", "receive") for key in sent(node, kind)]
        waits += [key for _, key in node.executed if "hang#" in key]
        return len(waits) == BRANCHES.get(form, 1) and (form != "busy" or len(sent(node, "history")) > 50)

    @mesh.agent
    async def stuck(ctx: Context) -> None:
        await hang()

    @mesh.agent
    async def impatient(ctx: Context) -> None:
        with pytest.raises(asyncio.TimeoutError):
            await WAITS[form](ctx)
        timed_out.append(ctx.attempt)
        await ctx.receive("go")

    async with FakeNode(mesh, skip_sleeps=False, park_after=LIMIT) as node:
        run = await mesh.start(impatient)
        await until(all_hang)
        assert not timed_out
        limits.expire()
        await until(lambda: "receive:go#0" in sent(node, "receive"))
        executed = list(node.executed)
        node.crash()
        await run.signal("go")
        await run.result()
        assert node.executed == executed
    assert timed_out == [1, 2]


@pytest.mark.fake_only("it crashes a run")
async def test_a_timeout_that_did_not_fire_does_not_fire_in_a_replay(mesh: AgentMesh) -> None:
    @mesh.agent
    async def patient(ctx: Context) -> str:
        task = asyncio.create_task(asyncio.wait_for(ctx.step("hang", hang), 60))
        await asyncio.sleep(0.1)
        task.cancel()
        [outcome] = await asyncio.gather(task, return_exceptions=True)
        await ctx.receive("go")
        return type(outcome).__name__

    async with FakeNode(mesh) as node:
        run = await mesh.start(patient)
        await until(lambda: sent(node, "receive") and sent(node, "cancel"))
        node.crash()
        await run.signal("go")
        assert await run.result() == "CancelledError"


async def test_each_try_is_a_step_and_has_its_own_timeout(mesh: AgentMesh, monkeypatch: pytest.MonkeyPatch) -> None:
    keys: list[str] = []
    limits = Limits(monkeypatch)

    @mesh.agent
    async def flaky(ctx: Context) -> str:
        async def attempt(timeout: int) -> str:
            keys.append(ctx.idempotency_key)
            await ctx.chunk("he")
            if len(keys) == 1:
                limits.expire()
                await hang()
            if len(keys) == 2:
                raise asyncio.TimeoutError
            await ctx.chunk("llo")
            return f"its own timeout is {timeout}"

        return await ctx.with_options(timeout=LIMIT, retry=Retry(3, delay=0.01)).step("try", attempt, timeout=7)

    async with FakeNode(mesh):
        run = await mesh.start(flaky)
        assert [chunk async for chunk in run.stream()] == ["he", "llo"]
        assert await run.result() == "its own timeout is 7"
        steps = [(step["key"], (step["error"] or {}).get("code")) for step in (await run.get()).steps]
    assert len(keys) == 3 and len(set(keys)) == 1
    assert steps == [
        ("try#0", "step_timeout"),
        ("try#0~2~wait", None),
        ("try#0~2", "handler_error"),
        ("try#0~3~wait", None),
        ("try#0~3", None),
    ]


async def test_a_crash_gives_no_further_tries(mesh: AgentMesh) -> None:
    effects: list[str] = []

    def fail(error: type[Exception]) -> None:
        effects.append(error.__name__)
        raise error

    @mesh.agent
    def hopeless(ctx: BlockingContext) -> None:
        steps = ctx.with_options(timeout=5, retry=Retry(3, delay=3600, max_delay=86_400, on=(OSError, StepTimeout)))
        with contextlib.suppress(KeyError):
            steps.step("final", fail, KeyError)
        steps.step("again", fail, OSError)

    for trial in await crash_at_every_step(mesh, hopeless, effects=effects):
        assert isinstance(trial.error, HandlerError) and trial.error.type == "OSError", trial
        assert len(trial.effects) == 4 + len(trial.repeated_steps), trial


async def test_steps_are_undone_newest_first_also_in_a_lost_race(mesh: AgentMesh) -> None:
    log: list[str] = []
    booked = asyncio.Event()

    def undo(result: str) -> None:
        log.append(result)
        if result == "car":
            raise OSError("no refund")

    @mesh.agent
    async def trip(ctx: Context) -> AsyncIterator[str]:
        steps = ctx.with_options(undo=undo, retry=Retry(2, delay=0))

        async def loser() -> None:
            await steps.step("book", echo, "car")
            booked.set()
            await ctx.sleep(600)

        try:
            yield await steps.step("book", echo, "flight")
            await ctx.race([loser, booked.wait])
            await steps.step("book", echo, "hotel")
            await ctx.ask("Go?")
        finally:
            log.append("closed")

    async with FakeNode(mesh, skip_sleeps=False):
        run = await mesh.start(trip)
        await run.wait()
        await run.cancel()
        ended = await run.wait()
        await until(lambda: log.count("closed") == 2)
    assert (ended.status, ended.error and ended.error["code"]) == ("canceled", "undo_failed")
    assert log == ["closed", "hotel", "car", "car", "flight", "closed"]


async def test_signals_wait_in_order_and_pass_to_the_new_run(mesh: AgentMesh) -> None:
    @mesh.agent
    async def tally(total: int, ctx: Context) -> AsyncIterator[Any]:
        yield [total, ctx.labels, ctx.user, await ctx.patched("a")]
        try:
            if amount := await ctx.receive("add", int):
                await ctx.continue_as_new(total * 10 + amount)
        except Exception as error:
            yield type(error).__name__
            await ctx.continue_as_new(total)
        await ctx.ask("Done?")

    async with FakeNode(mesh):
        run = await mesh.start(tally, 0, labels={"a": "b"}, user="ann")
        for key, amount in enumerate([1, "many", 2, 0]):
            for _ in range(2):
                await run.signal("add", amount, idempotency_key=str(key))
        assert (await run.wait()).input == 12
        await mesh.get_run(run.id).resume("yes")
        chunks = [chunk async for chunk in run.stream()]
        assert [each if isinstance(each, str) else each[0] for each in chunks] == [0, 1, "InvalidInput", 1, 12]
        assert await run.result() == [[12, {"a": "b"}, "ann", True]]
        with pytest.raises(Conflict):
            await run.signal("add", 3)


async def test_a_child_that_continues_survives_any_crash(mesh: AgentMesh) -> None:
    @mesh.agent
    def countdown(left: int, ctx: BlockingContext) -> str:
        ctx.step("tick", int)
        if left:
            ctx.continue_as_new(left - 1)
        return "zero"

    @mesh.agent
    async def launch(ctx: Context) -> str:
        return await ctx.call(countdown, await ctx.receive("start", int))

    trials = await crash_at_every_step(mesh, launch, signals=[("start", 2)])
    assert {(trial.output, len(trial.repeated_steps) <= 1) for trial in trials} == {("zero", True)}


async def test_a_signal_can_time_out(mesh: AgentMesh) -> None:
    @mesh.agent
    async def unpaid(ctx: Context) -> None:
        await ctx.receive("paid", timeout=0.01)

    async with FakeNode(mesh):
        with pytest.raises(SignalTimeout):
            await mesh.call(unpaid)


MISTAKES: dict[str, tuple[Callable[[Context], Any], str]] = {
    "receive": (lambda ctx: bool(ctx.receive("a")), r"ctx.receive\(\) at .*test_step_options.py.* was not awaited"),
    "patched": (lambda ctx: bool(ctx.patched("a")), r"ctx.patched\(\) at .* was not awaited"),
    "continue": (lambda ctx: ctx.continue_as_new("a") is None, r"ctx.continue_as_new\(\) at .* was not awaited"),
    "step": (lambda ctx: bool(ctx.with_options(retry=2).step("a", int)), r"test_step_options.py.* was not awaited"),
    "once": (lambda ctx: ctx.with_options(retry=2).step("a", int, once=True), "both `once` and `retry`"),
    "zero": (lambda ctx: ctx.with_options(timeout=0), "more than 0 s"),
    "nested": (lambda ctx: ctx.step("a", lambda: ctx.blocking.with_options(undo=print).step("b", int)), "inside"),
    "in a step": (lambda ctx: ctx.step("a", ctx.blocking.continue_as_new, "a"), "a step cannot continue"),
    "input": (lambda ctx: ctx.continue_as_new(1), "the input of 'careless' is invalid"),
}


@pytest.mark.parametrize("mistake", MISTAKES)
async def test_a_mistake_fails_the_run_and_says_why(mesh: AgentMesh, mistake: str) -> None:
    @mesh.agent
    async def careless(name: str, ctx: Context) -> None:
        if isinstance(result := MISTAKES[name][0](ctx), Awaitable):
            await result

    async with FakeNode(mesh):
        with pytest.raises((HandlerError, InvalidInput), match=MISTAKES[mistake][1]):
            await mesh.call(careless, mistake)


async def test_a_replay_that_leaves_a_step_out_is_reported(mesh: AgentMesh) -> None:
    @mesh.agent
    async def unstable(ctx: Context) -> None:
        await ctx.step(f"pay{ctx.attempt}", int)

    trials = await crash_at_every_step(mesh, unstable)
    assert [trial.error and trial.error.code for trial in trials] == [None, None, "diverged", "diverged"]


@pytest.mark.parametrize("is_durable", [True, False])
async def test_an_error_names_the_pause_before_its_retry(mesh: AgentMesh, is_durable: bool) -> None:
    async def busy() -> None:
        raise copy.copy(RetryAfter(120 if is_durable else 0, "busy"))

    @mesh.agent
    async def patient(ctx: Context) -> Any:
        retry = Retry(2, delay=3600, max_delay=3600, on=KeyError)
        try:
            await (ctx.with_options(retry=retry).step("a", busy) if is_durable else ctx.step("a", busy, retry=retry))
        except RetryAfter as error:
            await ctx.receive("go")
            return [str(error), error.details["retry_after_ms"]]

    async with FakeNode(mesh, skip_sleeps=True, park_after=0.01) as node:
        run = await mesh.start(patient)
        await until(lambda: sent(node, "receive") and node.runs[run.id].is_parked)
        await run.signal("go")
        assert await run.result() == ["busy", 120_000 if is_durable else 0]
    assert {frame["ms"] for _, frame in node.frames if frame["type"] == "sleep"} == ({120_000} if is_durable else set())


async def test_a_delay_does_not_count_against_the_timeout(mesh: AgentMesh) -> None:
    @mesh.agent(timeout=60)
    async def late(ctx: Context) -> float:
        return node.now()

    async with FakeNode(mesh, skip_sleeps=True) as node:
        due = node.now() + 3600
        assert await (await mesh.start(late, delay=3600)).result() >= due


@pytest.mark.parametrize(
    ("retry", "pauses"),
    [(Retry(delay=20), [20, 30]), (Retry(delay=3600), [3600, 3600]), (Retry(delay=3600, max_delay=5), [5, 5])],
)
def test_only_a_given_limit_shortens_the_first_pause(retry: Retry, pauses: list[float]) -> None:
    for least, pause in zip(pauses, retry.pauses(), strict=False):
        assert least <= pause <= 1.1 * least


def test_a_retry_without_a_longest_delay_still_reports_a_number() -> None:
    assert (Retry().max_delay, Retry(delay=3600).max_delay) == (30, 3600)
    assert Retry() == Retry(max_delay=30)
