"""The project that scripts/machines deploys. Each of its steps is an effect in the ledger outside the guests."""

import os
from typing import Any

import aiohttp

from meshnode import Context, Mesh, OutcomeUnknown

VERSION = 1

mesh = Mesh()


@mesh.agent
async def sell(order: str, ctx: Context) -> dict[str, Any]:
    async def book(step: str, after: int | None) -> int:
        effect = {"order": order, "step": step, "key": ctx.idempotency_key, "after": after}
        async with (
            aiohttp.ClientSession(timeout=aiohttp.ClientTimeout()) as session,
            session.post(os.environ["LEDGER_URL"], json=effect, raise_for_status=True) as response,
        ):
            return int(await response.text())

    reserved = await ctx.step("reserve", book, "reserve", None)
    try:
        charged = await ctx.step("charge", book, "charge", reserved, once=True)
    except OutcomeUnknown:
        charged = None
    shipped = await ctx.step("ship", book, "ship", charged)
    return {"version": VERSION, "reserve": reserved, "charge": charged, "ship": shipped}


if __name__ == "__main__":
    mesh.run()
