"""The Python worker of test_actor_faults.py. bank_accounts.ts and Tests/conformance/swift/Bank.swift do the same.

An account notes what each turn does in `seen`; bank_audit.py reads that. The end of a transfer's id injects a failure.
A turn fails only after it has changed the state and sent its messages, so all of that must be discarded.
"""

import asyncio
import os
from pathlib import Path

from pydantic import BaseModel

from meshnode import Actor, ActorCall, AgentMesh, Context, MeshError, Retry, method

VERSION, MARKERS = os.environ["BANK_VERSION"], Path(os.environ["BANK_MARKERS"])
mesh = AgentMesh()


class Ledger(BaseModel):
    balance: int = 1000
    seen: list[str] = []


class Transfer(BaseModel):
    transfer: str
    to: str
    amount: int
    source: str = ""


def is_first(name: str) -> bool:
    try:
        (MARKERS / name).touch(exist_ok=False)
    except FileExistsError:
        return False
    return True


def raise_once(name: str) -> None:
    if is_first(name):
        raise ConnectionError(f"{name} fails once")


def booking(path: str, side: str, transfer: str, amount: int) -> ActorCall[int]:
    return ActorCall(path, side, {"transfer": transfer, "amount": amount}, returns=int)


@mesh.actor("/python-accounts/{id}", version=VERSION, timeout=3, retry=Retry(attempts=10, delay=0.05, max_delay=0.2))
class PythonAccount(Actor[Ledger]):
    def migrate(self, state: dict, from_version: str | None) -> dict:
        return {**state, "seen": [*state["seen"], f"m:{VERSION}"]}

    def book(self, entry: str, transfer: str, amount: int = 0) -> int:
        self.state.balance += amount
        self.state.seen.append(f"{entry}:{transfer}")
        return self.state.balance

    def withdraw(self, transfer: str, amount: int) -> None:
        if self.book("d", transfer, -amount) < 0:
            raise MeshError("no_funds", "the balance is too low")

    def end(self, name: str, transfer: str) -> int:
        if transfer.endswith("-raise"):
            raise_once(f"{transfer}.{name}")
        return self.state.balance

    @method
    async def credit(self, transfer: str, amount: int) -> int:
        self.book("c", transfer, amount)
        if transfer.endswith("-refuse"):
            raise MeshError("closed", "the account is closed")
        if transfer.endswith("-poison"):
            raise ConnectionError(f"{transfer} always fails")
        if transfer.endswith("-exit") and is_first(transfer):
            os._exit(1)
        if transfer.endswith("-hang") and is_first(transfer):
            await asyncio.Event().wait()
        return self.end("credit", transfer)

    @method
    async def debit(self, transfer: str, amount: int) -> int:
        self.withdraw(transfer, amount)
        return self.end("debit", transfer)

    @method
    async def pay(self, transfer: str, to: str, amount: int, after_ms: int | None = None) -> int:
        self.withdraw(transfer, amount)
        if after_ms is None:
            await self.deliver(transfer, to, amount)
        else:
            self.ctx.set_timer(transfer, self.me.deliver(transfer, to, amount), after=after_ms / 1000)
        return self.end("pay", transfer)

    @method
    async def order(self, transfer: str, to: str, amount: int) -> int:
        self.withdraw(transfer, amount)
        order = Transfer(transfer=transfer, to=to, amount=amount)
        self.ctx.start(deliver, order, on_reply=self.me.confirm(transfer), on_error=self.me.refund(transfer, amount))
        return self.end("order", transfer)

    async def deliver(self, transfer: str, to: str, amount: int) -> None:
        self.book("s", transfer)
        self.ctx.send(booking(to, "credit", transfer, amount), on_error=self.me.refund(transfer, amount))
        self.end("deliver", transfer)

    async def confirm(self, transfer: str) -> None:
        self.book("k", transfer)
        self.end("confirm", transfer)

    async def refund(self, transfer: str, amount: int) -> None:
        self.book("r", transfer, amount)
        raise_once(f"{transfer}.refund")


@mesh.agent(name="python-deliver")
async def deliver(order: Transfer, ctx: Context) -> None:
    await ctx.call(booking(order.to, "credit", order.transfer, order.amount))


@mesh.agent(name="python-transfer")
async def transfer(order: Transfer, ctx: Context) -> str:
    """Returns "paid", or the code of the error."""
    try:
        await ctx.call(booking(order.source, "debit", order.transfer, order.amount))
    except MeshError as error:
        return error.code
    try:
        await ctx.call(booking(order.to, "credit", order.transfer, order.amount))
    except MeshError as error:
        await ctx.tell(booking(order.source, "credit", f"{order.transfer}-back", order.amount))
        return error.code
    return "paid"
