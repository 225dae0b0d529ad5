"""What is left of an execution after its end."""

import asyncio
import gc
import weakref

import pytest

from meshnode import Context, Mesh
from meshnode.testing import FakeNode


async def double(value: int) -> int:
    return 2 * value


async def ended(mesh: Mesh) -> None:
    while any(each._work for worker in mesh._workers for each in worker._attachments):
        await asyncio.sleep(0.001)


async def test_an_execution_is_freed_without_the_garbage_collector() -> None:
    mesh, executions = Mesh(), []

    @mesh.agent
    async def child(value: int, ctx: Context) -> int:
        executions.append(weakref.ref(ctx._execution))
        return value

    @mesh.agent
    async def parent(value: int, ctx: Context) -> int:
        executions.append(weakref.ref(ctx._execution))
        return await ctx.call(child, await ctx.step("double", double, value))

    gc.disable()
    try:
        async with FakeNode(mesh):
            assert await mesh.call(parent, 2) == 4
            await mesh.call(child, 0)  # The worker's reader keeps the receiver of its last frame.
            await ended(mesh)
            assert [each() for each in executions[:2]] == [None, None]
    finally:
        gc.enable()


async def test_a_context_that_outlives_its_run_takes_no_step() -> None:
    mesh, contexts = Mesh(), []

    @mesh.agent
    async def first(ctx: Context) -> int:
        contexts.append(ctx)
        return 1

    @mesh.agent
    async def second(ctx: Context) -> bool:
        with pytest.raises(asyncio.CancelledError):
            await contexts[0].step("double", double, 1)
        with pytest.raises(asyncio.CancelledError):
            await contexts[0].chunk("late")
        return contexts[0].is_replaying

    async with FakeNode(mesh) as node:
        await mesh.call(first)
        await ended(mesh)
        assert await mesh.call(second) is False
        assert node.executed == []
