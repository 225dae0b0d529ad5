# Tests need no type annotations.
# mypy: ignore-errors
"""Keys and order do not depend on the libraries beside a worker. `replay_programs.py` runs longer series."""

import asyncio
import sys
import time

import pytest

pytest.importorskip("opentelemetry.instrumentation.asyncio", reason="only the environments sdk-* have the libraries")

import anyio
import sentry_sdk

from generated_programs import Execution
from libraries import SETUPS, switch_on, trace, worker
from meshnode import Context, Mesh
from meshnode._run import _format, _order, _scope, _tasks, _watchdog
from meshnode.testing import FakeNode
from meshnode.testing._peer import Peer
from replay_programs import search, setups_used

pytestmark = [
    pytest.mark.fake_only("it crashes runs"),
    pytest.mark.filterwarnings("ignore:coroutine .* was never awaited"),
]


@pytest.fixture(autouse=True)
def untraced():
    yield
    trace(False)


async def replayed(function, between=lambda: None):
    """The run, and what the function returned in each execution."""
    mesh, seen = Mesh(), []

    @mesh.agent
    async def job(ctx: Context) -> None:
        seen.append(await function(ctx))
        await ctx.ask_human("Go on?")

    async with FakeNode(mesh) as node:
        run = await mesh.start(job)
        await run.wait()
        between()
        node.crash()
        await run.resume("yes")
        return await run.wait(), seen


def keys(run):
    return sorted(step["key"] for step in run.steps if step["kind"] == "step")


def as_in_0_3_0(patch):
    for name in ("is_current", "is_current_for_thread"):
        patch.setattr(_format.Format, name, lambda *_: False)


async def pay(ctx):
    await ctx.step("charge", int, once=True)


async def gathered(ctx):
    await asyncio.gather(pay(ctx), pay(ctx))


async def grouped(ctx):
    async with anyio.create_task_group() as group:
        group.start_soon(pay, ctx)
        group.start_soon(pay, ctx)


async def decorated(ctx):
    await asyncio.gather(pay(ctx), sentry_sdk.trace(pay)(ctx))


newest_python = pytest.mark.skipif(sys.version_info < (3, 12), reason="a search takes long, and needs eager tasks")


@newest_python
async def test_generated_programs_see_the_same_beside_any_library():
    setups_used.clear()
    assert await search(range(3), libraries=True) == []
    assert set(+setups_used) == set(SETUPS)


@newest_python
async def test_planted_keys_from_a_wrapper_are_caught(monkeypatch):
    monkeypatch.setattr(_tasks, "unwrapped", lambda coroutine, _: coroutine)
    monkeypatch.setattr(_watchdog, "_DEADLINE_SECONDS", 0.5)
    assert "where the journal has step" in str(await search([1], libraries=True))


@newest_python
@pytest.mark.parametrize("stall_seconds", [0, 0.05])
async def test_a_planted_timeout_that_follows_the_clock_is_caught(stall_seconds, monkeypatch):
    """The stalls imitate a busy machine, on which a short limit expires in a replay as it did at first."""
    block = Execution.block
    monkeypatch.setattr(Execution, "block", lambda *arguments: (time.sleep(stall_seconds), block(*arguments))[1])
    monkeypatch.setattr(_scope, "wraps", lambda *_: False)
    monkeypatch.setattr("libraries.trace", lambda _: trace(True))
    monkeypatch.setattr(_watchdog, "_DEADLINE_SECONDS", 0.5)
    problems = str(await search([1, 203, 270], libraries=True))  # Each waits for a step with a short timeout.
    assert "differs" in problems or "an earlier one" in problems


@pytest.mark.parametrize("function", [gathered, grouped, decorated])
@pytest.mark.parametrize("is_traced", [False, True])
async def test_a_wrapper_is_no_part_of_a_key(function, is_traced):
    trace(is_traced)
    run, _ = await replayed(function, lambda: trace(not is_traced))
    assert (run.status, run.warnings, keys(run)) == ("completed", [], ["0/charge#0", "1/charge#0"])


@pytest.mark.parametrize(
    ("function", "name"), [(gathered, "AsyncioInstrumentor.trace_coroutine"), (grouped, "TaskHandle._run_coro")]
)
async def test_a_run_that_0_3_0_began_keeps_its_keys(function, name, monkeypatch):
    trace(True)
    with monkeypatch.context() as patch:
        as_in_0_3_0(patch)
        run, _ = await replayed(function, patch.undo)
    assert (run.status, run.warnings, keys(run)) == ("completed", [], [f"{name}.{n}/charge#0" for n in range(2)])


@pytest.mark.parametrize(("is_old", "is_traced"), [(False, False), (False, True), (True, True)])
async def test_a_blocking_call_keeps_its_key(is_old, is_traced, monkeypatch):
    def between():
        patch.undo()
        trace(is_old or not is_traced)

    trace(is_traced)
    with monkeypatch.context() as patch:
        as_in_0_3_0(patch) if is_old else None
        run, _ = await replayed(lambda ctx: asyncio.to_thread(ctx.blocking.step, "load", int), between)
    assert (run.status, keys(run)) == ("completed", ["AsyncioInstrumentor.trace_coroutine.0/" * is_old + "load#0"])


async def limited(ctx):
    """The limit of a replay is never reached by the clock."""
    try:
        with anyio.fail_after(0.1 if ctx.attempt == 1 else 99):
            await ctx.step("slow", asyncio.sleep, 99)
    except TimeoutError:
        return "timed out"


async def kept(ctx):
    with anyio.move_on_after(99 if ctx.attempt == 1 else 0.1) as scope:
        await asyncio.sleep(0.2)
        await ctx.step("quick", int)
    return scope.cancelled_caught


@pytest.mark.parametrize(("function", "result"), [(limited, "timed out"), (kept, False)])
async def test_a_timeout_of_anyio_has_a_position(function, result):
    run, seen = await replayed(function)
    assert (run.status, seen) == ("completed", [result] * 2)


async def test_a_timeout_of_anyio_follows_the_clock_in_a_run_that_0_3_0_began(monkeypatch):
    async def function(ctx):
        with anyio.move_on_after(0.1) as scope:
            await ctx.step("slow", asyncio.sleep, 99)
        return scope.cancelled_caught

    with monkeypatch.context() as patch:
        as_in_0_3_0(patch)
        run, seen = await replayed(function, patch.undo)
    assert (run.status, seen) == ("completed", [True, True])


@pytest.mark.parametrize("start", ["create_task", "gather", "ensure_future"])
async def test_a_tracer_does_not_make_a_timeout_follow_the_clock(start):
    async def function(ctx):
        step = asyncio.create_task(ctx.step("slow", released.wait))
        await getattr(asyncio, start)(asyncio.wait([step], timeout=0.01 if ctx.attempt == 1 else 99))
        is_late = not step.done()
        released.set()
        await step
        return is_late

    released = asyncio.Event()
    trace(True)
    run, seen = await replayed(function)
    assert (run.status, seen) == ("completed", [True, True])


@pytest.mark.parametrize("inner", [lambda wait: wait, asyncio.gather, asyncio.ensure_future])
async def test_the_tasks_of_a_canceled_group_of_anyio_wake_in_order(inner):
    async def function(ctx):
        woken = []

        async def wait(number):
            try:
                await inner(ctx.sleep(99))
            finally:
                woken.append(number)

        async with anyio.create_task_group() as group:
            for number in range(12):
                group.start_soon(wait, number)
            await ctx.step("first", int)
            group.cancel_scope.cancel()
        return woken

    run, seen = await replayed(function)
    assert (run.status, seen) == ("completed", [list(range(12))] * 2)


async def test_a_run_comes_to_rest_while_anyio_repeats_a_cancel(monkeypatch):
    monkeypatch.setattr(_order, "_TURNS_MAX", float("inf"))
    run, seen = await replayed(limited)
    assert (run.status, seen) == ("completed", ["timed out"] * 2)


async def test_anyio_catches_its_cancel_when_a_step_is_already_being_canceled():
    async def function(ctx):
        with anyio.CancelScope() as scope:
            task = asyncio.create_task(ctx.step("slow", asyncio.sleep, 99))
            await ctx.step("first", int)
            task.cancel()
            await asyncio.sleep(0)
            scope.cancel()
            await task
        return scope.cancelled_caught

    run, seen = await replayed(function)
    assert (run.status, seen) == ("completed", [True, True])


async def blocking(ctx):
    await asyncio.to_thread(ctx.blocking.step, "load", int)


async def inside_a_plain_step(ctx):
    async def fetch():
        with anyio.fail_after(99):
            await asyncio.gather(asyncio.sleep(0))

    await ctx.step("fetch", fetch)


@pytest.mark.parametrize(
    ("function", "library", "is_required"),
    [
        *((each, None, False) for each in (gathered, blocking, inside_a_plain_step)),
        *((each, None, True) for each in (grouped, limited, lambda ctx: ctx.step("outer", grouped, ctx))),
        *((each, "trace", each is not inside_a_plain_step) for each in (gathered, blocking, inside_a_plain_step)),
        (gathered, "sentry", True),
    ],
)
async def test_a_run_requires_a_newer_worker_only_where_0_3_0_would_differ(function, library, is_required):
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        await function(ctx)
        await ctx.now()

    trace(True) if library == "trace" else switch_on(library)
    async with FakeNode(mesh) as node:
        await mesh.call(job)
    events = [each for _, frame in node.frames for each in frame.get("events", ())]
    assert {each["requires"] for each in events if "requires" in each} == ({"task_keys"} if is_required else set())


async def test_the_keys_are_those_of_0_3_0_while_a_node_of_that_release_may_execute_the_run(monkeypatch):
    send = Peer.send
    monkeypatch.setattr(Peer, "send", lambda peer, frame: (frame.pop("conversation", None), send(peer, frame)))
    trace(True)
    run, _ = await replayed(gathered)
    assert (run.status, keys(run)[0]) == ("completed", "AsyncioInstrumentor.trace_coroutine.0/charge#0")


@pytest.mark.parametrize("setup", SETUPS)
async def test_a_set_of_tasks_has_one_order_under_every_factory(setup):
    def mesh():
        @(served := Mesh()).agent
        async def offers(ctx: Context) -> list[int]:
            done, _ = await asyncio.wait({asyncio.create_task(ctx.step("quote", int, n)) for n in range(8)})
            return [task.result() for task in done]

        return served

    orders = []
    async with FakeNode(client := Mesh()) as node:
        for each in ("serve", setup):
            async with worker(mesh(), node.socket, each):
                orders.append(await client.call("offers"))
    assert orders[0] == orders[1]


@pytest.mark.parametrize("setup", [each for each in SETUPS if "eager" not in each])
async def test_a_set_of_tasks_from_another_module_has_one_order_inside_a_step(setup):
    helpers = {"__name__": "helpers"}
    exec("async def echo(number): return number", helpers)

    def mesh():
        async def outer():
            return [await task for task in {asyncio.create_task(helpers["echo"](number)) for number in range(20)}]

        @(served := Mesh()).agent
        async def job(ctx: Context) -> list[int]:
            return await ctx.step("outer", outer)

        return served

    orders = []
    async with FakeNode(client := Mesh()) as node:
        for each in ("serve", setup):
            async with worker(mesh(), node.socket, each):
                orders.append(await client.call("job"))
    assert orders[0] == orders[1]


@pytest.mark.parametrize("setup", ["sentry serve", "serve sentry"])
async def test_sentry_still_isolates_the_tasks_of_a_run(setup):
    async def scope():
        return sentry_sdk.get_isolation_scope(), asyncio.current_task().get_name()

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> bool:
        (first, name), (second, _) = await asyncio.gather(scope(), scope())
        return first is not second and "Sentry" in name

    async with FakeNode(client := Mesh()) as node, worker(mesh, node.socket, setup):
        assert await client.call("job") is True


@pytest.mark.parametrize("library", ["trace", "sentry"])
@pytest.mark.parametrize("start", ["create_task", "gather"])
async def test_a_wrapped_call_may_be_canceled_before_it_begins(library, start):
    async def function(ctx):
        task = getattr(asyncio, start)(ctx.step("search", int))
        task.cancel()
        await ctx.step("reply", int)

    trace(True) if library == "trace" else switch_on(library)
    run, _ = await replayed(function)
    assert (run.error, keys(run)) == (None, ["reply#0"])


async def test_a_wrapper_does_not_hide_a_call_that_was_not_awaited():
    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        asyncio.gather(ctx.step("search", int))

    trace(True)
    async with FakeNode(mesh):
        assert "was not awaited" in (await (await mesh.start(job)).wait()).error["message"]
