"""A test case with a worker whose payments fail as their input says."""

import json
from typing import Any

from retry_support import RetryCase

# isort: split
import agent_client

# An order is `TAG.ITEM.FAULT`. A fault is a step that fails and how often, such as `ship2`, or else `ok`.
AGENTS = """
from collections import Counter
from meshnode import Retry

tries = Counter()

def fails(order: str, step: str) -> bool:
    tries[order, step] += 1
    fault = order.split(".")[2]
    return fault[:-1] == step and tries[order, step] <= int(fault[-1])

@mesh.agent
async def pay(order: str, ctx: Context) -> str:
    async def enter(step: str) -> None:
        if fails(order, step):
            await note(f"{order}.failed.{ctx.idempotency_key}")
            raise ValueError("it is down")
        await note(f"{order}.{step}.{ctx.idempotency_key}")
        if fails(order, step + "hang"):
            await asyncio.Event().wait()

    async def refund(_: None) -> None:
        await note(f"{order}.refund.")

    await ctx.step("check", enter, "check")
    limit = 0.3 if "chargehang" in order else None
    charging = ctx.with_options(timeout=limit, undo=refund if order.startswith("undo") else None)
    await charging.step("charge", enter, "charge", once=True)
    await ctx.step("ship", enter, "ship")
    return order

@mesh.agent
async def nested(order: str, ctx: Context) -> str:
    return await ctx.call(pay, order)

@mesh.agent
async def count(order: str) -> int:
    tries[order] += 1
    return tries[order]

@mesh.agent
async def traversing(job: dict, ctx: Context) -> list:
    retry = Retry(job["attempts"], delay=0)
    return await ctx.traverse(job["orders"], job["agent"], retry=retry, concurrency=job["lanes"])
"""


def call(order: str, agent: Any = "pay") -> list[Any]:
    return [{"map": json.dumps(order)}, agent]


def retry(flow: Any, attempts: int = 3, **fields: Any) -> dict[str, Any]:
    return {"retry": flow, **policy(attempts), **fields}


def policy(attempts: int) -> dict[str, Any]:
    return {"max_attempts": attempts, "initial_delay_seconds": 0}


class TryCase(RetryCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.payer = cls.worker(AGENTS)

    def define(self, name: str, kind: str = "Flow", **spec: Any) -> str:
        document = {"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        agent_client.apply(self.nodes, name, json.dumps(document))
        return name

    def entries(self, tag: str) -> list[tuple[str, str, str]]:
        """The order, the step and the idempotency key of each note."""
        return [tuple(note.rsplit(".", 2)) for note in self.notes(tag)]

    def done(self, tag: str) -> list[str]:
        """The completed steps, as `ITEM STEP`."""
        return [f"{order.split('.')[1]} {step}" for order, step, _ in self.entries(tag) if step != "failed"]
