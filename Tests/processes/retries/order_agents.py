"""The worker of `test_retry_books.py`. It executes the programs of `order_programs.py`, and writes their ledgers."""

import asyncio
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from meshnode import Actor, AgentMesh, Context, MeshError, Retry, method
from order_books import Ledger
from order_programs import NAMES_MAX, Operation

mesh = AgentMesh()
TRIES = Retry(3, delay=0)


class Debits(BaseModel):
    count: int = 0


@mesh.actor("/accounts/{tag}")
class Account(Actor[Debits]):
    @method
    async def debit(self, tag: str, item: str, refuses_after: int) -> int:
        """It refuses one request for the item, once it has had `refuses_after` of them."""
        ledger = Ledger(Path(tag))
        if ledger.read().count(["debit", item]) == refuses_after and is_first(ledger, "refusal", item):
            raise MeshError("busy", f"{item} is down")
        ledger.add("debit", item)
        self.state.count += 1
        return self.state.count


class Order:
    def __init__(self, tag: str, ctx: Context) -> None:
        self.tag, self.ctx, self.ledger = tag, ctx, Ledger(Path(tag))

    async def perform(self, block: list[Operation], receipts: list[str]) -> list[str]:
        """Adds the receipts of the payments that the program believes to have made."""
        for index, operation in enumerate(block):
            if operation["kind"] == "continue":
                await self.ctx.continue_as_new({"tag": self.tag, "block": block[index + 1 :], "receipts": receipts})
            receipts = receipts + await self.take(operation, receipts)
        return receipts

    async def take(self, operation: Operation, receipts: list[str]) -> list[str]:
        ctx, tag, item, name = self.ctx, self.tag, operation["item"], operation["name"]
        match operation["kind"]:
            case "pay":
                undoable = ctx.with_options(undo=lambda receipt: self.refund(operation, receipt))
                once, loss = operation["once"], operation["loss"]
                return [await undoable.step(name, pay, item, tag, ctx, once, loss, once=once)]
            case "mail":
                await ctx.step(name, note, item, tag, "mail", [], once=True)
            case "ship":
                await ctx.step(name, note, item, tag, "ship", receipts, once=True)
            case "need":
                await ctx.step(name, need, item, tag)
            case "ask":
                if not await ctx.ask_human(item, bool, approvers=["cfo"]):
                    raise RuntimeError(f"{item} was rejected")
            case "call":
                return list(await ctx.call(name, {"item": item, "tag": tag, "block": operation["blocks"][0]}))
            case "debit":
                for _ in range(operation["times"]):
                    await self.debit(operation)
            case "stumble":
                if is_first(self.ledger, "stumble", item):
                    raise ConnectionRefusedError(f"{item} is down")
            case "step" if operation.get("tries") == "recorded":
                return await ctx.with_options(retry=TRIES).step(name, inside, item, tag, ctx, operation["blocks"][0])
            case "step" if operation.get("tries") == "memory":
                return await ctx.step(name, inside, item, tag, ctx, operation["blocks"][0], retry=TRIES)
            case "step":
                return await ctx.step(name, inside, item, tag, ctx, operation["blocks"][0], once=operation["once"])
            case "both":
                tasks = (self.perform(block, []) for block in operation["blocks"])
                return joined(await asyncio.gather(*tasks, return_exceptions=True))
            case "catch":
                try:
                    return await self.perform(operation["blocks"][0], [])
                except Exception as error:
                    if "is down" not in str(error) and "was rejected" not in str(error):
                        raise
        return []

    async def debit(self, operation: Operation) -> None:
        arguments = (self.tag, operation["item"], operation["refuses_after"])
        if operation["way"] == "call":
            await self.ctx.call(Account.at(self.tag).debit(*arguments))
        elif operation["way"] == "ask":
            await ask(*arguments)
        else:
            await self.ctx.step("debit", ask, *arguments)

    async def refund(self, operation: Operation, receipt: str) -> None:
        """With an `undo_loss`, the first request or its answer gets lost."""
        item, loss = operation["item"], operation.get("undo_loss")
        is_lost = loss is not None and is_first(self.ledger, "timeout", f"{item}-refund")
        if not is_lost or loss == "answer":
            self.ledger.add("refund", item, receipt)
        if is_lost:
            raise TimeoutError(f"the refund of {item} timed out")


def is_first(ledger: Ledger, event: str, item: str) -> bool:
    if is_new := not ledger.has(event, item):
        ledger.add(event, item)
    return is_new


async def ask(tag: str, item: str, refuses_after: int) -> None:
    await mesh.ask(Account.at(tag).debit(tag, item, refuses_after))


def joined(results: list[list[str] | BaseException]) -> list[str]:
    receipts = []
    for result in results:
        if isinstance(result, BaseException):
            raise result
        receipts += result
    return receipts


async def inside(item: str, tag: str, ctx: Context, block: list[Operation]) -> list[str]:
    return await Order(tag, ctx).perform(block, [])


async def pay(item: str, tag: str, ctx: Context, once: bool, loss: str | None) -> str:
    """With a `loss`, the first request or its answer gets lost."""
    ledger = Ledger(Path(tag))
    is_lost = loss is not None and not ledger.has("timeout", item)
    if not is_lost or loss == "answer":
        ledger.add("pay", item, ctx.idempotency_key)
    if is_lost:
        ledger.add("timeout", item)
        raise TimeoutError(f"{item} timed out")
    return ctx.idempotency_key


async def note(item: str, tag: str, event: str, receipts: list[str]) -> None:
    Ledger(Path(tag)).add(event, item, *receipts)


async def need(item: str, tag: str) -> None:
    ledger = Ledger(Path(tag))
    if not ledger.has("up", item):
        ledger.add("down", item)
        raise ConnectionRefusedError(f"{item} is down")


async def order(job: dict[str, Any], ctx: Context) -> list[str]:
    return await Order(job["tag"], ctx).perform(job["block"], job.get("receipts", []))


for number in range(NAMES_MAX):
    mesh.agent(name=f"keeping{number}")(order)
    mesh.agent(name=f"undoing{number}", undo_on_failure=True)(order)
