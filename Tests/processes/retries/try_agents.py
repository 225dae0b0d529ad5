"""The worker of `test_next_tries.py`. The agent `tried` executes one case in a step that fails after it."""

import asyncio
import contextlib
import functools
import uuid
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from pydantic import BaseModel, Field

from meshnode import Actor, Context, Mesh, MeshError, Retry, method

mesh = Mesh()
TRIES = Retry(3, delay=0)
effects: dict[str, list[str]] = {}
calls: Counter[str] = Counter()


def happen(tag: str, item: str) -> int:
    effects.setdefault(tag, []).append(item)
    return len(effects[tag])


def is_first(tag: str, name: str) -> bool:
    calls[f"{tag} {name}"] += 1
    return calls[f"{tag} {name}"] == 1


class Wallet(BaseModel):
    debits: int = 0


class Entry(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)
    tag: str
    item: str = "a"


@functools.cache
def entries_of(tag: str) -> list[Entry]:
    return [Entry(tag=tag, item=item) for item in ("a", "a", "refused")]


@mesh.actor("/accounts/{tag}")
class Account(Actor[Wallet]):
    @method
    async def debit(self, tag: str, item: str) -> int:
        if item == "refused" and is_first(tag, item):
            raise MeshError("busy", "the account is busy")
        self.state.debits += 1
        return happen(tag, item)

    @method
    async def book(self, entry: Entry) -> int:
        return await self.debit(entry.tag, entry.item)

    @method(readonly=True)
    async def find(self, entry: Entry) -> int:
        return happen(entry.tag, "look")

    @method(readonly=True)
    async def look(self, tag: str) -> int:
        return happen(tag, "look")


@mesh.agent
async def checkout(tag: str, ctx: Context) -> int:
    receipt = await ctx.step("charge", happen, tag, "charge", once=True)
    await ctx.step("print", print_receipt, tag)
    return receipt


@mesh.agent
async def mailer(tag: str, ctx: Context) -> int:
    await ctx.step("print", print_receipt, tag)
    return await ctx.step("mail", happen, tag, "mail")


@mesh.agent
async def doubtful(tag: str, ctx: Context) -> None:
    await ctx.step("charge", lose_answer, tag, once=True)


@mesh.agent
async def booker(entry: Entry, ctx: Context) -> int:
    number = await ctx.step("book", happen, entry.tag, entry.item, once=True)
    if entry.item == "failing":
        raise ValueError("the entry has failed after its booking")
    return number


def print_receipt(tag: str) -> None:
    if is_first(tag, "print"):
        raise ValueError("the printer is busy")


def lose_answer(tag: str) -> None:
    happen(tag, "charge")
    raise TimeoutError


class Cases:
    def __init__(self, tag: str, ctx: Context) -> None:
        self.tag, self.ctx, self.account = tag, ctx, Account.at(tag)

    async def ask(self) -> Any:
        return [await mesh.ask(self.account.debit(self.tag, item)) for item in ("a", "a", "refused")]

    async def call(self) -> Any:
        return [await self.ctx.call(self.account.debit(self.tag, item)) for item in ("a", "a", "refused")]

    async def insist(self) -> Any:
        with contextlib.suppress(MeshError):
            return await self.ctx.call(self.account.debit(self.tag, "refused"))
        return await self.ctx.call(self.account.debit(self.tag, "refused"))

    async def read(self) -> Any:
        return [await self.ctx.call(self.account.look(self.tag)), await mesh.ask(self.account.look(self.tag))]

    async def new_ask(self) -> Any:
        return await mesh.ask(self.account.book(Entry(tag=self.tag)))

    async def new_call(self) -> Any:
        return await self.ctx.call(self.account.book(Entry(tag=self.tag)))

    async def new_run(self) -> Any:
        return await mesh.call(booker, Entry(tag=self.tag))

    async def new_child(self) -> Any:
        return await self.ctx.call(booker, Entry(tag=self.tag))

    async def new_failed_child(self) -> Any:
        return await self.ctx.traverse([Entry(tag=self.tag, item="failing")], booker)

    async def same_child(self) -> Any:
        return await self.ctx.call(booker, entries_of(self.tag)[0])

    async def new_refused(self) -> Any:
        await self.ctx.call(self.account.book(Entry(tag=self.tag, item="refused")))

    async def new_read(self) -> Any:
        return [await send(self.account.find(Entry(tag=self.tag))) for send in (self.ctx.call, mesh.ask)]

    async def same_ask(self) -> Any:
        return [await mesh.ask(self.account.book(entry)) for entry in entries_of(self.tag)]

    async def same_call(self) -> Any:
        return [await self.ctx.call(self.account.book(entry)) for entry in entries_of(self.tag)]

    async def once(self) -> Any:
        return await asyncio.gather(*(self.ctx.step("pay", happen, self.tag, "a", once=True) for _ in range(2)))

    async def closure(self) -> Any:
        tag, seen = self.tag, effects.setdefault(self.tag, [])
        return await self.ctx.step("pay", lambda: happen(tag, f"after {len(seen)}"), once=True)

    async def nested(self) -> Any:
        return [await self.ctx.step("inner", self.ask, retry=TRIES), await self.ctx.step("inner", self.once)]

    async def unknown(self) -> Any:
        await self.ctx.step("pay", lose_answer, self.tag, once=True)

    async def changed(self) -> Any:
        await self.ctx.step("pay", happen, self.tag, f"first: {is_first(self.tag, 'input')}", once=True)

    async def child(self) -> Any:
        calls[f"{self.tag} print"] += 1
        return await self.ctx.call(checkout, self.tag)

    async def failed_child(self) -> Any:
        return await self.ctx.call(checkout, self.tag)

    async def run(self) -> Any:
        return await mesh.call(mailer, self.tag)

    async def started(self) -> Any:
        return await (await mesh.start(mailer, self.tag)).result()

    async def failed_run(self) -> Any:
        return await mesh.call(checkout, self.tag)

    async def failed_start(self) -> Any:
        return await (await mesh.start(checkout, self.tag)).result()

    async def failed_stream(self) -> Any:
        return [chunk async for chunk in mesh.stream(checkout, self.tag)]

    async def doubtful_run(self) -> Any:
        return await mesh.call(doubtful, self.tag)

    async def replaced_run(self) -> Any:
        with contextlib.suppress(MeshError):
            return await self.run()
        return await self.run()


@mesh.agent
async def tried(job: dict[str, str], ctx: Context) -> Any:
    """With the way `retries`, the step fails until the file with the name of the tag exists."""
    tag, way = "-".join(job.values()), job["way"]
    case: Callable[[], Awaitable[Any]] = getattr(Cases(tag, ctx), job["case"])

    async def body() -> Any:
        result = await case()
        if is_first(tag, "receipt") or (way == "retries" and not Path(tag).exists()):
            raise ValueError("the receipt has failed")
        return result

    try:
        if way == "memory":
            result = await ctx.step("outer", body, retry=TRIES)
        else:
            result = await ctx.with_options(retry=TRIES).step("outer", body)
    except MeshError as error:
        if way == "stopping":
            raise
        result = error.code
    return [result, effects[tag]]


@mesh.agent
async def starting(way: str, ctx: Context) -> Any:
    """Starts a run with a client."""
    if way == "step":
        return await ctx.step("start", lambda: mesh.call(reserving, way))
    if way == "doubt":
        return [await ctx.step("start", lambda: mesh.call(doubtful, way)), effects[way]]
    if way == "stream":
        return [chunk async for chunk in mesh.stream(reserving, way)]
    return await (mesh.call(reserving, way) if way == "call" else (await mesh.start(reserving, way)).result())


@mesh.agent
async def check(tag: str, ctx: Context) -> int:
    def look() -> Awaitable[int]:
        return mesh.ask(Account.at(tag).look(tag))

    return await (ctx.step("look", look) if tag == "inside" else look())


async def refund(tag: str, _: object) -> None:
    happen(tag, "refund")


@mesh.agent
async def reserving(tag: str, ctx: Context) -> list[str]:
    """It fails after its reservation, until the file with the name of the tag exists."""
    await ctx.with_options(undo=lambda result: refund(tag, result)).step("reserve", happen, tag, "reserve", once=True)
    await ctx.step("check", Path(tag).read_text)
    return effects[tag]


@mesh.agent
async def delegating(tag: str, ctx: Context) -> list[str]:
    return await ctx.call(reserving, tag)


@mesh.agent
async def books(tag: str) -> list[str]:
    return effects.get(tag, [])
