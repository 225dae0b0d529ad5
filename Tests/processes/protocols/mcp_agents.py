"""A worker for the tests of the MCP server."""

import datetime
import enum
from typing import Literal

from pydantic import BaseModel, Field

from meshnode import AgentMesh, Context

mesh = AgentMesh()


class Address(BaseModel):
    city: str
    floor: int | None = None


class Size(enum.StrEnum):
    SMALL = "s"
    MEDIUM = "m"


class Order(BaseModel):
    sizes: list[Size] = Field(min_length=1)
    color: Literal["red", "blue"] | None = None
    day: datetime.date


@mesh.agent
async def order(ctx: Context) -> str:
    chosen = await ctx.ask_human("What?", Order)
    options = [{"const": "a", "title": "Alpha"}, {"const": "b", "title": "Beta"}]
    letters = await ctx.ask_human("Which?", {"type": "array", "items": {"oneOf": options}})
    return f"{'+'.join(chosen.sizes)} {chosen.color} {chosen.day.day} {''.join(letters)}"


@mesh.agent
async def count(addresses: list[Address]) -> int:
    """Counts addresses."""
    return len(addresses)


@mesh.agent
async def interview(ctx: Context) -> str:
    address = await ctx.ask_human("Where?", Address)
    numbers = await ctx.ask_human("Which?", list[int])
    return f"{address.city} {sum(numbers)}"


@mesh.agent(mcp=False)
async def private(text: str) -> str:
    return text


@mesh.agent
async def hasty(asks: bool, ctx: Context) -> str:
    if asks:
        await ctx.ask_human("Where?", Address)
    for message in "abc":
        await ctx.progress(message)
    return "done"
