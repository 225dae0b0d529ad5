"""Runs without a session that write the same file below /state."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from meshnode import AgentMesh, Context, MeshError
from meshnode.testing import FakeNode

FILE = Path("/state/file")


def append(text: str) -> None:
    with open(FILE, "a") as file:
        file.write(text)


def extend(text: str) -> None:
    FILE.write_text((FILE.read_text() if FILE.exists() else "") + text)


def swap(text: str) -> None:
    Path("/state/new").write_text((FILE.read_text() if FILE.exists() else "") + text)
    os.replace("/state/new", FILE)


def append_and_sort(text: str) -> None:
    append(text)
    FILE.write_text("".join(sorted(FILE.read_text())))


def overwrite(text: str) -> None:
    FILE.write_text(text)


@pytest.mark.parametrize("before", ["", "0"])
@pytest.mark.parametrize(
    ("write", "statuses", "after"),
    [
        (append, ["completed", "completed"], "{}abAB"),
        (extend, ["completed", "conflict"], "{}ab"),
        (swap, ["completed", "conflict"], "{}ab"),
        (append_and_sort, ["completed", "conflict"], "{}ab"),
        (overwrite, ["completed", "completed"], "B"),
    ],
)
async def test_a_write_merges_or_conflicts_also_after_a_replay(
    mesh: AgentMesh, write: Callable[[str], None], statuses: list[str], after: str, before: str
) -> None:
    executions: list[str] = []

    @mesh.agent
    async def writer(texts: str, ctx: Context) -> None:
        executions.append(texts)
        await ctx.step("first", write, texts[0])
        await ctx.ask("Go on?")
        await ctx.step("second", write, texts[1])

    async with FakeNode(mesh, park_after=0) as node:
        node.files["writer", None].update({"file": before.encode()} if before else {})
        runs = [await mesh.start("writer", texts) for texts in ("ab", "AB")]
        await asyncio.gather(*(run.wait() for run in runs))
        ends = []
        for run in runs:
            await run.resume("yes")
            try:
                await run.result()
                ends.append("completed")
            except MeshError as error:
                ends.append(error.code)
    assert ends == statuses
    assert len(executions) > len(runs)
    assert node.files["writer", None] == {"file": after.format(before).encode()}


def read() -> str:
    return FILE.read_text() if FILE.exists() else ""


async def in_step(ctx: Context) -> str:
    return await ctx.step("read", read)


async def in_inner_step(ctx: Context) -> str:
    async def outer() -> str:
        return await in_step(ctx)

    return await ctx.step("outer", outer)


async def before_step(ctx: Context) -> str:
    seen = [read()]
    return await ctx.step("use", lambda: seen[0])


async def by_listing(ctx: Context) -> str:
    return await ctx.step("list", lambda: read() if os.listdir("/state") else "")


@pytest.mark.parametrize("before", ["", "0"])
@pytest.mark.parametrize("is_changed", [True, False])
@pytest.mark.parametrize("look", [in_step, in_inner_step, before_step, by_listing])
async def test_a_replay_knows_what_the_run_has_read(
    mesh: AgentMesh, look: Callable[[Context], Awaitable[str]], is_changed: bool, before: str
) -> None:
    executions: list[str] = []

    @mesh.agent
    async def writer(text: str, ctx: Context) -> None:
        executions.append(text)
        seen = await look(ctx)
        if text == "a":
            await ctx.ask("Go on?")
        FILE.write_text(seen + text)

    async with FakeNode(mesh, park_after=0) as node:
        node.files["writer", None].update({"file": before.encode()} if before else {})
        late = await mesh.start("writer", "a")
        await late.wait()
        await node.settle()
        if is_changed:
            await mesh.call("writer", "b")
        await late.resume("yes")
        if is_changed:
            with pytest.raises(MeshError, match="another run has changed /state/file"):
                await late.result()
        else:
            await late.result()
    assert executions.count("a") > 1
    assert node.files["writer", None] == {"file": (before + ("b" if is_changed else "a")).encode()}
