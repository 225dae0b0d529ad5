"""Steps that several threads take."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import Any
from unittest.mock import AsyncMock

import pytest

from meshnode import AgentMesh, BlockingContext, Context, HandlerError
from meshnode.testing import FakeNode, crash_at_every_step


def in_turns(ctx: BlockingContext, is_reversed: bool) -> Any:
    """A job for each of the numbers 0 to 2. They take their steps one after another."""
    order = [2, 1, 0] if is_reversed else [0, 1, 2]
    ended = [threading.Event() for _ in order]

    def work(number: int) -> int:
        turn = order.index(number)
        try:
            assert turn == 0 or ended[turn - 1].wait(30)
            return ctx.step("load", lambda: number)
        finally:
            ended[turn].set()

    return work


def pooled(ctx: BlockingContext, is_reversed: bool) -> list[int]:
    work = in_turns(ctx, is_reversed)
    with ThreadPoolExecutor(3) as pool:
        jobs = [pool.submit(copy_context().run, work, number) for number in range(3)]
    return [job.result() for job in jobs]


@pytest.mark.parametrize("agent", ["blocking", "nested", "awaiting"])
async def test_jobs_keep_their_results_in_another_order(mesh: AgentMesh, agent: str) -> None:
    @mesh.agent
    def blocking(ctx: BlockingContext) -> Any:
        return ctx.step("load", list, pooled(ctx, ctx.attempt > 1))

    @mesh.agent
    def nested(ctx: BlockingContext) -> Any:
        return ctx.step("outer", lambda: pooled(ctx, ctx.attempt > 1))

    @mesh.agent
    async def awaiting(ctx: Context) -> Any:
        work, loop = in_turns(ctx.blocking, ctx.attempt > 1), asyncio.get_running_loop()
        return await asyncio.gather(*(loop.run_in_executor(None, copy_context().run, work, n) for n in range(3)))

    trials = await crash_at_every_step(mesh, agent)
    assert len(trials) > 9
    for trial in trials:
        assert (trial.output, trial.error) == ([0, 1, 2], None), trial


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("may_read", [True, pytest.param(False, id="worker-key")])
async def test_an_open_run_keeps_its_keys(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, is_old: bool, may_read: bool
) -> None:
    if is_old and not may_read and not request.config.getoption("--real-node"):
        pytest.skip("only a real node answers a patch with false")
    if not may_read:
        monkeypatch.setattr("meshnode._run._execution.Execution.begun_keys", AsyncMock(return_value=None))

    def digest(ctx: BlockingContext) -> Any:
        return [pooled(ctx, False), ctx.ask_human("Publish?", bool)]

    async with FakeNode() as node:
        mesh = AgentMesh(f"unix:{node.socket}")
        mesh.agent(digest)
        with monkeypatch.context() as older:
            if is_old:
                older.setattr("meshnode._run._step_method.enter_thread", lambda *_, **__: None)
            async with mesh:
                run = await mesh.start(digest)
                await run.wait()
        async with mesh:
            await run.resume(True)
            assert await run.result() == [[0, 1, 2], True]
            keys = [step["key"] for step in (await run.get()).steps if step["kind"] == "step"]
    assert keys == [f"load#{n}" if is_old else f"thread.work.{n}/load#0" for n in range(3)]


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
async def test_other_threads_must_not_share_a_name(mesh: AgentMesh) -> None:
    @mesh.agent
    def threaded(names: str, ctx: BlockingContext) -> None:
        barrier = threading.Barrier(len(names))

        def work(name: str) -> None:
            barrier.wait(30)
            ctx.step(name, str)

        for _ in range(2):
            threads = [threading.Thread(target=copy_context().run, args=(work, name)) for name in names]
            for action in (threading.Thread.start, threading.Thread.join):
                for thread in threads:
                    action(thread)

    async with FakeNode(mesh):
        await mesh.call(threaded, "ab")
        with pytest.raises(HandlerError, match="several threads take a step named 'a'"):
            await mesh.call(threaded, "aa")


async def test_a_thread_that_a_task_awaits_has_the_keys_of_that_task(mesh: AgentMesh) -> None:
    @mesh.agent
    async def hopping(ctx: Context) -> None:
        for _ in range(2):
            await asyncio.to_thread(ctx.blocking.step, "load", str)

    async with FakeNode(mesh):
        info = await (await mesh.start(hopping)).wait()
    assert [step["key"] for step in info.steps] == ["load#0", "load#1"]
