"""Typed actors of the Python SDK on a real node: errors, callbacks, timers, versions, and the links to runs."""

import asyncio
import contextlib
import logging
from collections import Counter
from dataclasses import dataclass, field

from pydantic import BaseModel

from agent_support import AgentCase
from scripted import Call, echo
from sdk_support import eventually, with_mesh

# isort: split
from meshnode import (
    Actor,
    ActorCall,
    AgentMesh,
    BlockingContext,
    Context,
    HandlerError,
    MeshError,
    Retry,
    StepTimeout,
    SyncClient,
    method,
)

logging.getLogger("meshnode").setLevel(logging.CRITICAL)
QUICK = Retry(attempts=3, delay=0.01)


class Wallet(BaseModel):
    balance: int = 100
    heard: list = []


@dataclass
class Receipt:
    left: int


def serve_accounts(mesh, prefix, **options):
    """Returns the class, the number of turns that are still to fail by user, and the number of tries by user."""
    faults, tries = Counter(), Counter()

    @mesh.actor(f"/{prefix}/{{user}}", name=prefix, **{"retry": QUICK, **options})
    class Account(Actor[Wallet]):
        @method
        async def credit(self, amount: int) -> Receipt:
            """Adds money."""
            user = self.ctx.params["user"]
            tries[user] += 1
            self.state.balance += amount
            if faults[user] > 0:
                faults[user] -= 1
                raise ConnectionError("the database is down")
            if self.state.balance < 0:
                raise MeshError("forbidden", "too low", hint="add money", details={"short": -self.state.balance})
            return Receipt(self.state.balance)

        @method
        async def pay(self, to: str, amount: int, expires: float | None = None) -> None:
            self.state.balance -= amount
            callbacks = {"on_reply": self.me.paid(to), "on_error": self.me.refund(to, amount)}
            self.ctx.send(ActorCall(to, "credit", {"amount": amount}), expires=expires, **callbacks)

        @method
        async def review(self, agent: str, amount: int) -> str:
            run = self.ctx.start(agent, amount, on_reply=self.me.paid(agent), on_error=self.me.refund(agent, 0))
            if amount > self.state.balance:
                raise MeshError("over_limit")
            return run

        @method
        def read(self) -> Wallet:
            return self.state

        async def paid(self, to: str) -> None:
            self.state.heard.append([to, self.ctx.reply])

        async def refund(self, to: str, amount: int) -> None:
            self.state.balance += amount
            self.state.heard.append([to, self.ctx.error.code])

    return Account, faults, tries


async def after_callbacks(mesh, account, count):
    async def heard():
        wallet = await mesh.ask(account.read())
        return len(wallet.heard) >= count and wallet

    return await eventually(heard)


class TypedActors(AgentCase):
    async def read(self, path):
        return await asyncio.to_thread(self.get, path)

    async def state(self, path):
        records = (await self.read(f"/v1/state{path}"))["records"]
        return {each["key"]: each["value"] for each in records if each["type"] == "state"}

    async def letters(self, prefix):
        return (await self.read(f"/v1/deadletters?prefix={prefix}"))["dead_letters"]

    async def failure(self, awaitable):
        with self.assertRaises(MeshError) as caught:
            await awaitable
        return caught.exception

    @with_mesh
    async def test_methods_are_reached_by_class_by_declaration_and_by_path(self, mesh):
        account, _, _ = serve_accounts(mesh, "reached")

        class Declared(Actor, path="/reached/{user}"):
            @method
            async def credit(self, amount: int) -> Receipt: ...

        user = "a/b é%"
        path = str(account.at(user))
        async with mesh:
            self.assertEqual(await mesh.ask(account.at(user).credit(1)), Receipt(101))
            await mesh.tell(Declared.at(user=user).credit(amount=2))
            self.assertEqual(await mesh.ask(ActorCall(path, "credit", {"amount": 3})), {"left": 106})
            with SyncClient(data=self.node.data) as client:
                self.assertEqual(await asyncio.to_thread(client.ask, Declared.at(user).credit(4)), Receipt(110))
            for call, code in (
                (ActorCall(path, "refund", {"to": "x", "amount": 5}), "unknown_method"),
                (ActorCall(path, "credit", {"amount": [5]}), "invalid_input"),
            ):
                self.assertEqual((await self.failure(mesh.ask(call))).code, code)
            raw = {"$method": "refund", "args": {"to": "x", "amount": 5}}
            self.assertEqual((await self.failure(mesh.ask(path, raw))).code, "unknown_method")
            self.assertEqual((await mesh.ask(account.at(user).read())).balance, 110)

    @with_mesh
    async def test_a_refusal_is_kept_under_its_key_and_a_fault_frees_it(self, mesh):
        account, faults, tries = serve_accounts(mesh, "keyed")
        async with mesh:
            for _ in range(2):
                error = await self.failure(mesh.ask(account.at("ann").credit(-105), idempotency_key="refused"))
                seen = (type(error), error.code, error.message, error.hint, error.details)
                self.assertEqual(seen, (MeshError, "forbidden", "too low", "add money", {"short": 5}))
            self.assertEqual(tries["ann"], 1)

            faults["bob"] = 5
            error = await self.failure(mesh.ask(account.at("bob").credit(1), idempotency_key="down"))
            self.assertEqual((type(error), error.type, tries["bob"]), (HandlerError, "ConnectionError", 3))
            for _ in range(2):
                self.assertEqual(await mesh.ask(account.at("bob").credit(1), idempotency_key="down"), Receipt(101))
            self.assertEqual((tries["bob"], await self.letters("/keyed/")), (6, []))

    @with_mesh
    async def test_a_sender_hears_of_a_reply_a_refusal_a_fault_and_an_expiry(self, mesh):
        account, faults, _ = serve_accounts(mesh, "paying")
        async with AgentMesh(data=self.node.data) as gone:
            serve_accounts(gone, "unserved")
            await gone.workers()
        faults["down"] = 3
        async with mesh:
            ann = account.at("ann")
            await mesh.ask(ann.pay("/paying/bob", 10))
            await mesh.ask(ann.pay("/paying/cy", -500))
            await mesh.ask(ann.pay("/paying/down", 20))
            await mesh.ask(ann.pay("/unserved/dan", 30, expires=0.2))
            wallet = await after_callbacks(mesh, ann, 4)
            outcomes = {"/paying/bob": {"left": 110}, "/paying/cy": "forbidden", "/paying/down": "handler_error"}
            self.assertEqual((wallet.balance, dict(wallet.heard)), (90, {**outcomes, "/unserved/dan": "timeout"}))

            (letter,) = await self.letters("/paying/")
            self.assertEqual(
                (letter["path"], letter["method"], letter["replayable"]), ("/paying/down", "credit", False)
            )
            await asyncio.to_thread(self.node.command, "deadletters", "replay", letter["id"])
            self.assertEqual((await mesh.ask(account.at("down").read())).balance, 100)

    @with_mesh
    async def test_a_timer_is_kept_with_replace_false_and_a_canceled_tick_does_not_fire(self, mesh):
        @dataclass
        class Rung:
            names: list[str] = field(default_factory=list)

        queued, disarming, released = asyncio.Event(), asyncio.Event(), asyncio.Event()

        @mesh.actor("/alarms/{id}")
        class Alarm(Actor[Rung]):
            @method
            async def set(self, timer: str, name: str, after: float, replace: bool = True) -> None:
                self.ctx.set_timer(timer, self.me.ring(name), after=after, replace=replace)

            @method
            async def arm(self) -> None:
                await queued.wait()
                self.ctx.set_timer("late", self.me.ring("late"), after=0)

            @method
            async def disarm(self) -> None:
                disarming.set()
                await released.wait()
                self.ctx.cancel_timer("late")
                self.ctx.set_timer("last", self.me.ring("last"), after=0)

            async def ring(self, name: str) -> None:
                self.state.names.append(name)

            @method
            async def rung(self) -> list[str]:
                return self.state.names

        async def has_tick():
            return [each for each in (await self.read("/v1/actors?prefix=/alarms/b"))["actors"] if each["depth"] > 1]

        async with mesh:
            kept, canceled = Alarm.at("a"), Alarm.at("b")
            await mesh.ask(kept.set("one", "first", 3600))
            await mesh.ask(kept.set("one", "second", 0, replace=False))
            await mesh.ask(kept.set("two", "absent", 0.05, replace=False))
            self.assertEqual(await eventually(lambda: mesh.ask(kept.rung())), ["absent"])

            await mesh.tell(canceled.arm())
            await mesh.tell(canceled.disarm())
            queued.set()
            await disarming.wait()
            await eventually(has_tick)
            released.set()
            self.assertEqual(await eventually(lambda: mesh.ask(canceled.rung())), ["last"])

    @with_mesh
    async def test_a_hung_turn_is_canceled_and_tried_again(self, mesh):
        canceled = []

        @mesh.actor("/hanging/{id}", timeout=1, retry=Retry(attempts=20, delay=0.01))
        class Hanging(Actor[Wallet]):
            @method
            async def credit(self) -> int:
                self.state.balance += 1
                if not canceled:
                    with contextlib.suppress(asyncio.CancelledError):
                        await asyncio.Event().wait()
                    canceled.append(True)
                    self.state.balance = 0  # Its answer comes too late.
                return self.state.balance

        async with mesh:
            self.assertEqual((await mesh.ask(Hanging.at("a").credit()), canceled), (101, [True]))

    @with_mesh
    async def test_state_migrates_and_survives_a_rollback(self, old):
        @dataclass
        class Plain:
            count: int = 0

        @dataclass
        class Tagged(Plain):
            tag: str = ""

        @old.actor("/counters/{id}", name="counter", version="1")
        class First(Actor[Plain]):
            @method
            async def add(self) -> tuple[str, int]:
                self.state.count += 1
                return "old", self.state.count

        new, migrations = AgentMesh(data=self.node.data, drain_timeout=2), []

        @new.actor("/counters/{id}", name="counter", version="2", safe_rollback=True)
        class Second(Actor[Tagged]):
            def migrate(self, state, from_version):
                migrations.append((dict(state), from_version))
                return {**state, "tag": "migrated"}

            @method
            async def add(self) -> tuple[str, int]:
                self.state.count += 1
                return "new", self.state.count

            @method
            async def tag(self) -> str:
                return self.state.tag

        async with old:
            self.assertEqual(await old.ask(First.at("a").add()), ("old", 1))
            self.assertEqual((await self.failure(old.ask(Second.at("a").tag()))).code, "unknown_method")
            async with new:
                self.assertEqual(await old.ask(Second.at("a").tag()), "migrated")
                self.assertEqual(await old.ask(First.at("a").add()), ("new", 2))
            self.assertEqual(await old.ask(First.at("a").add()), ("old", 3))
            self.assertEqual(await self.state("/counters/a"), {"count": 3, "tag": "migrated", "$version": "2"})

            await old.tell(Second.at("a").tag())  # It waits for a worker that has the method.
            async with new:
                self.assertEqual(await old.ask(First.at("a").add()), ("new", 4))
        self.assertEqual((migrations, await self.letters("/counters/")), ([({"count": 1}, "1")], []))

    @with_mesh
    async def test_a_class_without_methods_keeps_its_errors_details_and_an_unread_failure(self, mesh):
        @mesh.actor("/stock/{item}")
        class Stock:
            async def on_receive(self, count: int, ctx) -> None:
                if count > 2:
                    raise MeshError("out_of_stock", "not enough", details={"left": 2})
                if count:
                    ctx.send("/stock/other", 0, ask=True)
                    ctx.send("/stock/other", 3, ask=True)

        async with mesh:
            error = await self.failure(mesh.ask("/stock/tea", 5))
            self.assertEqual((type(error), error.details), (HandlerError, {"code": "out_of_stock", "left": 2}))
            await mesh.ask("/stock/tea", 1)
            (letter,) = await eventually(lambda: self.letters("/stock/"))
            self.assertIn("no method on_failure", letter["reason"])

    @with_mesh
    async def test_a_watcher_gets_the_typed_state(self, mesh):
        account, _, _ = serve_accounts(mesh, "watched", watchable=True)
        ann = account.at("ann")
        async with mesh, contextlib.aclosing(mesh.watch(ann)) as wallets:
            self.assertEqual(await anext(wallets), Wallet())
            for balance in (105, 110):
                await mesh.ask(ann.read())
                await mesh.ask(ann.credit(5))
                self.assertEqual(await anext(wallets), Wallet(balance=balance))

    @with_mesh
    async def test_a_run_calls_an_actor_once_in_spite_of_a_replay(self, mesh):
        account, faults, tries = serve_accounts(mesh, "called")
        faults["down"], ended = 3, []

        @mesh.agent
        async def spend(user: str, ctx: Context) -> list:
            try:
                seen = [(await ctx.call(account.at(user).credit(-10))).left]
                await ctx.tell(account.at(user).credit(-20))
                for call in (account.at(user).credit(-100), account.at("down").credit(1)):
                    try:
                        await ctx.call(call)
                    except MeshError as error:
                        seen.append([error.code, error.details.get("short")])
                await ctx.receive("go")
                return seen
            finally:
                ended.append(ctx.attempt)

        @mesh.agent
        def look(user: str, ctx: BlockingContext) -> int:
            ctx.tell(account.at(user).credit(1))
            return ctx.call(account.at(user).read()).balance

        async def is_parked():
            return ended

        async with mesh:
            run = await mesh.start(spend, "ann")
            await eventually(is_parked)
            await run.signal("go")
            self.assertEqual(await run.result(), [90, ["forbidden", 30], ["handler_error", None]])
            self.assertEqual((len(ended) > 1, tries["ann"], await mesh.call(look, "ann")), (True, 3, 71))

    @with_mesh
    async def test_a_runs_timeout_does_not_take_its_message_back(self, mesh):
        released = asyncio.Event()

        @mesh.actor("/slow/{id}")
        class Slow:
            async def on_receive(self, amount: int, ctx) -> int:
                await released.wait()
                ctx.state["sum"] = ctx.state.get("sum", 0) + amount
                return ctx.state["sum"]

        @mesh.agent
        async def hurry(ctx: Context) -> int:
            with self.assertRaises(StepTimeout):
                await ctx.call("/slow/a", 1, timeout=0.1)
            released.set()
            return await ctx.call("/slow/a", 2)

        async with mesh:
            self.assertEqual(await mesh.call(hurry), 3)

    @with_mesh
    async def test_a_turn_starts_a_run_only_if_it_commits_and_hears_its_outcome(self, mesh):
        account, _, _ = serve_accounts(mesh, "starting")
        reviewed = {}

        @mesh.agent
        async def check(amount: int, ctx: Context) -> str:
            reviewed[amount] = ctx.run_id
            if amount == 13:
                raise MeshError("unlucky")
            return "fine"

        async with mesh:
            ann = account.at("ann")
            self.assertEqual((await self.failure(mesh.ask(ann.review("check", 500)))).code, "over_limit")
            runs = {amount: await mesh.ask(ann.review("check", amount)) for amount in (5, 13)}
            wallet = await after_callbacks(mesh, ann, 2)
        self.assertEqual((sorted(wallet.heard), reviewed), ([["check", "fine"], ["check", "unlucky"]], runs))

    @with_mesh
    async def test_a_model_chooses_only_the_arguments(self, mesh):
        account, _, tries = serve_accounts(mesh, "tools")
        arguments = {"amount": 5}, {"amount": -500}, {"amount": 5, "user": "bob"}
        model = self.model([Call("credit", each) for each in arguments], echo)
        name = self.agent(model)

        @mesh.agent
        async def assist(user: str, ctx: Context) -> str:
            return await ctx.chat(name, "Hi", tools=[account.at(user).credit])

        async with mesh:
            await mesh.call(assist, "ann")
        (tool,) = (each["function"] for each in model.requests[0].body["tools"])
        self.assertEqual((tool["description"], list(tool["parameters"]["properties"])), ("Adds money.", ["amount"]))
        done, refused, invalid = (each["content"] for each in model.requests[1].body["messages"][-3:])
        self.assertEqual((done, refused, tries), ('{"left":105}', "Error: too low (add money)", {"ann": 2}))
        self.assertIn("/user: Extra inputs are not permitted", invalid)
