"""Warnings, missed signals, the report of a difference, and continued runs."""

from collections.abc import AsyncIterator
from datetime import date

from meshnode import AgentMesh, Context
from meshnode.testing import FakeNode, crash_at_every_step


async def test_a_difference_has_its_line_and_both_values(mesh: AgentMesh) -> None:
    @mesh.agent(record_arguments=True)
    async def drift(_: str, ctx: Context) -> AsyncIterator[str]:
        yield await ctx.step("use", str, f"turn {ctx.attempt}")

    message = str((await crash_at_every_step(mesh, drift, ""))[-1].error)
    assert all(part in message for part in (f"{__file__}:", "turn 1", "turn 2"))


async def test_a_run_has_each_warning_once_and_its_missed_signals(mesh: AgentMesh) -> None:
    @mesh.agent
    async def relay(left: int, ctx: Context) -> None:
        ctx._execution.warn("use#0", "mind the gap")
        await ctx.step("use", str, date(2026, 1, ctx.attempt))
        await ctx.ask_human("Go on?", bool)
        if left:
            await ctx.continue_as_new(left - 1)

    async with FakeNode(mesh) as node:
        run = await mesh.start(relay, 1)
        await run.signal("item")
        for _ in range(2):
            node.runs[(await run.wait()).id].interrupt()
            await run.resume(True)
        events = [event async for event in run.events(follow=True)]
        assert [event async for event in run.events(after=events[-1].id, follow=True, timeout=30)] == []
        first, last = await run.get(), await run.get(follow=True)
    assert (first.latest, events[-1].run) == (last.id, last.id)
    assert (first.unreceived_signals, last.unreceived_signals) == ({}, {"item": 1})
    assert [warning.message[:13] for warning in first.warnings] == ["mind the gap", "a replay gave"]
