"""The worker of test_worker_files.py. A prompt is the rounds of calls that `sandbox_support.obey` makes."""

import asyncio
import os
from pathlib import Path

from meshnode import Context, Mesh

mesh = Mesh()
STATE = Path("/state")


def append(path: str, text: str) -> str:
    """Appends to a file, and returns all of it."""
    with (STATE / path).open("a") as file:
        file.write(text)
    return (STATE / path).read_text()


def remove(path: str) -> str:
    """Deletes a file."""
    (STATE / path).unlink()
    return "removed"


async def until_exists(name: str) -> None:
    """The test creates the file in the worker's directory."""
    while not Path(name).exists():
        await asyncio.sleep(0.05)


@mesh.agent
async def reporter(name: str, ctx: Context) -> list[str]:
    seen = sorted(os.listdir(STATE))
    if name == "hand-over":
        await ctx.continue_as_new("successor")
    await ctx.step("first", append, f"{name}.md", "step ")
    append(f"{name}.md", "function")
    if "old" in seen:
        remove("old")
    if name.startswith("fail") and not Path(f"fixed-{name}").exists():
        raise RuntimeError("as planned")
    if name == "continue":
        await ctx.continue_as_new("again")
    return seen


@mesh.agent
async def talker(prompt: str, ctx: Context) -> str:
    lender = ctx.context["lender"]
    options = {"tools_of": lender} if ctx.context.get("borrows", True) else {}
    options["steer"] = ctx.context.get("steer", False)
    return await ctx.chat(lender, prompt, tools=[append, remove], history=ctx.context.get("history", True), **options)


@mesh.agent
async def racer(prompt: str, ctx: Context) -> str:
    """The function and a step beside its chat append to one file. The step is slower in a replay."""
    wrote, go = f"wrote-{ctx.session}", f"go-{ctx.session}"

    async def fetch() -> None:
        if Path(wrote).exists():
            await until_exists(go)
        append("log", "step")
        Path(wrote).touch()
        await until_exists(go)

    append("log", "function ")
    append("task", "text")
    lender = ctx.context["lender"]
    await asyncio.gather(ctx.chat(lender, prompt, tools_of=lender, history=True), ctx.step("fetch", fetch))
    return (STATE / "log").read_text()
