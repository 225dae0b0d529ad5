"""What a type checker makes of `ctx.step` and `ctx.call`. The lint runs mypy on it, and nothing executes it.

An `ignore` that is not needed is an error, so each one asserts that its line is refused.
"""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import date
from typing import Any

from openai import AsyncOpenAI
from openai.types.chat import ChatCompletion
from typing_extensions import assert_type

from meshnode import AgentMesh, BlockingContext, Context, Retry

mesh = AgentMesh(keep_types=True)


@dataclass
class Page:
    text: str


async def fetch(url: str, *, limit: int = 1) -> Page:
    return Page(url[:limit])


def count(text: str) -> int:
    return len(text)


@mesh.agent
async def double(number: int) -> int:
    return 2 * number


@mesh.agent("pages.title")
async def title(page: Page, ctx: Context) -> str:
    return page.text


@mesh.agent
def measure(ctx: BlockingContext, page: Page) -> float:
    return len(page.text)


@mesh.agent
async def latest(ctx: Context) -> Page:
    return Page("")


@mesh.agent
async def spell(word: str, *, ctx: Context) -> AsyncIterator[str]:
    yield word


async def steps(ctx: Context, client: AsyncOpenAI) -> None:
    assert_type(await ctx.step("a", fetch, "url", limit=2), Page)
    assert_type(await ctx.step("a", count, "text"), int)
    assert_type(await ctx.step("a", fetch, "url", limit=2, retry=3), Page)
    assert_type(await ctx.step("a", fetch, url="url", retry=Retry(), once=False), Page)
    assert_type(await ctx.step("a", count, "text", once=True), int)
    assert_type(await ctx.step("a", str, "2030-01-02", returns=date), date)
    assert_type(await ctx.step("a", client.chat.completions.create, model="m", messages=[]), ChatCompletion)
    assert_type(await ctx.step("a", client.chat.completions.create, model="m", messages=[], retry=3), ChatCompletion)
    await ctx.step("a", fetch, 1)  # type: ignore[call-overload]
    await ctx.step("a", fetch)  # type: ignore[call-overload]
    await ctx.step("a", fetch, "url", nope=3)  # type: ignore[call-arg]
    await ctx.step("a", fetch, 1, retry=3)  # type: ignore[arg-type]
    await ctx.step("a", count, "text", retry="often")  # type: ignore[call-arg, arg-type]


async def options(ctx: Context) -> None:
    assert_type(await ctx.with_options(timeout=5, retry=3, undo=print).step("a", fetch, "url", limit=2), Page)
    assert_type(ctx.blocking.with_options(retry=Retry()).step("a", count, "text"), int)
    assert_type(await ctx.receive("page", Page, timeout=5), Page)
    assert_type(ctx.blocking.receive("anything"), Any)
    assert_type(await ctx.patched("a"), bool)
    await ctx.with_options(timeout=5).step("a", fetch, 1)  # type: ignore[call-overload]
    ctx.with_options(timeout=5).call(double, 2)  # type: ignore[attr-defined]


async def calls(ctx: Context) -> None:
    assert_type(await ctx.call(double, 2, timeout=5), int)
    assert_type(await ctx.call(title, Page("")), str)
    assert_type(await ctx.call(measure, Page("")), float)
    assert_type(await ctx.call(latest), Page)
    assert_type(await ctx.call(spell, "word"), Any)
    assert_type(await ctx.call("remote", {"any": "input"}), Any)
    assert_type(await ctx.call("remote", returns=list[Page]), list[Page])
    assert_type(await ctx.call(double, 2, returns=float), float)
    await ctx.call(double, "wrong")  # type: ignore[arg-type]
    await ctx.call(title, 1)  # type: ignore[arg-type]
    await ctx.call(double)  # type: ignore[arg-type]
    await ctx.call(latest, 1)  # type: ignore[arg-type]
    await ctx.call("remote", sesion="a")  # type: ignore[call-overload]


def blocking(ctx: BlockingContext) -> None:
    assert_type(ctx.step("a", fetch, "url"), Page)
    assert_type(ctx.step("a", count, "text", retry=2), int)
    assert_type(ctx.call(title, Page("")), str)
    ctx.step("a", count, 1)  # type: ignore[call-overload]
    ctx.call(double, "wrong")  # type: ignore[arg-type]


async def chats(ctx: Context, blocking: BlockingContext) -> None:
    assert_type(await ctx.chat("small", "Hi", tools=[fetch, count], history=True), str)
    assert_type(await ctx.chat("small", [{"role": "user", "content": "Hi"}], returns=Page), Page)
    assert_type(blocking.chat("small", "Hi", returns=list[Page]), list[Page])
    await ctx.chat("small", 7)  # type: ignore[call-overload]
    await ctx.chat("small", "Hi", tool=fetch)  # type: ignore[call-overload]
