"""A worker for the tests of the MCP server."""

from pydantic import BaseModel

from meshnode import AgentMesh, Context

mesh = AgentMesh()


class Address(BaseModel):
    city: str
    floor: int | None = None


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
