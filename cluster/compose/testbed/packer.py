"""What the testbed's workers serve."""

from collections.abc import AsyncIterator

import aiohttp

from meshnode import AgentMesh, Context

mesh = AgentMesh()


@mesh.agent
async def shout(text: str) -> AsyncIterator[str]:
    """Repeats a text, louder."""
    for word in text.split():
        yield word.upper() + " "


async def stamp(text: str) -> str:
    async with (
        aiohttp.ClientSession(raise_for_status=True, timeout=aiohttp.ClientTimeout(total=900)) as session,
        session.post("http://model:8000/stamp", json={"text": text}) as response,
    ):
        return await response.text()


@mesh.agent
async def packer(order: str, ctx: Context) -> str:
    """Has an order stamped three times: by the worker, by the model, and by the worker again."""
    picked = await ctx.step("pick", stamp, order)
    labeled = await ctx.chat("openai:scripted", picked)
    return await ctx.step("ship", stamp, labeled)
