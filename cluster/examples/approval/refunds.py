"""An approval: a large refund waits for a person, and holds no worker while it does.

    meshnode dev cluster/examples/approval
    meshnode run refund --input '{"order": 1042, "amount": 250}'

At a terminal, that command asks you. With --detach, answer later: meshnode runs resume RUN --approve
"""

from datetime import timedelta

from pydantic import BaseModel, PositiveFloat

from meshnode import Context, Mesh, QuestionExpired

APPROVAL_ABOVE = 100

mesh = Mesh()


class Refund(BaseModel):
    order: int
    amount: PositiveFloat


async def pay(request: Refund, ctx: Context) -> None:
    # A crash can repeat a step. Given this key, a payment API still pays only once.
    print(f"paying {request.amount:.2f} for order {request.order} with the key {ctx.idempotency_key}", flush=True)


@mesh.agent
async def refund(request: Refund, ctx: Context) -> str:
    """Refunds an order. Large amounts need an approval."""
    if request.amount > APPROVAL_ABOVE:
        question = f"Refund {request.amount:.2f} for order {request.order}?"
        try:
            answer = await ctx.ask(question, bool, timeout=timedelta(days=3))
        except QuestionExpired:
            return "Nobody answered within three days."
        if not answer.value:
            return f"Rejected by {answer.by or 'a reviewer'}: {answer.comment or 'no reason given'}"
    await ctx.step("pay", pay, request, ctx)
    return f"Refunded {request.amount:.2f}."


if __name__ == "__main__":
    mesh.run()
