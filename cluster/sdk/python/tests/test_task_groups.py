# Tests need no type annotations.
# mypy: ignore-errors
"""Before Python 3.13, a TaskGroup that fails can leave its task marked as canceled."""

import asyncio
import contextlib
import sys

import pytest

from meshnode import Context, Mesh
from meshnode.testing import FakeNode

pytestmark = pytest.mark.skipif(sys.version_info < (3, 11), reason="TaskGroup needs Python 3.11")


async def fail_a_group():
    async def fail():
        raise ValueError

    with contextlib.suppress(Exception):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())


@pytest.mark.parametrize("uncancels", [False, True])
async def test_a_task_that_outlives_its_branch_gets_each_signal_once(uncancels):
    mesh = Mesh()

    @mesh.agent
    async def listener(_: str, ctx: Context) -> list[int]:
        has_first, is_decided, tasks = asyncio.Event(), asyncio.Event(), []

        async def listen():
            first = await ctx.receive("number")
            await fail_a_group()
            if uncancels:
                asyncio.current_task().uncancel()
            has_first.set()
            await is_decided.wait()
            return [first, await ctx.receive("number")]

        async def loser():
            tasks.append(asyncio.create_task(listen()))
            await asyncio.Future()

        await ctx.race([loser, has_first.wait])
        is_decided.set()
        return await tasks[0]

    async with FakeNode(mesh):
        run = await mesh.start("listener", "")
        for number in 1, 2:
            await run.signal("number", number)
        assert await run.result(timeout=30) == [1, 2]


async def test_a_step_fails_if_something_that_it_awaits_is_canceled():
    mesh = Mesh()

    async def work():
        await fail_a_group()
        (reply := asyncio.Future()).cancel()
        await reply

    @mesh.agent
    async def worker(_: str, ctx: Context) -> str:
        try:
            return await ctx.step("work", work)
        except RuntimeError as error:
            return str(error)

    async with FakeNode(mesh):
        run = await mesh.start("worker", "")
        assert "awaited was canceled" in await run.result(timeout=30)
