"""Tickets that a cart holds for 15 minutes. Restate's tour solves the same task with virtual objects.

    meshnode dev cluster/examples/tickets
    meshnode run add_ticket '{"user": "ann", "ticket": "7A"}'
    meshnode run check_out ann

A turn never waits for another actor or for a payment, so the two operations that wait are runs.
"""

from typing import Literal

from pydantic import BaseModel

from meshnode import Actor, Context, Mesh, method

PRICE, HOLD_SECONDS = 40, 15 * 60

mesh = Mesh()


class Seat(BaseModel):
    status: Literal["free", "reserved", "sold"] = "free"


@mesh.actor("/tickets/{id}")
class Ticket(Actor[Seat]):
    @method
    async def reserve(self) -> bool:
        if self.state.status != "free":
            return False
        self.state.status = "reserved"
        return True

    @method
    async def end_reservation(self, is_sold: bool) -> None:
        if self.state.status == "reserved":
            self.state.status = "sold" if is_sold else "free"


class Held(BaseModel):
    tickets: list[str] = []


@mesh.actor("/carts/{user}")
class Cart(Actor[Held]):
    @method
    async def hold(self, ticket: str) -> None:
        self.state.tickets.append(ticket)
        self.ctx.set_timer(ticket, self.me.expire(ticket), after=HOLD_SECONDS)

    @method
    async def take_all(self) -> list[str]:
        tickets, self.state.tickets = self.state.tickets, []
        for ticket in tickets:
            self.ctx.cancel_timer(ticket)
        return tickets

    async def expire(self, ticket: str) -> None:
        self.state.tickets.remove(ticket)
        self.ctx.send(Ticket.at(ticket).end_reservation(is_sold=False))


class Wish(BaseModel):
    user: str
    ticket: str


@mesh.agent
async def add_ticket(wish: Wish, ctx: Context) -> bool:
    """Puts a ticket into the user's cart, if it is free."""
    if is_reserved := await ctx.call(Ticket.at(wish.ticket).reserve()):
        await ctx.call(Cart.at(wish.user).hold(wish.ticket))
    return is_reserved


@mesh.agent
async def check_out(user: str, ctx: Context) -> bool:
    """Buys the tickets in the user's cart. If the payment is declined, they go back into the cart."""
    if not (tickets := await ctx.call(Cart.at(user).take_all())):
        return False
    is_paid = await ctx.step("pay", pay, user, PRICE * len(tickets), ctx)
    await ctx.step("mail", print, f"to {user}: your payment {'has arrived' if is_paid else 'was declined'}")
    for ticket in tickets:
        await ctx.call(Ticket.at(ticket).end_reservation(is_sold=True) if is_paid else Cart.at(user).hold(ticket))
    return is_paid


def pay(user: str, amount: int, ctx: Context) -> bool:
    """Stands in for a payment service, which declines more than 100."""
    print(f"charging {user} {amount} with the key {ctx.idempotency_key}")
    return amount <= 100


if __name__ == "__main__":
    mesh.run()
