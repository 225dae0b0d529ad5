from pydantic import BaseModel


class Cart(BaseModel):
    items: list[str]


class Payment(BaseModel):
    amount: int


cart, payment = Cart(items=["tea"]), Payment(amount=3)
shipments, shipped, released = [], set(), []
release = released.append


def search(topic):
    return [f"{topic} 1", f"{topic} 2"]


def reserve(cart):
    return cart.items


def ship(reservation, payment, ctx):
    if ctx.idempotency_key not in shipped:
        shipped.add(ctx.idempotency_key)
        shipments.append(reservation)
    return "shipped"


async def check():
    assert printed() == "re: Where is order 7?"

    mesh.agent("summarize")(lambda hit: hit.upper())
    mesh.agent("writer")(lambda notes: ", ".join(notes))
    run = await mesh.start("research", "tides")
    assert (await run.wait()).questions[0].prompt == "Publish?"
    await run.resume(True)
    assert await run.result() == "TIDES 1, TIDES 2"

    run = await mesh.start("order", cart)
    await run.signal("paid", payment)
    assert await run.result() == "shipped"
