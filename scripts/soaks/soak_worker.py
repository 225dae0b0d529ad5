"""The worker of scripts/soak runs."""

import asyncio
from collections.abc import AsyncIterator

from meshnode import Context, Mesh

mesh = Mesh(slots=200, drain_timeout=5)


@mesh.agent
async def echo(text: str) -> str:
    return text


@mesh.agent
async def stepper(text: str, ctx: Context) -> str:
    async def copy(value: str) -> str:
        return value

    return await ctx.step("copy", copy, text)


@mesh.agent
async def talker(text: str) -> AsyncIterator[str]:
    """Goes on after its reader has left."""
    for word in text.split()[:3]:
        yield word
        await asyncio.sleep(0.2)


if __name__ == "__main__":
    mesh.run()
