"""What a worker tells the node for a retry, and how a client previews and settles one."""

import asyncio
import functools
import json
import sys
import threading
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import UUID, uuid4

import pytest
from aiohttp import web

from meshnode import (
    AgentMesh,
    BlockingContext,
    Context,
    InvalidOutput,
    Mesh,
    MeshError,
    Run,
    Stall,
    StepTimeout,
    SyncClient,
)
from meshnode._network._connection import Frame
from meshnode._run._order import Order
from meshnode.testing import FakeNode

pytestmark = pytest.mark.fake_only("it reads the frames")
Body = Callable[[Context], Awaitable[Any]]


@dataclass
class Purchase:
    amount: int


@dataclass
class Invoice:
    amount: int
    id: UUID = field(default_factory=uuid4)


class Account:
    def __init__(self, number: object) -> None:
        self.number = number

    def pay(self) -> None: ...


def pay(*_: object) -> None: ...


def sent(node: FakeNode, kind: str) -> list[Frame]:
    return [frame for sender, frame in node.frames if sender == "worker" and frame["type"] == kind]


def serving(body: Body, **options: Any) -> Mesh:
    mesh = Mesh()

    @mesh.agent("case", **options)
    async def case(_: None, ctx: Context) -> Any:
        return await body(ctx)

    return mesh


async def frames_of(body: Body, kind: str, **options: Any) -> list[Frame]:
    async with FakeNode(mesh := serving(body, **options)) as node:
        await mesh.call("case", None)
    return sent(node, kind)


async def test_a_step_is_hidden_if_nothing_shows_its_input() -> None:
    async def body(ctx: Context) -> None:
        client, api_key, many = threading.Lock(), "secret", list(range(5000))
        await ctx.step("nothing", pay)
        await ctx.step("context", pay, ctx)
        await ctx.step("captured context", lambda: pay(ctx))
        await ctx.step("client", lambda: pay(client, api_key))
        await ctx.step("too large", lambda: pay(many))

    assert [each.get("hidden") for each in await frames_of(body, "step")] == [True] * 5


async def test_a_step_has_no_item_if_its_digest_covers_its_input() -> None:
    async def body(ctx: Context) -> None:
        for arguments in ([7], [ctx, "a"], [{"rows": list(range(5000))}], [[Purchase(5)]]):
            await ctx.step("pay", pay, *arguments)
        await ctx.uuid()

    assert [each.keys() & {"item", "hidden"} for each in await frames_of(body, "step")] == [set()] * 5


@pytest.mark.parametrize(
    "make",
    [
        lambda n: (lambda: pay(n),),
        lambda n: (functools.partial(pay, n),),
        lambda n: (Account(n).pay,),
        lambda n: (Account({"a": {"b": {"c": {"d": [*[0] * 100, n]}}}}).pay,),
        lambda n: (Account(frozenset({(n, "a")})).pay,),
        lambda n: (pay, Account(n)),
        lambda n: (pay, Path(f"orders/{n}")),
        lambda n: (pay, Invoice(5, UUID(int=n))),
    ],
)
async def test_an_item_is_equal_for_equal_data_and_differs_between_turns(make: Callable[[int], Any]) -> None:
    async def body(ctx: Context) -> None:
        for number in (1, 2, 1):
            await ctx.step("pay", *make(number))

    first, second, third = steps = await frames_of(body, "step")
    assert first["item"] == third["item"] != second["item"]
    assert not any("hidden" in each for each in steps)


async def test_an_item_keeps_the_value_that_journals_of_0_5_have() -> None:
    async def body(ctx: Context) -> None:
        await ctx.step("pay 7", functools.partial(pay, 7, {"lines": [Purchase(5)], "tags": {"a", "b"}}))

    assert (await frames_of(body, "step"))[0]["item"] == "#85b2483b495ddec19d36e878"


async def test_a_step_whose_arguments_another_is_changing_has_an_item() -> None:
    async def body(ctx: Context) -> None:
        has_begun, has_followed, paid = asyncio.Event(), asyncio.Event(), list[int]()

        async def change(paid: list[int]) -> None:
            paid.append(1)
            has_begun.set()
            await has_followed.wait()

        async def follow() -> None:
            await has_begun.wait()
            await ctx.step("pay", pay, 2, paid)
            has_followed.set()

        await asyncio.gather(ctx.step("change", change, paid), follow())

    step = (await frames_of(body, "step"))[1]
    assert step["digest"] == "*" and step["item"] and "hidden" not in step


async def test_the_end_of_a_step_says_whether_it_has_read_its_key() -> None:
    async def body(ctx: Context) -> None:
        async def read() -> str:
            return ctx.idempotency_key

        async def in_task() -> str:
            return await asyncio.create_task(read())

        async def outer() -> str:
            return await ctx.step("inner", read)

        await ctx.step("unread", pay)
        await ctx.step("thread", lambda: ctx.idempotency_key)
        await ctx.step("task", in_task)
        await ctx.step("outer", outer)
        with pytest.raises(ValueError, match="invalid literal"):
            await ctx.step("failed", lambda: int(ctx.idempotency_key))

    keyed = [each["key"] for each in await frames_of(body, "end") if each.get("keyed")]
    assert keyed == ["thread#0", "task#0", "outer#0/inner#0", "failed#0"]


def raising(error: Exception) -> Callable[..., Awaitable[None]]:
    async def step(order: int = 0, api_key: str = "") -> None:
        raise error

    return step


@pytest.mark.parametrize("records", [True, False])
async def test_a_once_step_with_an_unknown_outcome_shows_its_input(records: bool) -> None:
    async def body(ctx: Context) -> None:
        for error, once in ((TimeoutError(), True), (TimeoutError(), False), (ConnectionError(), True)):
            with pytest.raises(type(error)):
                await ctx.step("pay", raising(error), 7, api_key="k", once=once)

    ends = await frames_of(body, "end", record_steps=records)
    assert [each["error"]["details"].get("outcome") for each in ends] == ["unknown", "unknown", None]
    shown = {"order": 7, "api_key": "[redacted]"} if records else None
    assert [each.get("input") for each in ends] == [shown, None, None]


async def test_an_earlier_call_leaves_a_doubt_but_the_error_of_the_caller_does_not() -> None:
    async def body(ctx: Context) -> None:
        errors = [ValueError(), TimeoutError()]
        with pytest.raises(ValueError):
            await ctx.step("twice", lambda: (_ for _ in ()).throw(errors.pop()), retry=2)
        try:
            raise TimeoutError
        except TimeoutError:
            with pytest.raises(ValueError):
                await ctx.step("fallback", raising(ValueError()))

    assert [each["error"]["details"].get("outcome") for each in await frames_of(body, "end")] == ["unknown", None]


async def test_a_replay_raises_the_same_exception_after_an_unknown_outcome() -> None:
    seen = []

    async def body(ctx: Context) -> None:
        with pytest.raises(StepTimeout) as slow:
            await ctx.with_options(timeout=0.01).step("slow", asyncio.sleep, 60)
        with pytest.raises(ConnectionResetError) as reset:
            await ctx.step("reset", raising(ConnectionResetError(104, "reset")))
        seen.append((slow.value.details, reset.value.args))
        await ctx.sleep(60)

    async with FakeNode(mesh := serving(body), park_after=0) as node:
        await mesh.call("case", None)
    assert len(seen) > 1 and seen[0] == seen[-1]
    assert [each["error"]["details"]["outcome"] for each in sent(node, "end")] == ["unknown"] * 2


async def test_a_refused_answer_names_the_step_of_the_model() -> None:
    mesh = serving(lambda ctx: ctx.chat("small", "How much?", returns=Purchase))
    async with FakeNode(mesh, replies=["no"] * 3) as node:
        with pytest.raises(InvalidOutput):
            await mesh.call("case", None)
    assert sent(node, "finish")[0]["step"] == "chat#0/model#2"


class ScriptedNode:
    """One connection of a worker, on which the test plays the node."""

    def __init__(self, socket: web.WebSocketResponse) -> None:
        self._socket = socket
        self.frames: list[Frame] = []

    async def send(self, type: str, **fields: Any) -> None:
        await self._socket.send_json({"type": type, "id": 1, **fields})

    async def take(self, type: str, key: str | None = None) -> Frame:
        while not (found := [each for each in self.frames if each["type"] == type and key in (None, each.get("key"))]):
            self.frames += map(json.loads, (await self._socket.receive_str()).splitlines())
        self.frames.remove(found[0])
        return found[0]

    async def start_retry(self, copied: list[str]) -> None:
        order = {"ended": copied, "optional": [], "open": [], "seen": 0, "copied": len(copied), "notes": 0}
        run = {"agent": "case", "run": "b" * 32, "earlier": ["a" * 32], "attempt": 1, "input": None}
        await self.send("run", **run, diagnostics=True, retries=True, order={**order, "exact": True})


async def play(mesh: AgentMesh, script: Callable[[ScriptedNode], Awaitable[None]]) -> None:
    ended = asyncio.get_running_loop().create_future()

    async def connect(request: web.Request) -> web.WebSocketResponse:
        await (socket := web.WebSocketResponse()).prepare(request)
        node = ScriptedNode(socket)
        try:
            assert "retries" in (await node.take("hello"))["features"]
            await node.send("welcome", protocol=1, node="test", features=["actor_methods"])
            await script(node)
            ended.set_result(None)
        except Exception as error:
            ended.set_exception(error)
        async for _ in socket:
            pass
        return socket

    fake = FakeNode(mesh)
    fake._connect = connect  # type: ignore[method-assign]
    async with fake:
        await ended


@pytest.mark.parametrize("records", [True, False])
async def test_each_describe_gets_the_location_and_the_arguments(records: bool) -> None:
    async def body(ctx: Context) -> None:
        await asyncio.gather(*(ctx.step("pay", raising(KeyError()), order, api_key="k") for order in (0, 1)))

    async def script(node: ScriptedNode) -> None:
        await node.start_retry([])
        await node.take("step", "pay#1")
        for order in (1, 0, 1):
            await node.send("describe", key=f"pay#{order}", input=True)
            described = await node.take("described", f"pay#{order}")
            assert described["location"] == f"{__file__}:{body.__code__.co_firstlineno + 1}"
            assert described.get("input") == ({"order": order, "api_key": "[redacted]"} if records else None)
        await node.send("stop", reason="suspended")

    await play(serving(body, record_steps=records), script)


async def in_gather(jobs: list[Any]) -> None:
    await asyncio.gather(*jobs)


async def in_wait(jobs: list[Any]) -> None:
    await asyncio.wait([asyncio.create_task(job) for job in jobs])


async def in_group(jobs: list[Any]) -> None:
    async with asyncio.TaskGroup() as group:
        for job in jobs:
            group.create_task(job)


@pytest.mark.parametrize("join", [in_gather, in_wait, *([in_group] if sys.version_info >= (3, 11) else [])])
async def test_copies_behind_a_held_step_are_given_up_together(join: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    calls, give_up, results = list[None](), Order.give_up, {}
    monkeypatch.setattr(Order, "give_up", lambda *arguments: calls.append(give_up(*arguments)))
    # Only a function that is at rest gets past the copies within the test's time.
    monkeypatch.setattr("meshnode._run._watchdog._DEADLINE_SECONDS", 3600)

    async def body(ctx: Context) -> None:
        async def job(name: str, number: int) -> None:
            results[name, number] = await ctx.step(name, str, number)

        await join([job("pay", 0)])
        await join([job("mail", number) for number in range(100)])

    async def script(node: ScriptedNode) -> None:
        async def execute(key: str) -> None:
            await node.send("execute", key=key, idempotency_key=key)
            await node.take("end", key)
            await node.send("recorded", key=key)

        await node.start_retry(copied := [f"{task}/mail#0" for task in range(1, 101)])
        await execute((await node.take("step"))["key"])
        for key in copied:
            await node.take("step", key)
        for key in copied[:2]:
            await node.send("absent", key=key)
        for key in copied[1:]:
            await node.send("result", key=key, value=json.dumps("earlier"))
        await execute(copied[0])
        assert "error" not in await node.take("finish")
        assert not [each for each in node.frames if each["type"] in ("warn", "stall")]

    await play(serving(body), script)
    assert len(calls) == 1
    assert [results["mail", number] for number in range(100)] == ["0", *["earlier"] * 99]


async def test_a_plain_function_is_at_rest_while_it_waits_for_a_held_step(
    mesh: AgentMesh, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("meshnode._run._watchdog._DEADLINE_SECONDS", 3600)

    @mesh.agent
    def case(_: None, ctx: BlockingContext) -> None:
        ctx.step("pay", pay)
        ctx.step("mail", pay)

    async def script(node: ScriptedNode) -> None:
        await node.start_retry(["mail#0"])
        await node.take("step", "pay#0")
        await node.send("stop", reason="suspended")

    await play(mesh, script)


async def test_a_client_previews_and_settles_a_retry(mesh: AgentMesh, monkeypatch: pytest.MonkeyPatch) -> None:
    requests: list[Any] = []
    doubt = {"step": "pay#1", "name": "pay", "reason": "r", "candidates": [{"step": "pay#0", "state": "unknown"}]}
    old = {"repeats": ["a#0"], "repeats_if_changed": [], "complete": True}
    new = {"unsettled": [doubt], "interrupted": ["b#0"], "replayed_failures": [{"step": "c#0", "error": "no"}]}

    async def answer(request: web.Request) -> web.Response:
        requests.append(await request.json() if request.method == "POST" else dict(request.query))
        return web.json_response({"id": "next"} if request.method == "POST" else old | new if request.query else old)

    monkeypatch.setattr("meshnode.testing._api._unsupported", answer)
    async with FakeNode(mesh) as node:
        run: Run = mesh.get_run("first")
        preview = await run.preview_retry()
        assert (preview.repeats, preview.unsettled, preview.interrupted) == (["a#0"], [], [])
        preview = await run.preview_retry(from_step="pay#0", accept_changes=True)
        assert (preview.unsettled[0].candidates[0].state, preview.replayed_failures[0].error) == ("unknown", "no")
        await run.retry()
        await run.retry(execute=["pay#1"], results={"pay#2": Purchase(5), "pay#3": None}, match_by_input=True)

        def block() -> None:
            with SyncClient(f"unix:{node.socket}") as client:
                assert client.get_run("first").preview_retry(accept_changes=True).interrupted == ["b#0"]
                client.get_run("first").retry(execute=["a#0"], results={"b#0": 1}, match_by_input=True)

        await asyncio.to_thread(block)
        with pytest.raises(TypeError, match="named by their keys"):
            await run.retry(execute="pay#1")
        with pytest.raises(ValueError, match="in both"):
            await run.retry(execute=["pay#1"], results={"pay#1": 1})

    settle = {"pay#1": {"execute": True}, "pay#2": {"result": {"amount": 5}}, "pay#3": {"result": None}}
    assert requests == [
        {},
        {"from": "pay#0", "accept_changes": "true"},
        {"accept_changes": False},
        {"accept_changes": False, "settle": settle, "match_by_input": True},
        {"accept_changes": "true"},
        {"accept_changes": False, "settle": {"a#0": {"execute": True}, "b#0": {"result": 1}}, "match_by_input": True},
    ]


def test_a_stall_lists_its_unsettled_steps() -> None:
    assert Stall.model_validate({"reason": "r"}).unsettled == []
    assert Stall.model_validate({"reason": "r", "unsettled": ["pay#1"]}).unsettled == ["pay#1"]


async def test_the_fake_node_refuses_retries(mesh: AgentMesh) -> None:
    async with FakeNode(mesh):
        for method in (Run.retry, Run.preview_retry):
            with pytest.raises(MeshError, match=r"FakeNode does not have .*/retry; use mesh.local\(\)"):
                await method(mesh.get_run("first"))
