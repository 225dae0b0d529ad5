"""Undoing failed runs and their children, and steps that an undo cannot reach."""

import asyncio

import pytest

from meshnode import AgentMesh, Context
from meshnode.testing import FakeNode
from step_support import echo


@pytest.mark.parametrize(
    ("undoes", "broken", "code"),
    [(True, "", "handler_error"), (True, "room", "undo_failed"), (False, "", "handler_error")],
)
async def test_a_failure_undoes_steps_and_children(mesh: AgentMesh, undoes: bool, broken: str, code: str) -> None:
    undone: list[str] = []
    waits = asyncio.Event()

    def undo(item: str) -> None:
        undone.append(item)
        if item == broken:
            raise OSError("no refund")

    @mesh.agent
    async def book(item: str, ctx: Context) -> None:
        await ctx.with_options(undo=undo).step("book", echo, item)
        if item == "guide":
            waits.set()
            await ctx.receive("never")

    @mesh.agent
    async def hotel(ctx: Context) -> None:
        await ctx.call(book, "room")

    async def pay() -> None:
        await waits.wait()
        raise OSError("the bank is down")

    @mesh.agent(undo_on_failure=undoes)
    async def trip(ctx: Context) -> None:
        await ctx.with_options(undo=undo).step("book", echo, "flight")
        await ctx.call(hotel)
        await ctx.with_options(undo=undo).step("book", echo, "car")
        await asyncio.gather(ctx.call(book, "guide"), ctx.step("pay", pay))

    async with FakeNode(mesh):
        ended = await (await mesh.start(trip)).wait()
        await mesh.get_run(next(step["child"] for step in ended.steps if step["key"] == "book#2")).wait()
    assert ended.error is not None
    assert (ended.status, ended.error["code"]) == ("failed", code)
    assert "the bank is down" in ended.error["message"]
    assert undone == (["guide", "car", "room", "flight"] if undoes else ["guide"])


async def test_a_canceled_run_names_the_step_that_it_has_interrupted(mesh: AgentMesh) -> None:
    charges = asyncio.Event()

    async def charge() -> None:
        charges.set()
        await asyncio.Event().wait()

    @mesh.agent
    async def order(ctx: Context) -> None:
        await ctx.with_options(undo=print).step("charge", charge)

    async with FakeNode(mesh):
        run = await mesh.start(order)
        await charges.wait()
        ended = await run.cancel()
    assert ended.error is not None
    assert (ended.status, ended.error["code"]) == ("canceled", "outcome_unknown")
    assert "charge#0" in ended.error["message"]
    assert "charge#0" in str(ended.warnings)


async def test_a_step_that_ends_after_the_failure_is_undone(mesh: AgentMesh) -> None:
    undone: list[str] = []
    has_begun, may_end = asyncio.Event(), asyncio.Event()

    async def book() -> str:
        has_begun.set()
        await may_end.wait()
        return "room"

    async def pay() -> None:
        await has_begun.wait()
        asyncio.get_running_loop().call_soon(may_end.set)
        raise OSError("the bank is down")

    @mesh.agent(undo_on_failure=True)
    async def trip(ctx: Context) -> None:
        bookings = [ctx.with_options(undo=undone.append).step("book", book) for _ in range(5)]
        await asyncio.gather(*bookings, ctx.step("pay", pay))

    async with FakeNode(mesh):
        ended = await (await mesh.start(trip)).wait()
    assert ended.error is not None
    assert (ended.error["code"], undone) == ("handler_error", ["room"] * 5)


@pytest.mark.parametrize("child_fails", [False, True])
async def test_a_failure_undoes_all_runs_of_a_continued_child(mesh: AgentMesh, child_fails: bool) -> None:
    undone: list[int] = []

    @mesh.agent
    async def instalments(number: int, ctx: Context) -> None:
        if number in (1, 3, 4):
            await ctx.with_options(undo=undone.append).step("pay", echo, number)
        if number < 5:
            await ctx.continue_as_new(number + 1)
        if child_fails:
            raise OSError("out of stock")

    @mesh.agent(undo_on_failure=True)
    async def order(ctx: Context) -> None:
        await ctx.call(instalments, 1)
        raise OSError("out of stock")

    async with FakeNode(mesh):
        ended = await (await mesh.start(order)).wait()
    assert ended.error is not None
    assert (ended.error["code"], undone) == ("handler_error", [4, 3, 1])
