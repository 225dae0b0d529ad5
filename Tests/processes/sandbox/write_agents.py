"""A worker of test_network_writes.py, whose agents make a model begin its work again."""

from meshnode import Context, Mesh

mesh = Mesh()


async def chat(ctx: Context, text: str) -> str:
    return await ctx.chat(ctx.context["lender"], f"Begin. {text}", tools_of=ctx.context["lender"])


@mesh.agent
async def changing(text: str, ctx: Context) -> str:
    """The tests edit a copy of this function."""
    await ctx.step("prepare", str, 1)
    answer = await ctx.step("work", chat, ctx, text)
    await ctx.ask_human("Is that right?", bool)
    return answer


@mesh.agent
async def insisting(text: str, ctx: Context) -> None:
    async def work() -> None:
        raise ValueError(await chat(ctx, text))

    await (ctx.with_options(retry=2).step("work", work) if ctx.context["durable"] else ctx.step("work", work, retry=2))
