"""The options of `ctx.traverse`, and the item in its error."""

import asyncio
from typing import Any

import pytest

from meshnode import AgentMesh, BlockingContext, Context, HandlerError, Retry
from meshnode.testing import FakeNode


async def test_retries_and_returned_errors(mesh: AgentMesh) -> None:
    tries: list[str] = []

    @mesh.agent
    async def child(name: str) -> str:
        tries.append(name)
        if name == "down" or tries == ["flaky"]:
            raise ConnectionError("refused")
        return {"flaky": "ok"}[name]

    @mesh.agent
    def parent(names: list[str], ctx: BlockingContext) -> list[str]:
        retry = Retry(3, delay=0, on=OSError)
        ctx.progress("begun")
        return [str(each) for each in ctx.traverse(names, child, concurrency=1, retry=retry, return_exceptions=True)]

    async with FakeNode(mesh):
        info = await (await mesh.start(parent, ["flaky", "down", "odd"])).wait()
        assert info.output == ["ok", "ConnectionError: refused (item 1: 'down')", "KeyError: 'odd' (item 2: 'odd')"]
        assert tries == ["flaky"] * 2 + ["down"] * 3 + ["odd"]
        assert (info.progress, info.children.completed, info.children.failed) == ("begun", 1, 5)
        assert [each.id async for each in mesh.runs(parent="none")] == [info.id]


@pytest.mark.parametrize(
    ("options", "message", "children"),
    [
        ({}, r"zero \(item 1: 0\)$", 3),
        ({"concurrency": 1}, r"zero \(item 1: 0\)$", 2),
        ({"concurrency": 0}, "at least 1", 0),
    ],
)
async def test_the_first_failure(mesh: AgentMesh, options: dict[str, Any], message: str, children: int) -> None:
    @mesh.agent
    async def child(number: int) -> float:
        return 1 / number

    @mesh.agent
    async def parent(numbers: list[int], ctx: Context) -> Any:
        return await ctx.traverse(numbers, child, **options)

    async with FakeNode(mesh):
        run = await mesh.start(parent, [1, 0, 2])
        with pytest.raises(HandlerError, match=message):
            await run.result()
        assert (await run.get()).children.total == children


@pytest.mark.parametrize(("fresh", "charges"), [(False, 1), (True, 3)])
async def test_a_further_try_continues_the_child(mesh: AgentMesh, fresh: bool, charges: int) -> None:
    charged: list[str] = []
    keys: list[str] = []

    @mesh.agent
    async def carrier(order: str, ctx: Context) -> None:
        def ship() -> None:
            keys.append(ctx.idempotency_key)
            if len(keys) < 3:
                raise ValueError("the carrier is busy")

        await ctx.step("label", lambda: charged.append("label"), once=True)
        await ctx.step("ship", ship, retry=1)

    @mesh.agent
    async def checkout(order: str, ctx: Context) -> str:
        await ctx.step("charge", lambda: charged.append("card"), once=True)
        await ctx.call(carrier, order)
        return order

    @mesh.agent
    async def parent(orders: list[str], ctx: Context) -> Any:
        return await ctx.traverse(orders, checkout, retry=Retry(3, delay=0), fresh=fresh)

    async with FakeNode(mesh):
        assert await (await mesh.start(parent, ["a"])).result() == ["a"]
    assert (charged, len(set(keys))) == (["card", "label"] * charges, charges)


async def test_the_tries_end_at_an_unknown_outcome(mesh: AgentMesh) -> None:
    charged: list[str] = []

    async def charge() -> None:
        charged.append("card")
        await asyncio.Event().wait()

    @mesh.agent
    async def checkout(order: str, ctx: Context) -> None:
        await ctx.with_options(timeout=0.05).step("charge", charge, once=True)

    @mesh.agent
    async def parent(orders: list[str], ctx: Context) -> Any:
        [error] = await ctx.traverse(orders, checkout, retry=Retry(5, delay=0), return_exceptions=True)
        return error.code

    async with FakeNode(mesh):
        assert await (await mesh.start(parent, ["a"])).result() == "outcome_unknown"
    assert charged == ["card"]
