"""What a step changes in its arguments is there after a replay."""

import array
import asyncio
import contextlib
import contextvars
import functools
import io
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pytest
from pydantic import BaseModel, SecretStr

from meshnode import AgentMesh, Conflict, Context, Mesh, MeshError, Retry, StepTimeout
from meshnode.testing import FakeNode, ToolCall, crash_at_every_step


class Order(BaseModel):
    total: int = 100
    notes: list[str] = []

    def discount(self, amount: int) -> None:
        self.total -= amount
        self.notes.append(f"-{amount}")


@dataclass
class Tally:
    items: list[Any] = field(default_factory=list)
    groups: dict[int, list[int]] = field(default_factory=dict)
    count: int = 0

    def add(self, number: int) -> None:
        self.items.append(number)
        self.groups.setdefault(number % 2, []).append(number)
        self.count += 1

    def add_in_thread(self, number: int) -> None:
        time.sleep(number % 3 / 500)
        self.add(number)
        time.sleep(number % 4 / 500)

    async def add_in_task(self, number: int) -> None:
        await asyncio.sleep(number % 3 / 500)
        self.add(number)
        await asyncio.sleep(number % 4 / 500)


async def replayed(function: Callable[[Context], Any], kind: type[AgentMesh] = AgentMesh) -> Any:
    """The function's value, which must be the same when another worker replays it."""
    seen = []

    async def agent(ctx: Context) -> None:
        seen.append(await function(ctx))
        await ctx.ask_human("Go on?", bool)

    async with FakeNode() as node:
        mesh = kind(f"unix:{node.socket}")
        mesh.agent(agent)
        async with mesh:
            run = await mesh.start("agent")
            await run.wait()
        async with mesh:
            with contextlib.suppress(Conflict):  # The replay may have failed already.
                await run.resume(True)
            await run.result()
    assert len(seen) > 1 and seen[-1] == seen[0]
    return seen[0]


async def outputs(mesh: AgentMesh, function: Any, **options: Any) -> list[Any]:
    """The different ones among all crashes."""
    found = []
    for trial in await crash_at_every_step(mesh, mesh.agent(function), **options):
        assert trial.error is None, trial
        found += [] if trial.output in found else [trial.output]
    return found


async def test_every_kind_of_argument_is_restored_in_place() -> None:
    @dataclass
    class Local:
        text: str

    async def buy(ctx: Context) -> Any:
        order, large = Order(), list[Local]()
        notes = order.notes
        await ctx.step("positional", Order.discount, order, 1)
        await ctx.step("keyword", lambda to: to["order"][0].discount(2), to={"order": (order,)})
        await ctx.step("partial", functools.partial(Order.discount, order), 3)
        await ctx.with_options(timeout=30).step("method", order.discount, 4)
        await ctx.step("builtin", notes.reverse)
        await ctx.step("large", lambda items: items.append(Local("x" * 200_000)), large)
        return order.total, notes, len(large[0].text)

    assert await replayed(buy) == (90, ["-4", "-3", "-2", "-1"], 200_000)


@pytest.mark.fake_only("only FakeNode crashes at a step")
async def test_failed_retried_and_nested_steps_change_once(mesh: AgentMesh) -> None:
    def fail(order: Order) -> None:
        order.discount(1)
        raise ValueError

    async def buy(ctx: Context) -> Any:
        async def outer(order: Order) -> None:
            order.discount(2)
            await ctx.step("inner", order.discount, 3)
            order.discount(4)

        order = Order()
        with contextlib.suppress(ValueError):
            await ctx.step("memory", fail, order, retry=Retry(2, delay=0))
        with contextlib.suppress(ValueError):
            await ctx.with_options(retry=Retry(2, delay=0)).step("durable", fail, order)
        await ctx.step("outer", outer, order)
        return order

    assert await outputs(mesh, buy) == [{"total": 87, "notes": [*["-1"] * 4, "-2", "-3", "-4"]}]


@pytest.mark.fake_only("it needs a fake model")
async def test_a_tool_changes_what_it_is_bound_to(mesh: AgentMesh) -> None:
    async def buy(ctx: Context) -> int:
        order = Order()
        await ctx.chat("small", "Haggle", tools=[order.discount])
        return order.total

    assert await outputs(mesh, buy, replies=[ToolCall("discount", amount=20), "Done"]) == [80]


@pytest.mark.parametrize("add", [Tally.add_in_task, Tally.add_in_thread])
async def test_ten_steps_and_their_handler_share_a_list(add: Any) -> None:
    async def collect(ctx: Context) -> Any:
        async def one(number: int) -> None:
            await ctx.step("add", add, tally, number)
            tally.add(number + 10)

        tally = Tally()
        await asyncio.gather(*map(one, range(10)))
        return tally

    tally = await replayed(collect)
    assert (sorted(tally.items), tally.count) == (list(range(20)), 20)


async def test_steps_take_large_items_from_a_list_that_the_handler_extends() -> None:
    async def work(queue: list[Order], done: list[Order]) -> None:
        done.append(order := queue.pop(0))
        order.total += 1
        order.notes.append("x" * 70_000)

    async def collect(ctx: Context) -> Any:
        async def one() -> None:
            await ctx.step("work", work, queue, done)
            queue.append(Order())

        queue, done = [Order(total=10 * number) for number in range(4)], list[Order]()
        await asyncio.gather(*(one() for _ in queue))
        return [(each.total, len(each.notes)) for each in done + queue]

    assert await replayed(collect) == [(1, 1), (11, 1), (21, 1), (31, 1), *[(100, 0)] * 4]


async def test_branches_in_threads_share_a_list() -> None:
    async def collect(ctx: Context) -> Any:
        def one(number: int) -> None:
            ctx.blocking.step("add", items.append, number)
            items.append(number + 10)

        items: list[int] = []
        await asyncio.gather(*(asyncio.to_thread(one, number) for number in range(10)))
        return sorted(items)

    assert await replayed(collect) == list(range(20))


@pytest.mark.fake_only("only FakeNode crashes at a step")
@pytest.mark.parametrize("add", [Tally.add_in_task, Tally.add_in_thread, Tally.add])
async def test_a_step_that_is_executed_again_changes_shared_data_once(
    mesh: AgentMesh, add: Any, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    monkeypatch.setattr("meshnode._changes._turns._WAIT_SECONDS", 30)
    # Threads are then interrupted in the middle of their edits, as they are on a busy machine.
    request.addfinalizer(functools.partial(sys.setswitchinterval, sys.getswitchinterval()))
    sys.setswitchinterval(1e-5)

    async def collect(ctx: Context) -> Any:
        tally = Tally()
        await asyncio.gather(*(ctx.step("add", add, tally, number) for number in range(4)))
        await ctx.sleep(60)
        return sorted(tally.items), sorted(tally.groups[1]), tally.count

    assert await outputs(mesh, collect) == [[[0, 1, 2, 3], [1, 3], 4]]


async def test_a_step_may_be_given_a_list_that_another_is_changing() -> None:
    async def collect(ctx: Context) -> Any:
        async def slow(items: list[str]) -> None:
            items.append("slow")
            begun.set()
            await ended.wait()

        items, begun, ended = list[str](), asyncio.Event(), asyncio.Event()
        task = asyncio.create_task(ctx.step("slow", slow, items))
        await ctx.step("wait", begun.wait)
        await ctx.step("quick", list.append, items, "quick")
        await asyncio.sleep(0.05)  # A replay has the slow step's outcome before this ends.
        items.append("handler")
        ended.set()
        await task
        return items

    assert await replayed(collect) == ["slow", "quick", "handler"]


async def test_a_list_that_outlives_the_execution_is_not_changed_twice() -> None:
    registry: dict[str, list[str]] = {"sent": []}

    async def send(ctx: Context) -> None:
        await ctx.step("send", registry["sent"].append, "mail")

    await replayed(send)
    assert registry["sent"] == ["mail"]


async def test_secrets_clients_and_unchanged_or_lasting_data_are_not_recorded(mesh: AgentMesh) -> None:
    class Client(contextlib.AbstractContextManager[Any]):
        session = ""

        def __exit__(self, *_: object) -> None: ...

    def log_in(state: dict[Any, Any]) -> None:
        state["client"].session = "hunter2"
        state.update(api_key="hunter2", pin=SecretStr("hunter2"), url="db://me:hunter2@host", lock=threading.Lock())
        state.update(new={"password": "hunter2", "headers": [("Authorization", "hunter2")]}, page_token="second")
        state.update({"private_key": "hunter2", "X-Auth": "hunter2", "jwt": "hunter2", b"cookie": "hunter2"})

    lasting = Tally()

    @mesh.agent
    async def agent(ctx: Context) -> Any:
        state: dict[str, Any] = {"client": Client()}
        await ctx.step("read", len, [Order()])
        await ctx.step("lasting", lasting.add, 1)
        await ctx.step("log-in", log_in, state)
        await ctx.sleep(60)
        return state["page_token"]

    async with FakeNode(mesh) as node:
        frames = node.frames
        assert await mesh.call(agent) == "second"
    assert {frame["key"] for _, frame in frames if "changes" in frame} == {"log-in#0"}
    assert "hunter2" not in str(frames) and lasting.count == 1


@pytest.mark.parametrize("way", ["cancel", "wait_for", "race", "timeout", "nested"])
async def test_a_canceled_step_keeps_its_changes(way: str) -> None:
    async def collect(ctx: Context) -> Any:
        async def crawl(pages: list[str]) -> None:
            try:
                pages.append("first")
                begun.set()
                await asyncio.Event().wait()
            finally:
                pages.append("last")

        async def outer(pages: list[str]) -> None:
            await ctx.step("inner", crawl, pages)

        pages, begun = list[str](), asyncio.Event()
        steps = ctx.with_options(timeout=0.01) if way == "timeout" else ctx
        step = steps.step("crawl", outer if way == "nested" else crawl, pages)
        with contextlib.suppress(asyncio.CancelledError, asyncio.TimeoutError, StepTimeout):
            if way == "race":
                await ctx.race([step, ctx.step("wait", begun.wait)])
            else:
                task = asyncio.create_task(step)
                await ctx.step("wait", begun.wait)
                if way in ("cancel", "nested"):
                    task.cancel()
                await asyncio.wait_for(task, 0.01 if way == "wait_for" else None)
        return pages

    assert await replayed(collect, Mesh) == ["first", "last"]


@pytest.mark.fake_only("a real node stalls the run instead of failing it")
@pytest.mark.parametrize("changes_late", [False, True])
async def test_a_thread_that_changes_data_after_its_cancel_stalls_the_replay(changes_late: bool) -> None:
    async def collect(ctx: Context) -> Any:
        def crawl(pages: list[str]) -> None:
            pages.append("first")
            begun.set()
            canceled.wait(30)
            pages += ["late"] if changes_late else []
            ended.set()

        pages, begun, canceled, ended = list[str](), threading.Event(), threading.Event(), threading.Event()
        await ctx.race([ctx.step("crawl", crawl, pages), ctx.step("wait", begun.wait)])
        await ctx.step("release", canceled.set)
        await ctx.step("wait", ended.wait)
        return pages

    with pytest.raises(MeshError, match="ran on after") if changes_late else contextlib.nullcontext():
        assert await replayed(collect, Mesh) == ["first"]


@pytest.mark.fake_only("a real node stalls the run instead of failing it")
@pytest.mark.parametrize(("kind", "is_slow"), [(AgentMesh, True), (Mesh, True), (Mesh, False)])
@pytest.mark.parametrize(
    ("start", "change", "expected"),
    [
        (0, lambda old, number: old + number, 16),
        ([], lambda old, number: old.append("ok") or old, ["ok", "ok"]),
        ("", lambda old, number: "done", "done"),
        (0, max, 11),
        ("", lambda old, number: old + str(number), "511"),
    ],
)
async def test_a_step_that_parks_changes_data_once_or_says_so(
    kind: Any, is_slow: bool, start: Any, change: Any, expected: Any
) -> None:
    async def agent(ctx: Context) -> Any:
        async def update(state: dict[str, Any], number: int) -> None:
            if is_slow and ctx.attempt > 1:
                await ended.wait()
            state["value"] = change(state["value"], number)
            if number == 5:
                if not is_slow:
                    await ctx.now()
                await ended.wait()
                await ctx.ask_human("Go on?", bool)

        state, ended = {"value": type(start)()}, asyncio.Event()
        first, second = (asyncio.create_task(ctx.step("update", update, state, number)) for number in (5, 11))
        await second
        ended.set()
        await first
        return state["value"]

    async with FakeNode() as node:
        mesh = kind(f"unix:{node.socket}", drain_timeout=0.01)
        mesh.agent(agent)
        async with mesh:
            run = await mesh.start("agent")
            await run.wait()
        async with mesh:
            await run.resume(True)
            with contextlib.suppress(MeshError):
                await run.result()
            info = await run.get()
    if not is_slow or expected not in (11, "511"):
        assert (info.output, info.warnings) == (expected, [])
    else:
        assert "could not be taken back" in str(info.warnings), info.output
        assert info.status == "failed"


async def test_buffers_are_restored_in_place() -> None:
    def fill(raw: bytearray, numbers: Any, file: io.BytesIO, text: io.StringIO, new: list[Any]) -> None:
        del raw[5:15_000]
        numbers.extend(range(9000))
        file.write(b"ab" * 9000)
        file.seek(3)
        text.write("é\r\n" * 9000)
        new += [array.array("d", [1.5]), bytearray(b"x")]

    async def agent(ctx: Context) -> Any:
        raw, numbers, file, text = bytearray(b"abc" * 9000), array.array("i"), io.BytesIO(), io.StringIO()
        await ctx.step("fill", fill, raw, numbers, file, text, new := list[Any]())
        await ctx.step("view", memoryview(raw)[2:].__setitem__, 0, 7)
        return raw, numbers, file.read(), text.getvalue(), new

    assert list(map(len, await replayed(agent, Mesh))) == [12_005, 9000, 17_997, 27_000, 2]


@pytest.mark.filterwarnings("ignore:The inplace keyword")
async def test_arrays_and_frames_are_restored_in_place() -> None:
    numpy, pandas = pytest.importorskip("numpy"), pytest.importorskip("pandas")

    def change(state: dict[str, Any]) -> None:
        state["large"][-1] = 7
        state["column"] += 1
        state["dates"][0] = "2026-01-02"
        state.update(
            new=numpy.ones((2, 3), [("a", "f4")]), mean=state["column"].mean(), made=pandas.Series([1], name="n")
        )
        state["masked"][0], state["masked"][1] = 5, numpy.ma.masked
        frame = state["frame"]
        frame.dropna(inplace=True)
        frame["when"], frame["rank"] = pandas.Timestamp("2026-01-02", tz="CET"), pandas.array([1, None], "Int64")
        frame.set_index("name", inplace=True)

    async def agent(ctx: Context) -> Any:
        grid, frame = numpy.zeros((3, 2)), pandas.DataFrame({"name": list("abc"), "score": [0.1, None, 3]})
        state = {
            "large": numpy.zeros(3_000_000),
            "column": grid[:, 1],
            "dates": numpy.zeros(1, "M8[D]"),
            "frame": frame,
        }
        state["masked"] = numpy.ma.array([1, 2])
        await ctx.step("change", change, state)
        await asyncio.gather(*(ctx.step("row", grid.__setitem__, (row, 0), row) for row in range(3)))
        return grid.tolist(), list(frame.index), repr(state), repr(frame.dtypes)

    async def unrecordable(ctx: Context) -> None:
        await ctx.step("fill", numpy.empty(1, object).fill, threading.Lock())

    assert (await replayed(agent, Mesh))[:2] == ([[0, 1], [1, 1], [2, 1]], ["a", "c"])
    if hasattr(FakeNode, "reset"):  # A real node stalls the run instead of failing it.
        with pytest.raises(MeshError, match="cannot be recorded"):
            await replayed(unrecordable, Mesh)


async def test_a_thread_without_the_context_is_told_how_to_get_it(mesh: AgentMesh) -> None:
    @mesh.agent
    async def agent(ctx: Context) -> None:
        await asyncio.to_thread(contextvars.Context().run, lambda: ctx.blocking.step("count", len, []))

    async with FakeNode(mesh):
        with pytest.raises(MeshError, match="copy_context"):
            await mesh.call(agent)


@pytest.mark.fake_only("it changes the journal as a node's redaction does")
@pytest.mark.parametrize("value", ["key=hunter2-hunter2", "key=[redacted]"])
async def test_a_placeholder_does_not_replace_what_a_canceled_step_has_changed(value: str) -> None:
    seen = []

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> None:
        async def log_in(settings: dict[str, str]) -> None:
            settings["header"] = value
            await asyncio.Event().wait()

        settings: dict[str, str] = {}
        task = asyncio.create_task(ctx.step("log in", log_in, settings))
        while not await ctx.step("look", lambda: bool(settings)):
            pass
        task.cancel()
        await asyncio.wait([task])
        seen.append(settings["header"])
        await ctx.ask("Go on?")

    async with FakeNode(mesh) as node:
        await (run := await mesh.start(job)).wait()
        for data in (event.get("data") for events in node.runs[run.id].order.notes for event in events):
            if isinstance(data, dict) and "changes" in data:
                data["changes"] = data["changes"].replace("hunter2-hunter2", "[redacted]")
        node.runs[run.id].interrupt()
        await run.resume("yes")
        error = (await run.wait()).error
    if "hunter2" in value:
        assert seen == [value] and "put a secret into its arguments" in str(error)
    else:
        assert (seen, error) == ([value] * 2, None)


@pytest.mark.parametrize("is_fresh", [False, True])
async def test_a_once_step_that_the_next_try_keeps_has_changed_its_object_once(is_fresh: bool) -> None:
    class Till:
        def __init__(self) -> None:
            self.paid: list[str] = []

        def pay(self, item: str) -> None:
            self.paid.append(item)

    @(mesh := Mesh()).agent
    async def job(ctx: Context) -> list[str]:
        async def order() -> list[str]:
            till = Till() if is_fresh else shared
            await ctx.step("pay", till.pay, "tea", once=True)
            if failures:
                raise failures.pop()
            return till.paid

        shared = Till()
        return await ctx.step("order", order, retry=Retry(2, delay=0))

    failures = [OSError()]
    async with FakeNode(mesh):
        assert await mesh.call(job) == ["tea"]
