"""The worker of test_tools_of.py. Its agents' prompts are the rounds of calls that `sandbox_support.obey` makes."""

import asyncio
import errno
import json
import os
import shutil
from pathlib import Path

from meshnode import BlockingContext, Context, Mesh

mesh = Mesh()
LOG = Path("/state/log")


def append(text: str) -> str:
    """Appends to the log, and returns all of it."""
    with LOG.open("a") as file:
        file.write(text)
    return LOG.read_text()


def observe(ctx: Context, place: str) -> str:
    """Tells the test what each execution has read."""
    text = LOG.read_text() if LOG.exists() else ""
    with open(f"reads-{ctx.session}", "a") as file:
        print(json.dumps([place, text]), file=file)
    return text


async def talk(ctx: Context, lender: str, prompt: str, **options) -> list[str]:
    return json.loads(await ctx.chat(lender, prompt, tools_of=lender, tools=[append], history=True, **options))


@mesh.agent
def borrow(text: str, ctx: BlockingContext) -> str:
    lender = ctx.context["lender"]
    return ctx.chat(lender, text, tools_of=lender, tools=[append], system="Be brief.", history=bool(ctx.session))


@mesh.agent
async def journal(prompts: list[str], ctx: Context) -> str:
    """Writes outside and inside steps, around a chat that is in a step and one that is not."""
    lender = ctx.context["lender"]

    async def inner() -> None:
        await ctx.step("nested", append, "c")
        await talk(ctx, lender, prompts[0])
        append("d")

    observe(ctx, "start")
    with LOG.open("a") as log:
        log.write("a")
        await ctx.step("first", append, "b")
        await ctx.step("outer", inner)
        observe(ctx, "between")
        await ctx.step("second", append, "e")
        await talk(ctx, lender, prompts[1])
        log.write("f")
    return observe(ctx, "end")


@mesh.agent
async def beside(prompt: str, ctx: Context) -> str:
    """A step has written, and is still executing while a chat gives its writes to the workspace."""

    async def slow() -> None:
        append("s")
        observe(ctx, "slow")
        await ctx.receive("go")

    task = asyncio.ensure_future(ctx.step("slow", slow))
    await ctx.receive("chat")
    Path("/state/own").write_text("own")
    await talk(ctx, ctx.context["lender"], prompt)
    await task
    return LOG.read_text()


@mesh.agent
async def give_up(prompt: str, ctx: Context) -> str:
    try:
        await talk(ctx, ctx.context["lender"], prompt, max_turns=2)
    except Exception as error:
        return f"{error.code} {LOG.read_text()}"
    return "answered"


@mesh.agent
def crowd(_: str) -> list[object]:
    """For a workspace with more files than a function may write."""
    seen: list[object] = [sum(len(files) for _, _, files in os.walk("/state")), Path("/state/d9/f99").read_text()]
    shutil.rmtree("/state/d0")
    try:
        for number in range(501):
            Path(f"/state/new/{number}").write_text("")
    except OSError as error:
        seen += [number, errno.errorcode[error.errno]]
    try:
        os.rename("/state/d9/f99", "/state/moved")
    except OSError:
        seen.append(Path("/state/d9/f99").read_text())
    return seen
