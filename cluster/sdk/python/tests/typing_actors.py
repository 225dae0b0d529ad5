"""What mypy and pyright make of typed actors. The lint runs both on it, and nothing executes it.

An `ignore` that is not needed is an error for both, so each one asserts that its line is refused.
"""
# pyright: strict, reportUnnecessaryTypeIgnoreComment=true

from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel
from typing_extensions import assert_type

from meshnode import Actor, ActorCall, BlockingContext, Context, Mesh, MeshError, Retry, SyncClient, Table, method

mesh = Mesh()


class Wallet(BaseModel):
    balance: int = 0


@dataclass
class Receipt:
    left: int


@mesh.agent
async def review(amount: int) -> bool:
    return amount < 100


@mesh.actor("/accounts/{user}", version="2", timeout=30, retry=Retry(attempts=10))
class Account(Actor[Wallet]):
    @method
    async def credit(self, amount: int) -> int:
        assert_type(self.state, Wallet)
        self.state.balance = "much"  # type: ignore[assignment]
        self.state.balanse = 1  # type: ignore[attr-defined]
        return self.state.balance

    @method
    async def pay(self, to: str, amount: int = 1) -> Receipt:
        self.ctx.send(Account.at(to).credit(amount), on_error=self.me.refund(amount))
        self.ctx.send(self.me.credit(amount), after=60)
        self.ctx.send(Account.at(to).credit(amount), on_error=self.me.refund("5"))  # type: ignore[arg-type]
        self.ctx.send(Account.at(to).credit(amount), on_error=self.me.refund)  # type: ignore[arg-type]
        self.ctx.set_timer("refund", self.me.refund(amount), after=3600, replace=False)
        assert_type(self.ctx.start(review, amount, on_reply=self.me.refund(0)), str)
        assert_type(self.export(), bytes)
        return Receipt(assert_type(await self.credit(-amount), int))

    @method
    def export(self) -> bytes:
        return b""

    @method(readonly=True)
    async def holds(self, amount: int) -> bool:
        assert_type(self.statement(), str)
        return self.state.balance >= amount

    @method(readonly=True)
    def statement(self) -> str:
        return ""

    async def refund(self, amount: int) -> None:
        assert_type(self.ctx.error, MeshError)
        self.state.balance += amount


class Remote(Actor, path="/remote/{id}"):
    @method
    async def ping(self) -> str:
        raise NotImplementedError


async def client() -> None:
    ann = Account.at(user="ann")
    assert_type(ann.pay("bob", 5), ActorCall[Receipt])
    assert_type(await mesh.ask(ann.pay("bob"), timeout=5), Receipt)
    assert_type(await mesh.ask(ann.export()), bytes)
    assert_type(await mesh.ask(ann.holds(5)), bool)
    assert_type(await mesh.ask(ann.statement()), str)
    assert_type(await mesh.ask(Remote.at(7).ping()), str)
    assert_type(await mesh.ask(ActorCall("/accounts/ann", "credit", {"amount": 5}, returns=int)), int)
    assert_type(await mesh.ask(ActorCall("/accounts/ann", "credit")), Any)
    assert_type(await mesh.ask("/carts/ann", "tea"), Any)
    assert_type(await mesh.tell(ann.credit(5), delay=60), str)
    assert_type(SyncClient().ask(ann.credit(5)), int)
    assert_type(next(SyncClient().watch(ann)), Wallet)
    async for wallet in mesh.watch(ann):
        assert_type(wallet, Wallet)

    ann.pay("bob", "5")  # type: ignore[arg-type]
    ann.holds("5")  # type: ignore[arg-type]
    ann.pay()  # type: ignore[call-arg]
    ann.pay("bob", amont=5)  # type: ignore[call-arg]
    ann.withdraw(5)  # type: ignore[attr-defined]
    await ann.credit(5)  # type: ignore[misc]
    await mesh.ask(ann.credit)  # type: ignore[call-overload]
    await mesh.ask(ann.refund(5))  # type: ignore[call-overload, call-arg, arg-type]
    text: str = await mesh.ask(ann.credit(5))  # type: ignore[arg-type]
    print(text)


class Ledger(Actor, path="/ledgers/{id}"):
    receipts = Table(tuple[str, int], Receipt)
    tags = Table(str, list[str])

    @method(browser=True, readonly=True)
    async def page(self) -> int:
        assert_type(await self.receipts.get(("ann", 1)), Receipt | None)
        assert_type(await self.receipts.list(prefix=("ann",), limit=5), list[tuple[tuple[str, int], Receipt]])
        assert_type(self.tags.blocking.get("ann"), list[str] | None)
        self.receipts.put("ann", Receipt(1))  # type: ignore[arg-type]
        self.receipts.put(("ann", 1), 1)  # type: ignore[arg-type]
        return 0


async def ledgers() -> None:
    async for ledger, _ in mesh.actors(Ledger, id=1):
        assert_type(await mesh.ask(ledger.page(), with_position=True), tuple[int, str | None])
        assert_type(SyncClient().ask(ledger.page(), with_position=True), tuple[int, str | None])


async def run(ctx: Context, blocking: BlockingContext) -> None:
    ann = Account.at("ann")
    assert_type(await ctx.call(ann.pay("bob"), timeout=5), Receipt)
    assert_type(blocking.call(ann.credit(5)), int)
    assert_type(await ctx.chat("small", "Pay Bob.", tools=[ann.pay, ann.credit]), str)
    await ctx.tell(ann.credit(5), delay=60)
    await ctx.call(ann.credit(5), session="one")  # type: ignore[call-overload]
