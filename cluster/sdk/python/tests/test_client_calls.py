"""A client's call outside a step has its effect once, however often the run is replayed."""

import asyncio
import contextlib
import itertools
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.pool import ThreadPool
from typing import Any

import pytest

from meshnode import BlockingContext, Context, HandlerError, Mesh, NotFound, Retry, SyncClient
from meshnode._run._client_calls import ClientCalls
from meshnode.testing import FakeNode, crash_at_every_step


@pytest.fixture
def mesh() -> Mesh:
    return Mesh()


@pytest.fixture
def log(mesh: Mesh) -> list[Any]:
    """What the actor `/log/{key}` and the agent `mail` have got. Both answer with its length."""
    entries: list[Any] = []

    @mesh.actor("/log/{key}")
    class Log:
        async def on_receive(self, message: Any) -> int:
            entries.append(message)
            if message == "bad":
                raise ValueError("bad")
            return len(entries)

    @mesh.agent
    async def mail(text: str, ctx: Context) -> int:
        entries.append(text)
        return len(entries)

    return entries


async def replayed(mesh: Mesh, node: FakeNode, agent: str, questions: int = 1) -> Any:
    """The agent's output, with a replay at each of its questions."""
    run = await mesh.start(agent)
    for _ in range(questions):
        assert (await run.wait()).questions
        node.runs[run.id].interrupt()
        await run.resume(True)
    return await run.result()


async def test_each_kind_of_call_has_one_effect(mesh: Mesh, log: list[Any]) -> None:
    @mesh.agent
    async def order(ctx: Context) -> list[Any]:
        seen = [await mesh.ask("/log/a", "ask"), await mesh.call("mail", "call")]
        seen.append(await (await mesh.start("mail", "start")).result())
        seen += [chunk async for chunk in mesh.stream("mail", "stream")]
        with pytest.raises(HandlerError, match="bad"):
            await mesh.ask("/log/a", "bad")
        await mesh.tell("/log/a", "tell")
        await mesh.kv.create("count", "0")
        await mesh.kv.update("count", lambda count: str(int(count) + 1))
        await mesh.publish("orders", "new")
        await ctx.ask_human("Ship it?", bool)
        return [*seen, await mesh.ask("/log/a", "ask"), ctx.attempt]

    async with FakeNode(mesh) as node:
        assert await replayed(mesh, node, "order") == [1, 2, 3, 4, 7, 2]
        assert log == ["ask", "call", "start", "stream", "bad", "tell", "ask"]
        assert (await mesh.kv.get("count"), node.published) == ("1", [("orders", b"new")])


async def test_a_crash_at_any_point_repeats_no_message(mesh: Mesh, log: list[Any]) -> None:
    @mesh.agent
    async def order(ctx: Context) -> int:
        async def branch(name: str) -> None:
            await mesh.ask("/log/a", name)
            await ctx.sleep(1)
            await mesh.ask("/log/a", f"{name} again")

        await asyncio.gather(branch("a"), branch("b"))
        return 1

    trials = await crash_at_every_step(mesh, "order", effects=log)
    assert len(trials) > 8
    assert [(trial.output, trial.repeated_effects) for trial in trials] == [(1, [])] * len(trials)


async def test_a_replay_may_leave_a_call_out_or_send_another_time_in_it(mesh: Mesh, log: list[Any]) -> None:
    clock = itertools.count()

    @mesh.agent
    async def order(ctx: Context) -> None:
        try:
            await mesh.kv.get("seen")
        except NotFound:
            await mesh.kv.put("seen", "yes")
            await mesh.ask("/log/a", "same")
        await mesh.ask("/log/b", next(clock))
        await ctx.ask_human("Ship it?", bool)
        await mesh.ask("/log/a", "same")
        await ctx.ask_human("Really?", bool)

    async with FakeNode(mesh) as node:
        await replayed(mesh, node, "order", questions=2)
    assert log == ["same", 0, "same"]


async def test_a_run_from_before_the_rule_keeps_its_keys(
    mesh: Mesh, log: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    @mesh.agent
    async def order(ctx: Context) -> None:
        await mesh.ask("/log/a", "before")
        await asyncio.gather(mesh.ask("/log/a", "beside"), asyncio.create_task(pay(ctx)))
        await ctx.ask_human("Ship it?", bool)
        monkeypatch.undo()
        await ctx.ask_human("Really?", bool)
        await mesh.ask("/log/a", "after")
        await ctx.ask_human("Sure?", bool)

    async def pay(ctx: Context) -> None:
        await ctx.step("pay", lambda: log.append("pay"))

    monkeypatch.setattr(ClientCalls, "is_recording", False)
    async with FakeNode(mesh) as node:
        await replayed(mesh, node, "order", questions=3)
    # The first execution with the rule has no record of the earlier calls.
    assert Counter(log) == {"before": 3, "beside": 3, "pay": 1, "after": 1}


async def test_a_timeout_around_a_call_fires_again(mesh: Mesh) -> None:
    starts = []

    @mesh.agent
    async def slow(ctx: Context) -> None:
        starts.append(ctx.run_id)
        await asyncio.Event().wait()

    @mesh.agent
    async def order(ctx: Context) -> str:
        with contextlib.suppress(asyncio.TimeoutError):
            return str(await asyncio.wait_for(mesh.call("slow"), 0.5))
        await ctx.ask_human("Go on?", bool)
        return "late"

    mesh.drain_timeout = 0
    async with FakeNode(mesh) as node:
        assert await replayed(mesh, node, "order") == "late"
    assert len(starts) == 1


async def test_a_finally_block_sends_only_when_the_run_ends(mesh: Mesh, log: list[Any]) -> None:
    released = asyncio.Event()

    @mesh.agent
    async def order(ctx: Context) -> None:
        try:
            await ctx.ask_human("Ship it?", bool)
        finally:
            await mesh.ask("/log/a", "release")
            released.set()

    async with FakeNode(mesh) as node:
        await replayed(mesh, node, "order")
        assert log == ["release"]
        released.clear()
        await (run := await mesh.start("order")).wait()
        await run.cancel()
        await released.wait()
        assert log == ["release", "release"]


@pytest.mark.parametrize("turns", [0, 3, 10])
async def test_a_call_that_the_function_leaves_behind_is_sent(mesh: Mesh, log: list[Any], turns: int) -> None:
    tasks = []

    @mesh.agent
    async def order() -> None:
        tasks.append(asyncio.create_task(mesh.ask("/log/a", "late")))
        for _ in range(turns):
            await asyncio.sleep(0)

    async with FakeNode(mesh):
        await mesh.call("order")
        assert (await tasks[0], log) == (1, ["late"])


async def test_a_sync_client_is_recorded_unless_it_blocks_the_worker(mesh: Mesh, log: list[Any]) -> None:
    @mesh.agent
    def order(ctx: BlockingContext) -> int:
        with SyncClient(mesh.url) as client, ThreadPoolExecutor() as pool:
            count: int = client.ask("/log/a", "once")
            pool.submit(client.ask, "/log/a", "job").result()
        ctx.ask_human("Ship it?", bool)
        return count

    @mesh.agent
    async def blocking() -> None:
        with SyncClient(mesh.url) as client:
            client.kv.put("key", "value")

    async with FakeNode(mesh) as node:
        assert (await replayed(mesh, node, "order"), log) == (1, ["once", "job"])
        with pytest.raises(HandlerError, match="cannot be recorded, and each replay would repeat it"):
            await mesh.call("blocking")


async def test_a_call_from_a_bare_thread_has_one_effect(mesh: Mesh, log: list[Any]) -> None:
    @mesh.agent
    def order(ctx: BlockingContext) -> None:
        with SyncClient(mesh.url) as client:
            thread = threading.Thread(target=lambda: client.ask("/log/a", "ask"))
            thread.start()
            thread.join()
        ctx.ask_human("Ship it?", bool)

    async with FakeNode(mesh) as node:
        await replayed(mesh, node, "order")
        assert log == ["ask"]


LIBRARY = """
import threading

class Proxy:
    @property
    def __class__(self):
        raise RuntimeError('there is no request')

def in_background(function):
    def run(request=Proxy()):
        function()

    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
"""


async def test_a_call_from_a_thread_that_a_library_starts_for_it_has_one_effect(mesh: Mesh, log: list[Any]) -> None:
    library: dict[str, Any] = {"__name__": "library"}
    exec(compile(LIBRARY, "/site-packages/library.py", "exec"), library)

    @mesh.agent
    def order(ctx: BlockingContext) -> None:
        with SyncClient(mesh.url) as client:
            library["in_background"](lambda: client.ask("/log/a", "ask"))
        ctx.ask_human("Ship it?", bool)

    async with FakeNode(mesh) as node:
        await replayed(mesh, node, "order")
        assert log == ["ask"]


@pytest.mark.parametrize("in_step", [False, True])
async def test_a_call_from_the_pool_of_a_library_needs_a_step(mesh: Mesh, log: list[Any], in_step: bool) -> None:
    @mesh.agent
    def order(ctx: BlockingContext) -> None:
        with SyncClient(mesh.url) as client, ThreadPool(1) as pool:

            def send() -> None:
                pool.map(lambda message: client.ask("/log/a", message), ["ask"])

            ctx.step("send", send) if in_step else send()

    async with FakeNode(mesh):
        info = await (await mesh.start(order)).wait()
    assert log == ["ask"] * in_step
    assert ("a thread that a library has started" in str(info.error)) != in_step


async def test_a_thread_that_outlives_its_run_still_sends(mesh: Mesh) -> None:
    has_ended, threads = threading.Event(), []

    def send(message: str) -> None:
        has_ended.wait(30)
        with SyncClient(mesh.url) as client:
            client.publish("orders", message)

    @mesh.agent
    async def order(ctx: Context) -> None:
        threads.append(threading.Thread(target=send, args=["late"]))
        threads[0].start()
        await ctx.ask_human("Ship it?", bool)

    async with FakeNode(mesh) as node:
        run = await mesh.start("order")
        await run.wait()
        await run.cancel()
        has_ended.set()
        await asyncio.to_thread(threads[0].join)
        assert len(node.published) == 1


async def test_a_failed_run_is_continued_once_across_a_crash(mesh: Mesh) -> None:
    charges: list[str] = []
    printed: list[str] = []

    @mesh.agent
    async def checkout(item: str, ctx: Context) -> None:
        await ctx.step("charge", lambda: charges.append(item), once=True)
        printed.append(item)
        if len(printed) == 1:
            raise ValueError("the printer is busy")

    @mesh.agent
    async def order(ctx: Context) -> None:
        async def buy() -> None:
            await mesh.call(checkout, "tea")
            if ctx.attempt == 1:
                node.runs[ctx.run_id].interrupt()
                await asyncio.Event().wait()

        await ctx.with_options(retry=Retry(2, delay=0)).step("buy", buy)

    async with FakeNode(mesh) as node:
        await mesh.call("order")
        assert (charges, printed) == (["tea"], ["tea", "tea"])
