"""The agent's tools. The model sees the name, the docstring and the input type of each function."""

from pydantic import BaseModel, PositiveFloat

from meshnode import Context, Mesh

mesh = Mesh()


class Order(BaseModel):
    item: str
    price: float
    status: str


class Lookup(BaseModel):
    order: int


class Refund(BaseModel):
    order: int
    amount: PositiveFloat


# Replace these tables and `pay` with calls to your own systems.
ORDERS = {
    1042: Order(item="red helmet", price=60, status="shipped, and arrives on Friday"),
    1043: Order(item="city bicycle", price=450, status="lost in the mail"),
}
# The idempotency key of each order's refund.
REFUNDS: dict[int, str] = {}


def find(number: int) -> Order:
    if number not in ORDERS:
        raise LookupError(f"there is no order {number}")
    return ORDERS[number]


async def pay(request: Refund, ctx: Context) -> None:
    # A crash can repeat a step. Given this key, a payment API still pays only once.
    # An order has only one refund. Otherwise several small ones could add up to an amount that needs an approval.
    if REFUNDS.setdefault(request.order, ctx.idempotency_key) != ctx.idempotency_key:
        raise ValueError(f"order {request.order} has already been refunded")
    print(f"paying {request.amount:.2f} for order {request.order} with the key {ctx.idempotency_key}", flush=True)


@mesh.agent
async def order_status(request: Lookup) -> Order:
    """Looks up the item, the price and the status of an order."""
    return find(request.order)


@mesh.agent
async def refund(request: Refund, ctx: Context) -> str:
    """Pays back an amount for an order. Each order can be refunded once."""
    order = await ctx.step("find", find, request.order)
    if request.amount > order.price:
        raise ValueError(f"the order cost only {order.price:.2f}")
    await ctx.step("pay", pay, request, ctx)
    return f"Refunded {request.amount:.2f}."


if __name__ == "__main__":
    mesh.run()
