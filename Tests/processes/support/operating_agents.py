"""The agents of test_operating.py. Steps append to the file `effects`, and the tests control them with other files."""

import asyncio
import os
import time
from pathlib import Path

from meshnode import AgentMesh, Context

mesh = AgentMesh()
narrow = AgentMesh(slots=1)
# What a deploy changes.
drifting = AgentMesh()
STEP = os.environ.get("STEP", "first")


def record(tag: str, what: str) -> str:
    with open("effects", "a") as file:
        print(tag, what, file=file)
    return what


def charge(tag: str) -> str:
    if not Path(f"{tag}.open").exists():
        raise ConnectionError("the bank is down")
    return record(tag, "charge")


async def work(text: str) -> str:
    """For the input `TAG NAME`. The name `blocker` waits for the file TAG.open."""
    tag, name = text.split()
    record(tag, name)
    while name == "blocker" and not Path(f"{tag}.open").exists():
        await asyncio.sleep(0.02)
    return name


mesh.agent("free")(work)
mesh.agent("limited", max_concurrency=1)(work)
narrow.agent("slotted")(work)


@mesh.agent
async def pay(tag: str, ctx: Context) -> str:
    await ctx.step("reserve", record, tag, "reserve")
    await ctx.step("charge", charge, tag)
    return await ctx.step("ship", record, tag, "ship")


@mesh.agent
async def checkout(tag: str, ctx: Context) -> str:
    await ctx.step("greet", record, tag, "greet")
    return await ctx.call("pay", tag)


@mesh.agent
async def listen(count: int, ctx: Context) -> list:
    return [await ctx.receive("note") for _ in range(count)]


@mesh.agent
async def freeze(tag: str) -> None:
    while not Path(f"{tag}.open").exists():
        time.sleep(0.02)


def refund(tag: str) -> None:
    raise ConnectionError("the bank is down")


@mesh.agent
async def book(tag: str, ctx: Context) -> None:
    await ctx.with_options(undo=refund).step("book", record, tag, "book")
    await ctx.receive("never")


@mesh.agent
async def count_down(number: int, ctx: Context) -> str:
    return await ctx.continue_as_new(number - 1) if number else "liftoff"


@mesh.agent
async def delegate(tag: str, ctx: Context) -> str:
    return await ctx.call("drift", tag)


@drifting.agent
async def drift(tag: str, ctx: Context) -> str:
    if "HOLD" in os.environ:
        record(tag, "held")
        while not Path(f"{tag}.open").exists():
            await asyncio.sleep(0.01)
    await ctx.step("zero", record, tag, "zero")
    await ctx.step(STEP, record, tag, STEP)
    await ctx.receive("go")
    return STEP
