"""A long task: answers each message in the workspace's inbox/, and saves the reply in replies/.

A message's file is named after its order. If ORDERS_LOG names a file, each lookup appends its order to it.
"""

import os
from pathlib import Path

from meshnode import Context, Mesh

INBOX, REPLIES = Path("/state/inbox"), Path("/state/replies")
SYSTEM = "You work in a bicycle shop. Answer the customer in two short sentences, and use only the facts given."
ORDERS = {
    "1041": "The red helmet was shipped with Pelican Post, and arrives on Friday.",
    "1042": "The chain lock is being packed, and will be shipped tomorrow.",
    "1043": "The parcel is at the post office in Mill Street, which keeps it for a week.",
    "1044": "The saddle has arrived, and the refund of 49 euros will be paid on Monday.",
    "1045": "The bicycle is repaired, and can be collected from 9 to 18 on any weekday.",
}

mesh = Mesh()


def read_inbox() -> dict[str, str]:
    return {file.stem: file.read_text().strip() for file in sorted(INBOX.iterdir())}


def look_up(order: str) -> str:
    if log := os.environ.get("ORDERS_LOG"):
        with open(log, "a") as file:
            print(order, file=file)
    return ORDERS.get(order, "There is no such order.")


def save(order: str, reply: str) -> None:
    REPLIES.mkdir(exist_ok=True)
    (REPLIES / f"{order}.txt").write_text(reply)


@mesh.agent
async def replies(ctx: Context) -> str:
    messages = await ctx.step("read the inbox", read_inbox)
    for order, message in messages.items():
        facts = await ctx.step(f"look up order {order}", look_up, order)
        reply = await ctx.chat("support", f"Facts: {facts}\n\nThe customer writes: {message}", system=SYSTEM)
        await ctx.step(f"save {order}.txt", save, order, reply)
    return f"replies/ has {len(list(REPLIES.iterdir()))} files"
