# Tests need no type annotations.
# mypy: ignore-errors
"""What a stall does to the steps that are in progress beside it."""

import asyncio

import pytest

from meshnode import AgentMesh, Context, Mesh
from meshnode._run._scope import current_scope
from meshnode.testing import Boundary, FakeNode
from meshnode.testing._attempts import FakeAttempt

pytestmark = pytest.mark.fake_only("it crashes runs")


@pytest.fixture(autouse=True)
def late_stop(monkeypatch):
    """A real node first waits for the steps in progress, and begins no further step."""
    diverge, request, stalled = FakeAttempt._diverge, FakeAttempt._request, set()

    def diverge_later(attempt, reason):
        if attempt not in stalled:
            stalled.add(attempt)
            asyncio.get_running_loop().call_later(0.5, diverge, attempt, reason)

    monkeypatch.setattr(FakeAttempt, "_diverge", diverge_later)
    monkeypatch.setattr(FakeAttempt, "_request", lambda attempt, *rest: attempt in stalled or request(attempt, *rest))


async def stall_soon(ctx):
    await asyncio.sleep(0.05)
    ctx._execution.report_stall("other#0", "another branch differs")


async def outcome(mesh, job, crash_after):
    """The frames that end the step `outer` or name it in a stall: `value`, `error` or `stall` for each."""
    async with FakeNode(mesh, crash_at=Boundary("job", crash_after, "after")) as node:
        run = await (await mesh.start(job)).wait()
    assert "another branch differs" in run.error["message"]
    sent = [frame for sender, frame in node.frames if sender == "worker" and "outer#0" in frame.get("key", "")]
    ends = [frame for frame in sent if frame["type"] == "end" and frame["key"].endswith("outer#0")]
    stalls = ["stall" for frame in sent if frame["type"] == "stall"]
    return stalls + ["error" if "error" in frame else "value" for frame in ends]


@pytest.mark.parametrize(
    ("inner", "blocker", "expected"),
    [
        ("recorded", "stays", "stall"),
        ("recorded", "asks", "stall"),
        ("recorded", "ends", "value"),
        ("new", "stays", "stall"),
        ("new", "ends", "stall"),
        ("none", "stays", "value"),
        ("slow", "stays", "error"),
    ],
)
async def test_a_step_that_waits_for_the_replay_ends_or_is_named(inner, blocker, expected):
    """The journal's first step is missing. The replay passes over it only if the step around it ends."""

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        async def first():
            if ctx.attempt > 1:
                await stall_soon(ctx)
                await asyncio.sleep(0.15)
            if ctx.attempt == 1 or blocker == "asks":
                await ctx.step("missing", int)
                has_passed.set()
                await asyncio.Event().wait()

        async def outer():
            if ctx.attempt == 1:
                await has_passed.wait()
                await ctx.step("recorded", int)
            await (asyncio.sleep(0.2) if inner in ("none", "slow") else ctx.step(inner, int))

        async def branch():
            await (first() if blocker == "stays" else ctx.step("first", first))

        has_passed = asyncio.Event()
        timeout = 0.1 if ctx.attempt > 1 and inner != "none" else 99
        await asyncio.gather(branch(), ctx.with_options(timeout=timeout).step("outer", outer))

    assert await outcome(mesh, job, "outer#0/recorded#0") == [expected]


async def test_a_step_whose_once_step_is_held_back_does_not_time_out():
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        async def pay():
            await ctx.step("pay", int, once=True)

        async def outer():
            if ctx.attempt == 1:
                await pay()
            ctx._execution.order.give_up(lambda _: True)
            await asyncio.wait_for(ctx.step("fallback", pay), 0.2)

        await asyncio.gather(ctx.step("outer", outer), *([stall_soon(ctx)] if ctx.attempt > 1 else []))

    assert set(await outcome(mesh, job, "outer#0/pay#0")) == {"stall"}


@pytest.mark.parametrize("inner", ["recorded", "new", "timeout"])
async def test_a_step_does_not_time_out_while_it_waits_for_a_replay_that_stalls_later(inner):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        async def first():
            if ctx.attempt == 1:
                await ctx.step("missing", int)
                has_passed.set()
            else:
                await is_overdue.wait()
                ctx._execution.report_stall("other#0", "another branch differs")
            await asyncio.Event().wait()

        async def outer():
            if ctx.attempt == 1:
                await has_passed.wait()
                await ctx.step("recorded", int)
            asyncio.get_running_loop().call_later(0.3, is_overdue.set)
            if inner == "timeout":
                current_scope.get().step.has_steps = True  # Only then does a timeout wait for its position.
            await (asyncio.wait_for(asyncio.Event().wait(), 0.001) if inner == "timeout" else ctx.step(inner, int))

        has_passed, is_overdue = asyncio.Event(), asyncio.Event()
        await asyncio.gather(first(), ctx.with_options(timeout=0.1 if ctx.attempt > 1 else 99).step("outer", outer))

    assert set(await outcome(mesh, job, "outer#0/recorded#0")) <= {"stall"}


def interruptions(node):
    """The frames with which the worker has canceled a step or recorded a timeout."""
    sent = [frame for sender, frame in node.frames if sender == "worker"]
    events = [event for frame in sent if frame["type"] == "note" for event in frame["events"]]
    return [each for each in sent if each["type"] == "cancel"] + [each for each in events if each["kind"] == "timeout"]


@pytest.mark.parametrize("limit", ["wait_for", "with_options"])
async def test_nothing_times_out_while_the_node_checks_a_renamed_step(limit, monkeypatch):
    """The worker of an `AgentMesh` leaves the stall to the node, which first waits for the recorded step."""
    request = FakeAttempt._request

    def stall_at_renamed(attempt, key, frame):
        attempt._diverge("another branch differs") if "renamed" in key else request(attempt, key, frame)

    monkeypatch.setattr(FakeAttempt, "_request", stall_at_renamed)

    @(mesh := AgentMesh()).agent
    async def job(ctx: Context) -> None:
        async def first():
            if ctx.attempt == 1:
                await has_begun.wait()
            await ctx.step("missing" if ctx.attempt == 1 else "renamed", int)

        async def outer():
            await ctx.step("recorded", int)
            has_begun.set()
            await ctx.receive("never")

        async def second():
            seconds = 99 if ctx.attempt == 1 else 0.1
            if limit == "wait_for":
                await asyncio.wait_for(outer(), seconds)
            else:
                await ctx.with_options(timeout=seconds).step("outer", outer)

        has_begun = asyncio.Event()
        await asyncio.gather(first(), second())

    async with FakeNode(mesh, crash_at=Boundary("job", "0/missing#0", "after")) as node:
        run = await (await mesh.start(job)).wait()
    assert "another branch differs" in run.error["message"]
    assert interruptions(node) == []
