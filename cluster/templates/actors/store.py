"""A small shop. Each item's stock and each user's cart is an actor, which handles one message at a time."""

from typing import Literal

from pydantic import BaseModel, PositiveInt

from meshnode import Actor, Context, Mesh, MeshError, method

# Or "openai:NAME", "anthropic:NAME", or the name of a model that the mesh serves.
MODEL = "ollama:qwen3.5:4b"
REMINDER_SECONDS = 3600

Item = Literal["tea", "coffee", "cocoa"]

mesh = Mesh()


class Shelf(BaseModel):
    count: int = 0


@mesh.actor("/stock/{item}")
class Stock(Actor[Shelf]):
    @method
    async def restock(self, count: PositiveInt) -> int:
        self.state.count += count
        return self.state.count

    @method
    async def reserve(self, count: PositiveInt) -> None:
        if count > self.state.count:
            # A MeshError is a refusal, which goes to the sender. Any other exception is retried.
            raise MeshError("sold_out", f"only {self.state.count} left")
        self.state.count -= count


class Basket(BaseModel):
    items: dict[Item, int] = {}
    """What the stock has reserved for this cart."""
    waiting: int = 0
    """The number of reservations that the stock has not answered yet."""
    unavailable: list[Item] = []


@mesh.actor("/carts/{user}")
class Cart(Actor[Basket]):
    @method
    async def add(self, item: Item, count: PositiveInt = 1) -> None:
        """Asks the stock for an item. Show the cart to see whether it was available."""
        self.state.waiting += 1
        # The new state, the message and the timer are stored together, or not at all.
        reservation = Stock.at(item).reserve(count)
        self.ctx.send(reservation, on_reply=self.me.reserved(item, count), on_error=self.me.refused(item))
        self.ctx.set_timer("reminder", self.me.remind(), after=REMINDER_SECONDS)

    @method
    async def remove(self, item: Item) -> None:
        """Takes an item out of the cart."""
        if item not in self.state.items:
            raise MeshError("not_in_cart", f"the cart has no {item}")
        self.ctx.send(Stock.at(item).restock(self.state.items.pop(item)))

    @method
    async def show(self) -> Basket:
        """Lists the items in the cart, and those that were unavailable."""
        return self.state

    @method
    async def check_out(self) -> dict[Item, int]:
        """Buys the items in the cart, and returns them."""
        if self.state.waiting:
            raise MeshError("not_ready", "an item is still being reserved", hint="try again")
        if not (bought := self.state.items):
            raise MeshError("empty_cart", "the cart is empty")
        self.state = Basket()
        self.ctx.cancel_timer("reminder")
        return bought

    # Callbacks and timers need no @method. Without it, no caller can invoke them.

    async def reserved(self, item: Item, count: int) -> None:
        self.state.waiting -= 1
        self.state.items[item] = self.state.items.get(item, 0) + count
        self.state.unavailable = [each for each in self.state.unavailable if each != item]

    async def refused(self, item: Item) -> None:
        self.state.waiting -= 1
        self.state.unavailable = sorted({*self.state.unavailable, item})

    async def remind(self) -> None:
        if self.state.items:
            # A turn can run twice, so a mail belongs in a run. The run starts only if this turn commits.
            self.ctx.start(reminder, self.ctx.params["user"])


def send_mail(user: str, text: str) -> None:
    """Replace this with a call to your mail service."""
    print(f"to {user}: {text}", flush=True)


@mesh.agent
async def reminder(user: str, ctx: Context) -> None:
    """Tells a user what is still in the cart."""
    basket = await ctx.call(Cart.at(user).show())
    if basket.items:
        await ctx.step("mail", send_mail, user, f"Your cart still has {' and '.join(basket.items)}.")


@mesh.agent
async def clerk(text: str, ctx: Context) -> str:
    """Helps a customer to fill the cart that is named like the session."""
    if ctx.session is None:
        raise MeshError("no_session", "the session names the customer", hint="pass --session NAME")
    # The code chooses the cart, and the model only the arguments.
    cart = Cart.at(ctx.session)
    system = "You help a customer of a shop. After you add an item, check the cart. Answer briefly."
    return await ctx.chat(
        MODEL, text, system=system, tools=[cart.add, cart.remove, cart.show, cart.check_out], history=True
    )


if __name__ == "__main__":
    mesh.run()
