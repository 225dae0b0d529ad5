"""A team's functions that reach another agent only in a continuation, or only while they are undone."""

from meshnode import Context, Mesh

mesh = Mesh()


@mesh.agent
async def continuing(order: dict[str, str], ctx: Context) -> str:
    if "continued" not in order:
        await ctx.continue_as_new({**order, "continued": "yes"})
    return str(await ctx.call(order["agent"], order["text"]))


@mesh.agent(undo_on_failure=True)
async def undoing(order: dict[str, str], ctx: Context) -> str:
    async def undo(receipt: str) -> None:
        await ctx.call(order["agent"], order["text"])

    await ctx.with_options(undo=undo).step("book", lambda: "receipt")
    raise ValueError("sold out")
