"""The worker of run_load.py. Each execution of a step returns a new token, and writes what it does to `steps.log`."""

import asyncio
import json
import os
import time
from pathlib import Path

from meshnode import AgentMesh, Context, OutcomeUnknown

LIMIT = 2
Tokens = dict[str, str | None]
"""The results of steps, by their names. That of a `once` step is None if it was interrupted."""

mesh = AgentMesh()
log = os.open(os.environ.get("STEPS_LOG", "steps.log"), os.O_WRONLY | os.O_APPEND | os.O_CREAT)


async def step(ctx: Context, name: str, once: bool = False) -> Tokens:
    def write(what: str, token: str | None) -> None:
        entry = {
            "what": what,
            "step": name,
            "token": token,
            "agent": ctx.agent,
            "asked": asked,
            "time": time.monotonic(),
        }
        os.write(log, json.dumps(entry).encode() + b"\n")

    async def work() -> str:
        token = os.urandom(6).hex()
        write("began", token)
        await asyncio.sleep(0.2 if once or ctx.agent == "limited" else 0.01)
        ctx.report_usage(tokens_in=1, tokens_out=2, cost=0.25, model="load")
        write("ended", token)
        return token

    # Faults also fall between two steps.
    await asyncio.sleep(0.05)
    asked = time.monotonic()
    try:
        token = await ctx.step("work", work, once=once)
    except OutcomeUnknown:
        if not once:
            raise
        token = None
    write("recorded", token)
    return {name: token}


@mesh.agent
async def steps(name: str, ctx: Context) -> Tokens:
    tokens = await step(ctx, f"{name}/0")
    for branch in await asyncio.gather(*(step(ctx, f"{name}/{number}") for number in (1, 2, 3))):
        tokens |= branch
    return tokens | await step(ctx, f"{name}/4")


@mesh.agent
async def once(name: str, ctx: Context) -> Tokens:
    return await step(ctx, f"{name}/once", once=True) | await step(ctx, f"{name}/after")


@mesh.agent
async def leaf(name: str, ctx: Context) -> Tokens:
    return await step(ctx, name)


@mesh.agent
async def parent(name: str, ctx: Context) -> Tokens:
    first = await ctx.call(leaf, f"{name}/first")
    left, right = await ctx.zip((leaf, f"{name}/left"), (limited, f"{name}/right"))
    return first | left | right | await step(ctx, f"{name}/own")


@mesh.agent
async def sleeper(name: str, ctx: Context) -> Tokens:
    tokens = await step(ctx, f"{name}/before")
    # Every other run parks.
    await ctx.sleep(2.5 if int(name[-1]) % 2 else 0.1)
    return tokens | await step(ctx, f"{name}/after")


@mesh.agent
async def asker(name: str, ctx: Context) -> Tokens:
    tokens = await step(ctx, f"{name}/before")
    return tokens | await step(ctx, f"{name}/{await ctx.ask_human(name)}")


@mesh.agent(max_concurrency=LIMIT)
async def limited(name: str, ctx: Context) -> Tokens:
    return await step(ctx, name)


@mesh.agent
async def chat(name: str, ctx: Context) -> dict[str, object]:
    with open("/state/order", "a") as order:
        print(name, file=order)
    return {"tokens": await step(ctx, name), "order": Path("/state/order").read_text().split()}


@mesh.agent
async def link(chain: dict, ctx: Context) -> dict:
    tokens = chain["tokens"]
    return {**chain, "tokens": tokens | await step(ctx, f"{chain['name']}/{len(tokens)}")}
