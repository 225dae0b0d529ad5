from meshnode import Context, Mesh

# Or "anthropic:NAME", "ollama:NAME", or the name of a model that the mesh serves.
MODEL = "openai:gpt-6-luna"

mesh = Mesh()


def order_status(order: int) -> str:
    """Looks up where an order is."""
    return f"Order {order} left the warehouse today."


@mesh.agent("<agent>")
async def answer(text: str, ctx: Context) -> str:
    """Answers customers' questions."""
    system = "You help the customers of a shop. Answer briefly."
    return await ctx.chat(MODEL, text, system=system, tools=[order_status], history=True)


if __name__ == "__main__":
    mesh.run()
