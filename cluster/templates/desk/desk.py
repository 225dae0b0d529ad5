"""A support desk. Each conversation is an actor, which the pages of its customer and of the staff call directly."""

from typing import Annotated, Literal

from pydantic import BaseModel, Field, PositiveInt

from meshnode import Actor, Context, Mesh, MeshError, Table, method

# Or "openai:NAME", "anthropic:NAME", or the name of a model that the mesh serves.
MODEL = "ollama:qwen3.5:4b"

Role = Literal["customer", "staff", "desk"]

mesh = Mesh()


class Message(BaseModel):
    number: int
    by: Role
    text: str


class Refund(BaseModel):
    number: int
    amount: int


class Case(BaseModel):
    count: int = 0
    refund: Refund | None = None  # It waits for the staff's decision.


class Page(BaseModel):
    messages: list[Message]
    refund: Refund | None


@mesh.actor("/conversations/{customer}", user="customer/{customer}")
class Conversation(Actor[Case]):
    messages = Table(int, Message)

    @method(browser=True, readonly=True)
    async def page(self, before: int | None = None) -> Page:
        rows = await self.messages.list(before=before, reverse=True, limit=50)
        return Page(messages=[message for _, message in reversed(rows)], refund=self.state.refund)

    @method(browser=True)
    async def post(self, text: Annotated[str, Field(min_length=1, max_length=2000)]) -> None:
        self.add(self.role(), text)

    @method(browser=True, readonly=True)
    async def typing(self) -> None:
        self.ctx.emit("typing", self.role(), keep=False)

    @method(browser=True)
    async def request_refund(self, amount: Annotated[PositiveInt, Field(le=10_000)]) -> None:
        if self.state.refund:
            raise MeshError("refund_open", "a refund already waits for a decision")
        self.set_refund(Refund(number=self.state.count + 1, amount=amount), f"A refund of ${amount} was requested.")

    @method(browser=True)
    async def decide(self, number: int, approve: bool) -> None:
        """`number` names the request that the page has shown, so a late click cannot approve a newer one."""
        self.require_staff()
        if (refund := self.state.refund) is None or refund.number != number:
            raise MeshError("refund_closed", "this refund has already been decided")
        self.set_refund(None, f"The refund of ${refund.amount} was {'approved' if approve else 'declined'}.")
        if approve:
            # A turn can run twice, so a payment belongs in a run. The run starts only if this turn commits.
            self.ctx.start(payout, refund.amount, on_reply=self.me.paid(refund), on_error=self.me.unpaid(refund))

    @method(browser=True)
    async def draft(self) -> str:
        """Returns the id of a run. Its user is the member of staff, so the customer cannot read it."""
        self.require_staff()
        history = "\n".join(message.model_dump_json() for message in (await self.page()).messages)
        return self.ctx.start(drafter, history, user=self.ctx.caller.user)

    async def paid(self, refund: Refund) -> None:
        self.add("desk", f"The refund of ${refund.amount} was paid.")

    async def unpaid(self, refund: Refund) -> None:
        self.add("desk", f"The payment of ${refund.amount} has failed. Our staff will look into it.", needs_staff=True)

    def role(self) -> Role:
        # The backend has put the claims into the token, and a page cannot change them.
        return "staff" if self.ctx.caller.claims.get("role") == "staff" else "customer"

    def require_staff(self) -> None:
        if self.role() != "staff":
            raise MeshError("staff_only", "only staff may do this")

    def set_refund(self, refund: Refund | None, text: str) -> None:
        self.state.refund = refund
        self.ctx.emit("refund", refund)
        self.add("desk", text)

    def add(self, by: Role, text: str, needs_staff: bool = False) -> None:
        self.state.count += 1
        message = Message(number=self.state.count, by=by, text=text)
        self.messages.put(message.number, message)
        self.ctx.emit("message", message)
        # Only a reply of the staff takes a conversation out of the inbox.
        if by != "desk" or self.state.refund or needs_staff:
            is_waiting = by != "staff" or self.state.refund is not None
            self.ctx.send(Inbox.at("support").mark(self.ctx.params["customer"], is_waiting))


class Empty(BaseModel):
    pass


@mesh.actor("/inboxes/{team}")
class Inbox(Actor[Empty]):
    """The conversations that wait for the staff. Only their tokens reach it."""

    waiting = Table(str, bool)

    @method(browser=True, readonly=True)
    async def customers(self) -> list[str]:
        return [customer for customer, _ in await self.waiting.list()]

    @method
    async def mark(self, customer: str, is_waiting: bool) -> None:
        if is_waiting:
            self.waiting.put(customer, True)
        else:
            self.waiting.delete(customer)
        self.ctx.emit("waiting" if is_waiting else "answered", customer)


@mesh.agent
async def drafter(history: str, ctx: Context) -> str:
    """Drafts a reply, which a member of staff can edit and send."""
    return await ctx.chat(MODEL, history, system="Draft a short, friendly reply of the staff. Promise no refund.")


def pay(user: str | None, amount: int, key: str) -> None:
    """Replace this with a call to your payment service. Pass it `key`, since a crash can repeat the call."""
    print(f"paid ${amount} to {user} with the key {key}", flush=True)


@mesh.agent
async def payout(amount: int, ctx: Context) -> None:
    """Pays a refund that the staff has approved."""
    await ctx.step("pay", pay, ctx.user, amount, ctx.run_id)
