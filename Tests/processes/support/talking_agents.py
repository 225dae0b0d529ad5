"""The Python worker of conversation_support.py. talking_agents.ts does the same.

A session has the name of the YAML agent whose model it uses. The tools post to the test's webhook, as that agent's do.
"""

import os

import aiohttp

from meshnode import AgentMesh, Context

mesh = AgentMesh()


async def post(session: str, tool: str, arguments: dict) -> str:
    """A cancel ends it at once. A thread would keep the session for a minute."""
    url = f"{os.environ['TOOLS_URL']}/{session}/{tool}"
    async with aiohttp.request("POST", url, json=arguments, raise_for_status=True) as reply:
        return await reply.text()


async def pay(order: int, ctx: Context) -> str:
    """A tool."""
    return await ctx.step("transfer", post, ctx.session, "pay", {"order": order}, once=True)


async def look(order: int, ctx: Context, note: str = "") -> str:
    """A tool."""
    return await post(ctx.session, "look", {"order": order, "note": note})


async def risky(order: int, ctx: Context) -> str:
    """A tool."""
    await ctx.ask_human("Go on?", bool)
    return await post(ctx.session, "risky", {"order": order})


async def book(order: int, ctx: Context) -> str:
    """A tool whose effect is undone with the run."""
    return await ctx.call("booking", [ctx.session, order])


async def chat(text: str, ctx: Context, tools=(pay, look, risky), **options) -> str:
    return await ctx.chat(ctx.session, text, tools=tools, history=True, max_turns=1000, **options)


@mesh.agent
async def python(text: str, ctx: Context) -> object:
    if text == "history":
        return await ctx.history()
    if text == "aside":
        return await ctx.chat(ctx.session, text, tools=[look])
    return await chat(text, ctx, steer=True)


@mesh.agent(timeout=3)
async def python_hasty(text: str, ctx: Context) -> str:
    return await chat(text, ctx)


@mesh.agent
async def python_unsteered(text: str, ctx: Context) -> str:
    return await chat(text, ctx)


@mesh.agent
async def python_forgetful(text: str, ctx: Context) -> str:
    return await ctx.chat(ctx.session, text, tools=[pay], history=2)


@mesh.agent(undo_on_failure=True)
async def python_undoing(text: str, ctx: Context) -> str:
    return await chat(text, ctx, tools=[book, look])


@mesh.agent
async def booking(given: tuple[str, int], ctx: Context) -> str:
    session, order = given

    async def unbook(_: str) -> None:
        await post(session, "unbook", {"order": order})

    undoable = ctx.with_options(undo=unbook)
    return await undoable.step("book", post, session, "book", {"order": order})
