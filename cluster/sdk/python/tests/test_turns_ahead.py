"""Read-only methods in a worker, and turns that a node sends before the earlier ones are answered."""

import asyncio
from typing import Any

import pytest

from meshnode import Actor, ActorContext, AgentMesh, HandlerError, MeshError, method
from meshnode._derived_keys import digest
from meshnode.testing import FakeNode
from turn_support import Account, Frame, Loose, Turns, Wallet


class Readable(Account):
    @method(readonly=True)
    async def total(self) -> int:
        return self.state.balance


class Eventful(Account):
    @method
    async def fail(self, is_refusal: bool) -> None:
        self.state.balance = -1
        raise MeshError("no") if is_refusal else OSError()


def call(name: str, **args: Any) -> Frame:
    return {"$method": name, "args": args}


def order(turns: Turns, id: str, body: Frame, **fields: Any) -> None:
    turns.activation.receive({"type": "turn", "message": {"id": id, "kind": "ask", "body": body}, **fields})


async def answers(turns: Turns, count: int) -> list[tuple[str, Any]]:
    given = [(await turns.frames.get())["answer"] for _ in range(count)]
    return [(each["id"], each["error"]["code"] if "error" in each else each["reply"]) for each in given]


async def frame_for(turns: Turns, body: Frame, kind: str = "ask") -> Frame:
    turns.begin(body, kind)
    return await turns.frames.get()


def test_the_contract_marks_the_read_only_methods(mesh: AgentMesh) -> None:
    @mesh.actor("/readable/{user}")
    class Marked(Readable):
        @method()
        async def reset(self) -> None: ...

    marks = {each["name"]: each.get("readonly") for each in mesh._actors["marked"].contract["methods"]}
    assert marks == {"credit": None, "day_of": None, "total": True, "reset": None}
    for mistake in (lambda: method(True), lambda: method(readonly="yes")):  # type: ignore[call-overload]
        with pytest.raises(TypeError, match="@method"):
            mistake()  # type: ignore[no-untyped-call]


@pytest.mark.parametrize("stored", [{}, {"balance": 0}, {"balance": 0, "$version": "1"}])
async def test_a_read_stores_neither_defaults_nor_the_version(stored: Frame) -> None:
    frame = await frame_for(Turns(Readable, stored, version="2"), call("total"))
    assert frame == {"type": "answer", "id": 1, "answer": {"id": "m1", "reply": 0}}


@pytest.mark.parametrize("kind", ["ask", "tell", "timer"])
@pytest.mark.parametrize(
    ("write", "problem"),
    [
        (lambda self: self.state.items["a"].append(2), "change the state"),
        (lambda self: self.state.items.update(b=object()), "change the state"),
        (lambda self: setattr(self.state, "itmes", 1), "change the state"),
        (lambda self: setattr(self, "state", Loose()), "change the state"),
        (lambda self: self.ctx.state["items"]["a"].append(2), "change the state"),
        (lambda self: self.ctx.state.update(other=object()), "change the state"),
        (lambda self: self.ctx.state.pop("items"), "change the state"),
        (lambda self: self.ctx.send(Account.at("bob").credit(1)), "send a message"),
        (lambda self: self.ctx.set_timer("t", after=1), "set a timer"),
        (lambda self: self.ctx.cancel_timer("t"), "cancel a timer"),
        (lambda self: self.ctx.start("review"), "start a run"),
    ],
)
async def test_a_write_in_a_read_is_refused_and_undone(write: Any, problem: str, kind: str) -> None:
    class Store(Actor[Loose]):
        @method(readonly=True)
        async def peek(self) -> None:
            write(self)

        @method
        async def items_now(self) -> Any:
            return [self.state.items, dict(self.ctx.state)]

    turns = Turns(Store, stored := {"items": {"a": [1]}, "secret": None})
    error = (await turns.turn(call("peek"), kind))["error"]
    assert (error["code"], error["final"]) == ("read_only", True)
    assert f"Store.peek is read-only, so it cannot {problem}; " in error["message"]
    assert (await turns.call("items_now"), turns.state) == ({"id": "m1", "reply": [{"a": [1]}, stored]}, stored)


async def test_the_middleware_of_a_read_cannot_write() -> None:
    async def counted(ctx: ActorContext, message: Any, next: Any) -> Any:
        ctx.state["calls"] = 1
        return await next(message)

    assert (await Turns(Readable, middleware=[counted]).call("total"))["error"]["code"] == "read_only"


class Migrating(Readable):
    def migrate(self, state: Frame, from_version: str | None) -> Frame:
        return {"balance": state["euros"] * 100}


class Greeting(Migrating):
    async def on_started(self) -> None:
        self.state.balance += 1
        self.ctx.state["euros"] = 3
        self.ctx.set_timer("t", after=1)


async def test_a_new_version_says_that_it_has_converted_nothing() -> None:
    class Plain(Actor[Wallet]):
        @method
        async def credit(self, amount: int) -> None:
            self.state.balance += amount

    class Idle(Plain):
        def migrate(self, state: dict[str, Any], from_version: str | None) -> dict[str, Any]:
            return state

    for cls in Plain, Idle:
        turns = Turns(cls, {"balance": 3, "$version": "1"}, version="2")
        first, second = [await frame_for(turns, call("credit", amount=1)) for _ in range(2)]
        assert first["converted"] is False
        assert "converted" not in second


@pytest.mark.parametrize(("cls", "balance"), [(Migrating, 300), (Greeting, 301)])
async def test_a_read_commits_the_migration_and_nothing_else(cls: type, balance: int) -> None:
    turns = Turns(cls, {"euros": 3}, version="2")
    first, second = [await frame_for(turns, call("total")) for _ in range(2)]
    assert second == {"type": "answer", "id": 1, "answer": {"id": "m1", "reply": balance}}
    assert first == {**second, "set": {"balance": 300, "$version": "2"}, "delete": ["euros"]}
    write = await frame_for(turns, call("credit", amount=1))
    assert write["set"] == {"balance": balance + 1, "days": {}, **({"euros": 3} if cls is Greeting else {})}
    assert ("timers" in write["answer"]) == (cls is Greeting)


async def test_what_on_started_has_left_uncommitted_does_not_hide_a_new_state() -> None:
    turns = Turns(Greeting, version="2")
    assert (await turns.call("total"))["reply"] == 1
    order(turns, "repaired", call("total"), state={"balance": 40, "$version": "2"})
    assert await answers(turns, 1) == [("repaired", 41)]


async def test_the_fake_node_ignores_the_key_of_a_read_and_does_not_retry_it(mesh: AgentMesh) -> None:
    tries = []

    @mesh.actor("/readable/{user}")
    class Served(Readable):
        @method(readonly=True)
        async def broken(self, is_write: bool) -> None:
            tries.append(is_write)
            self.state.balance = 1 // is_write + 9

    ann = Served.at("ann")
    async with FakeNode(mesh):
        for expected in (0, 1):
            assert await mesh.ask(ann.total(), idempotency_key="same") == expected
            await mesh.tell(ann.credit(1))
        with pytest.raises(MeshError, match="is read-only") as caught:
            await mesh.ask(ann.broken(True))
        with pytest.raises(HandlerError, match="ZeroDivisionError"):
            await mesh.ask(ann.broken(False))
        assert (caught.value.code, tries, await mesh.ask(ann.total())) == ("read_only", [True, False], 2)


async def test_turns_ahead_go_on_after_a_refusal_and_are_dropped_after_a_fault() -> None:
    turns, credit = Turns(Eventful), call("credit", amount=1)
    order(turns, "a", credit, state={})
    for id, body in ("b", call("fail", is_refusal=True)), ("c", credit), ("d", call("fail", is_refusal=False)):
        order(turns, id, body, ahead=True)
    order(turns, "queued", credit, ahead=True)
    assert await answers(turns, 4) == [("a", 1), ("b", "no"), ("c", 2), ("d", "handler_error")]
    order(turns, "coming", credit, ahead=True)
    order(turns, "e", credit)
    order(turns, "f", credit, ahead=True)
    assert await answers(turns, 2) == [("e", 3), ("f", 4)]


@pytest.mark.parametrize(
    ("end", "expected"), [("stop", ["stopped"]), ("drain", ["answer", "stopped"]), ("ctx.stop", ["answer", "stopped"])]
)
async def test_an_activation_that_ends_begins_no_queued_turn(end: str, expected: list[str]) -> None:
    begun, began, released = [], asyncio.Event(), asyncio.Event()

    class Slow(Actor):
        @method
        async def wait(self) -> None:
            begun.append(self.ctx.message_id)
            began.set()
            await released.wait()
            if end == "ctx.stop":
                self.ctx.stop()

    turns = Turns(Slow)
    order(turns, "a", call("wait"), state={})
    order(turns, "b", call("wait"), ahead=True)
    await began.wait()
    turns.is_draining = end == "drain"
    if end == "stop":
        turns.activation.receive({"type": "stop"})
    released.set()
    await turns.ended.wait()
    assert ([turns.frames.get_nowait()["type"] for _ in range(turns.frames.qsize())], begun) == (expected, ["a"])


async def test_the_ids_of_runs_derive_from_the_seed_of_their_turn() -> None:
    class Starter(Actor):
        @method
        async def begin(self) -> str:
            return self.ctx.start("review")

    turns = Turns(Starter)
    order(turns, "a", call("begin"), state={}, run_seed="seed")
    order(turns, "b", call("begin"), ahead=True)
    ids = [digest("actor-run", "/accounts/ann", seed, "0") for seed in ("seed", "b")]
    assert await answers(turns, 2) == list(zip("ab", ids, strict=True))
