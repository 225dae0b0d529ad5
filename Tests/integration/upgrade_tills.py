"""A worker that keeps the previous release's SDK while test_upgrade_actors.py upgrades its nodes.

Each sale sets a timer and starts a run. The run charges once, sleeps, and calls the actor. Its end is a callback.
The SDK of 0.7.0 can take a stopping node for cut off and interrupt the charge. The run records such a sale as in doubt.
"""

from pathlib import Path

from pydantic import BaseModel

from meshnode import Actor, Context, Mesh, OutcomeUnknown, method

mesh = Mesh()


class Sales(BaseModel):
    sold: list[int] = []
    fired: list[int] = []
    called: list[int] = []
    replied: list[int] = []
    doubted: list[int] = []


@mesh.actor("/tills/python/{name}")
class Till(Actor[Sales]):
    @method
    async def sell(self, number: int) -> int:
        self.state.sold.append(number)
        self.ctx.set_timer(f"timer-{number}", self.me.note("fired", number), after=3)
        self.ctx.start(
            receipt, Sale(till=self.ctx.params["name"], number=number), on_reply=self.me.note("replied", number)
        )
        return len(self.state.sold)

    @method
    async def note(self, field: str, number: int) -> None:
        getattr(self.state, field).append(number)

    @method(readonly=True)
    async def read(self) -> Sales:
        return self.state


class Sale(BaseModel):
    till: str
    number: int


def charge(sale: Sale) -> None:
    with Path("charges").open("a") as file:
        file.write(f"python/{sale.till}/{sale.number}\n")


@mesh.agent(name="python-receipt")
async def receipt(sale: Sale, ctx: Context) -> None:
    try:
        await ctx.step("charge", charge, sale, once=True)
    except OutcomeUnknown:
        await ctx.call(Till.at(sale.till).note("doubted", sale.number))
    await ctx.sleep(3)
    await ctx.call(Till.at(sale.till).note("called", sale.number))
