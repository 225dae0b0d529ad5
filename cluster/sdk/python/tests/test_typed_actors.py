"""Typed actors in a worker, turn by turn, and the mistakes that the SDK names."""

import asyncio
import re
import uuid
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, Field, SecretStr

from meshnode import Actor, ActorContext, AgentMesh, MeshError, _notices, method
from meshnode._derived_keys import digest
from turn_support import Account, Frame, Loose, Turns, Wallet


async def error_of(action: Any, state: Any = Wallet) -> Frame:
    """The error of a method that calls `action` with the instance."""

    class Subject(Account if state is Wallet else Actor[state]):  # type: ignore[misc]
        @method
        async def act(self) -> int:
            if asyncio.iscoroutine(result := action(self)):
                await result
            return 1

    turns = Turns(Subject)
    error: Frame = (await turns.call("act"))["error"]
    assert turns.state == {}
    return error


@pytest.fixture(autouse=True)
def fresh_warnings() -> None:
    _notices.warn_once.cache_clear()


async def test_state_keeps_its_types_and_is_written_only_after_a_change() -> None:
    turns = Turns(Account, version="1")
    assert ((await turns.call("credit", amount=0))["reply"], turns.state) == (0, {})
    assert (await turns.call("credit", amount=7, day="2026-01-02"))["reply"] == 7
    assert turns.state == {"balance": 7, "days": {"7": "2026-01-02"}, "$version": "1"}
    assert (await Turns(Account, turns.state).call("day_of", amount=7))["reply"] == ["2026-01-02", False]


async def test_only_marked_methods_with_valid_arguments_execute() -> None:
    turns = Turns(Account)
    for body, code, text in (
        ({"$method": "refund", "args": {"amount": 1}}, "unknown_method", "its methods are credit, day_of"),
        ({"$method": ["credit"]}, "unknown_method", "has no method"),
        ("tea", "unknown_method", "takes only calls"),
        ({"$method": "credit"}, "invalid_input", "/amount: Field required"),
        ({"$method": "credit", "args": {"amount": 1, "amont": 1}}, "invalid_input", "/amont"),
        ({"$method": "credit", "args": [1]}, "invalid_input", "object"),
    ):
        error = (await turns.turn(body, callback={"$method": "refund", "args": {"amount": 1}}))["error"]
        assert (error["code"], error["final"], text in error["message"]) == (code, True, True)


async def test_timers_and_callbacks_need_no_mark() -> None:
    turns, refund = Turns(Account), {"$method": "refund", "args": {"amount": 5}}
    await turns.turn({"code": "forbidden", "message": "no"}, "failure", callback=refund)
    await turns.turn({"$method": "credit", "args": {"amount": 1}}, "timer")
    assert "error" not in await turns.turn("unasked", "reply")
    assert turns.state["balance"] == 6
    for call in ({"$method": "gone", "args": {}}, {"$method": "refund", "args": {}}):
        assert "final" not in (await turns.turn(call, "timer"))["error"]


async def test_a_turn_lists_its_messages_timers_and_runs() -> None:
    class Payer(Account):
        @method
        async def pay(self) -> list[str]:
            self.ctx.send(Account.at("bob").credit(5), on_error=self.me.refund(5), after=1, expires=2)
            self.ctx.set_timer("absent", self.me.refund(1), after=1, replace=False)
            self.ctx.set_timer("absent", self.me.refund(2), after=2, replace=False)
            self.ctx.cancel_timer("canceled")
            self.ctx.set_timer("canceled", self.me.refund(3), after=3, replace=False)
            return [self.ctx.start("review"), self.ctx.start("review", 5, on_reply=self.me.credit(1))]

    def call(name: str, amount: int) -> Frame:
        return {"$method": name, "args": {"amount": amount}}

    sent = {"to": "/accounts/bob", "body": call("credit", 5), "on_error": call("refund", 5)}
    assert await Turns(Payer).call("pay") == {
        "id": "m1",
        "reply": [digest("actor-run", "/accounts/ann", "m1", index) for index in "01"],
        "send": [{**sent, "after_ms": 1000, "expires_ms": 2000}],
        "timers": [
            {"name": "absent", "body": call("refund", 1), "after_ms": 1000, "replace": False},
            {"name": "canceled", "body": call("refund", 3), "after_ms": 3000},
        ],
        "start": [{"agent": "review"}, {"agent": "review", "input": 5, "on_reply": call("credit", 1)}],
    }


async def test_a_refusal_is_an_error_that_the_handler_made() -> None:
    def refuse(details: Any) -> Any:
        def action(self: Account) -> None:
            self.state.balance = 9
            raise MeshError("no_funds", "too low", hint="add money", details=details)

        return action

    def let_escape(self: Account) -> None:
        try:
            Account.at("bob").credit("much")  # type: ignore[arg-type]
        except MeshError as error:
            raise error

    refusal = {"code": "no_funds", "message": "too low", "hint": "add money", "final": True}
    assert await error_of(refuse({"left": Decimal("1.5")})) == {**refusal, "details": {"left": "1.5"}}
    assert "16 KiB" in (await error_of(refuse({"text": "x" * 20_000})))["details"]["note"]
    assert "not a JSON object" in (await error_of(refuse({"lock": object()})))["details"]["note"]
    assert (await error_of(let_escape)).keys() == {"code", "message", "details"}
    assert (await error_of(lambda _: 1 / 0))["details"] == {"type": "ZeroDivisionError"}
    for action in (lambda _: Account.at(""), lambda _: Account.at("é" * 30), lambda self: self.ctx.send("/a//b")):
        error = await error_of(action)
        assert (error["code"], error["final"]) == ("invalid_input", True)


@pytest.mark.parametrize(
    ("action", "problem"),
    [
        (lambda self: Account.at("bob").credit(1), "credit on /accounts/bob at .* was never sent"),
        (lambda self: [self.credit(1)], r"self.credit\(\) at .*test_typed_actors.py:\d+ was not awaited"),
        (lambda self: [self.refund(1)], r"self.refund\(\) at .*test_typed_actors.py:\d+ was not awaited"),
        (lambda self: self.ctx.send(self.credit(1)), r"write self.me.credit\(...\)"),
        (lambda self: self.ctx.send(self.me.refund(1)), "needs @method on refund"),
        (lambda self: self.ctx.set_timer("t", self.me.refund, after=1), "takes a call with its arguments"),
        (lambda self: self.ctx.set_timer("t", {"$method": "refund"}, after=1), "use self.me for a call"),
        (lambda self: self.ctx.start("a", on_reply=Account.at("bob").credit(1)), "must call this actor"),
        (lambda self: self.ctx.reply, "only an on_reply callback"),
        (lambda self: setattr(self, "balance", 1), r"write self\.state\.balance"),
        (lambda self: setattr(self.state, "balanse", 1), 'no field "balanse"'),
        (lambda self: setattr(self.state, "balance", 1.5), "/balance: Input should be a valid integer"),
        (lambda self: setattr(self, "state", {}), "is a Wallet"),
        (lambda self: AgentMesh().ask(Account.at("bob").credit(1)), "use self.ctx.send .* and self.ctx.start"),
        (lambda self: AgentMesh().tell("/carts/ann"), "use self.ctx.send"),
        (lambda self: AgentMesh().start("review"), "use self.ctx.send"),
        (lambda self: AgentMesh().call("review"), "use self.ctx.send"),
    ],
)
async def test_a_mistake_in_a_method_is_a_fault_that_names_the_fix(action: Any, problem: str) -> None:
    error = await error_of(action)
    assert "final" not in error
    assert re.search(problem, error["message"])


async def test_a_missing_await_is_a_fault_that_names_its_line() -> None:
    class Forgetful(Account):
        @method
        async def returned(self) -> Any:
            return super().credit(5)

        @method
        def in_thread(self) -> None:
            self.credit(5)  # type: ignore[unused-coroutine]

        async def on_receive(self, message: Any) -> None:
            self.credit(5)  # type: ignore[unused-coroutine]
            await self.credit(1)

        @method
        async def later(self) -> list[int]:
            first = self.credit(1)
            return [await self.credit(2), await first, *await asyncio.gather(self.credit(3), self.credit(4))]

    turns, lines = Turns(Forgetful), Path(__file__).read_text().splitlines()
    for answer in await turns.call("returned"), await turns.call("in_thread"), await turns.turn("text"):
        assert (found := re.search(r"credit\(\) at .*:(\d+) was not awaited", answer["error"]["message"]))
        assert ".credit(5)" in lines[int(found[1]) - 1]
        assert ("final" in answer["error"], turns.state) == (False, {})
    assert (await turns.call("later"))["reply"] == [2, 3, 6, 10]


async def test_an_await_of_an_effect_gets_a_hint() -> None:
    async def send(self: Any) -> None:
        await self.ctx.send(Account.at("bob").credit(1))

    async def start(self: Any) -> None:
        await self.ctx.start("review")

    async def other(self: Any) -> None:
        await self.ctx.params.get("none")

    class Plain:
        async def on_receive(self, message: Any, ctx: Any) -> None:
            await ctx.set_timer("t", after=1)

    hints = ["take no `await`" in (await error_of(each))["message"] for each in (send, start, other)]
    assert hints == [True, True, False]
    assert "take no `await`" in (await Turns(Plain).turn("text"))["error"]["hint"]


async def test_stored_data_that_does_not_fit_names_both_fixes() -> None:
    class Careless(Account):
        def migrate(self, state: Frame, from_version: str | None) -> Frame:
            return state

    stored, repair = {"balance": "much"}, ", or repair the data with `meshnode state set /accounts/ann KEY JSON`"
    message = (await Turns(Account, stored).call("credit", amount=1))["error"]["message"]
    assert re.search(f"the stored data does not fit .*/balance: .*new `version` with a `migrate`.*{repair}", message)
    message = (await Turns(Careless, stored, version="2").call("credit", amount=1))["error"]["message"]
    assert re.search(f"what Careless.migrate made of the stored data does not fit .*correct `migrate`{repair}", message)
    assert "stored" not in (await error_of(lambda self: setattr(self.state, "balance", 1.5)))["message"]


async def test_a_dataclass_loses_nothing_in_silence() -> None:
    assert (
        "/itmes: this attribute would be lost"
        in (await error_of(lambda self: setattr(self.state, "itmes", 1), Loose))["message"]
    )
    assert "masked" in (await error_of(lambda self: setattr(self.state, "secret", SecretStr("x")), Loose))["message"]

    class Store(Actor[Loose]):
        @method
        async def put(self) -> None:
            self.state.items[7] = 1

    assert "/items: as a key, an int would come back as a str" in (await Turns(Store).call("put"))["error"]["message"]


async def test_a_failed_turn_leaves_the_state_in_memory_as_it_was() -> None:
    class Fragile(Account):
        @method
        async def fail(self, is_refusal: bool) -> None:
            await self.credit(5, date(2026, 1, 2))
            raise MeshError("no") if is_refusal else OSError()

        @method
        async def wrong(self) -> int:
            await self.credit(5)
            return "five"  # type: ignore[return-value]

    turns = Turns(Fragile, {"balance": 1})
    for is_refusal in (True, *[False] * 5):
        assert ("final" in (await turns.call("fail", is_refusal=is_refusal))["error"]) == is_refusal
    assert "final" not in (await turns.call("wrong"))["error"]
    assert ((await turns.call("credit", amount=0))["reply"], turns.state) == (1, {"balance": 1, "days": {}})
    assert "/balance" in (await Turns(Account, {"balance": "much"}).call("credit", amount=1))["error"]["message"]


async def test_migrate_runs_once_and_a_rollback_keeps_the_newer_keys() -> None:
    seen = []

    @dataclass
    class Owner:
        name: str = ""

    @dataclass
    class Profile:
        cents: int = 0
        owner: Owner = field(default_factory=Owner)

    class Second(Actor[Profile]):
        def migrate(self, state: Frame, from_version: str | None) -> Frame:
            seen.append((dict(state), from_version))
            return {"cents": state.pop("euros") * 100, **state}

        async def on_started(self) -> None:
            self.state.cents += 1

        @method
        async def add(self, cents: int) -> int:
            self.state.cents += 100 // cents
            return self.state.cents

    assert (await Turns(Second, version="2").call("add", cents=100))["reply"] == 2
    turns = Turns(Second, {"euros": 3, "note": "x", "owner": {}}, version="2")
    assert "error" in await turns.call("add", cents=0)
    assert turns.state == {"euros": 3, "note": "x", "owner": {}}
    assert [(await turns.call("add", cents=100))["reply"] for _ in range(2)] == [302, 303]
    assert turns.state == {"cents": 303, "note": "x", "owner": {"name": ""}, "$version": "2"}
    assert seen == [({"euros": 3, "note": "x", "owner": {}}, None)] * 2

    newer = {"cents": 1, "owner": {"name": "Ann", "city": "Ulm"}, "level": 4, "$version": "3"}
    turns = Turns(Second, newer, ["3"], ["3"], version="2")
    await turns.call("add", cents=100)
    assert (turns.state, len(seen)) == ({**newer, "cents": 3}, 2)


async def test_data_that_does_not_fit_after_a_rollback_names_the_version_that_has_stored_it() -> None:
    @dataclass
    class Purse:
        cents: int = 0

    class Second(Actor[Purse]):
        @method
        async def total(self) -> int:
            return self.state.cents

    failed = await Turns(Second, {"cents": "many", "$version": "3"}, ["3"], ["3"], version="2").call("total")
    assert "the data that the newer version 3 has stored does not fit" in failed["error"]["message"]
    assert "deploy that version again" in failed["error"]["message"]


async def test_an_unchanged_field_keeps_what_other_code_has_stored_in_it_and_gains_its_defaults() -> None:
    class Item(BaseModel):
        name: str
        serial: uuid.UUID = Field(default_factory=uuid.uuid4)

    class Items(BaseModel):
        items: list[Item] = []

    class Cart(Actor[Items]):
        @method
        async def serial(self) -> str:
            return str(self.state.items[0].serial)

    stored = {"items": [{"name": "tea", "serial": str(uuid.UUID(int=1)), "gift": True}]}
    turns = Turns(Cart, stored)
    assert ((await turns.call("serial"))["reply"], turns.state) == (str(uuid.UUID(int=1)), stored)
    turns = Turns(Cart, {"items": [{"name": "tea"}]})
    serial = (await turns.call("serial"))["reply"]
    assert turns.state["items"] == [{"name": "tea", "serial": serial}]


async def test_an_error_of_migrate_is_a_fault_and_that_of_a_callback_a_refusal() -> None:
    class Failing(Account):
        def migrate(self, state: Frame, from_version: str | None) -> Frame:
            raise MeshError("too_old", "it cannot be converted")

        async def pass_on(self) -> None:
            raise self.ctx.error

    error = (await Turns(Failing, {"balance": 1}, version="2").call("credit", amount=1))["error"]
    assert "final" not in error and "it cannot be converted" in error["message"]
    callback = {"$method": "pass_on", "args": {}}
    error = (await Turns(Failing, version="2").turn({"code": "closed"}, "failure", callback=callback))["error"]
    assert (error["code"], error["final"]) == ("closed", True)


async def test_on_receive_shares_the_state_with_the_methods() -> None:
    class Moving(Account):
        async def on_receive(self, amount: int, ctx: ActorContext) -> str:
            ctx.state["balance"] = ctx.state.get("balance", 0) + amount
            if amount == 13:
                self.state.balance = 0
            return "ok"

    turns = Turns(Moving)
    assert (await turns.turn(2))["reply"] == "ok"
    assert (await turns.call("credit", amount=3))["reply"] == 5
    assert "both self.state and ctx.state" in (await turns.turn(13))["error"]["message"]


async def test_a_class_without_methods_loses_nothing_in_silence() -> None:
    values = {"stock": {"tea": [{7: 1}]}, "pair": (1, 2), "tags": {"a"}, "day": date(2026, 1, 2), "plain": {"a": [1.0]}}

    class Store:
        async def on_receive(self, key: str, ctx: ActorContext) -> None:
            if key == "count":
                ctx.state.count = 1
            ctx.state[key] = values[key]

    turns = Turns(Store)
    for key in ("stock", "pair", "tags", "day"):
        assert f"the state '{key}' cannot be stored as JSON" in (await turns.turn(key))["error"]["message"]
        turns = Turns(Store)
    assert "write ctx.state['count']" in (await turns.turn("count"))["error"]["message"]
    assert "error" not in await turns.turn("plain")
    assert turns.state == {"plain": {"a": [1.0]}}
    assert "error" not in await turns.turn("text", "reply")
    for kind in ("failure", "timer"):
        assert f"has no method on_{kind}" in (await turns.turn("text", kind))["error"]["message"]
