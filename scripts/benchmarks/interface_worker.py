"""The Python worker of scripts/bench interfaces. interface_sdk.ts and TimedOperations.swift have the same code."""

from collections.abc import AsyncIterator

from pydantic import BaseModel

from meshnode import Actor, Context, Mesh, Table, method

mesh = Mesh()


class Order(BaseModel):
    id: int
    customer: str
    note: str
    price: float
    paid: bool
    tags: list[str]


class Orders(BaseModel):
    orders: list[Order] = []


class Book(Orders):
    count: int = 0


@mesh.actor("/python-books/{shelf}/{key}")
class PythonBook(Actor[Book]):
    rows = Table(int, Order)

    @method
    async def echo(self, orders: list[Order]) -> list[Order]:
        return orders

    @method
    async def save(self, orders: list[Order]) -> int:
        self.state.orders = orders
        return len(self.state.orders)

    @method
    async def touch(self) -> int:
        self.state.count += 1
        return self.state.count

    @method
    async def insert(self, orders: list[Order]) -> int:
        for order in orders:
            self.rows.put(order.id, order)
        return len(orders)

    @method(readonly=True)
    async def select(self) -> list[Order]:
        return [order for _, order in await self.rows.list(limit=1000)]


@mesh.agent(name="python-echo")
async def echo(given: Orders) -> Orders:
    return given


@mesh.agent(name="python-steps")
async def steps(given: Orders, ctx: Context) -> Orders:
    async def keep(order: Order) -> Order:
        return order

    return Orders(orders=[await ctx.step("keep", keep, order) for order in given.orders])


@mesh.agent(name="python-stream")
async def stream(given: Orders) -> AsyncIterator[str]:
    for order in given.orders:
        yield order.note


@mesh.agent(name="python-talk")
async def talk(text: str, ctx: Context) -> str:
    await ctx.history()
    return text


if __name__ == "__main__":
    mesh.run()
