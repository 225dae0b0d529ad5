"""The worker does not hear of a stall that the node detects. The run must still show it, and record nothing false."""

import unittest

from engine_support import EngineCase
from support import wait_until

# With another `ITEM`, the node stalls the run at the interrupted step `hold`. The replay is over by then.
FALLBACK = """
@mesh.agent
async def fallback(text: str, ctx: Context) -> str:
    async def hold(item: str) -> None:
        await until("fallback")

    async def outer() -> str:
        await ctx.step("open", int)
        await until("ask")
        try:
            await asyncio.wait_for(ctx.step("inner", int), 0.2 if ITEM == "pen" else 600)
            return "on time"
        except asyncio.TimeoutError:
            await note("fallback.late")
            return "late"

    async def busy() -> None:
        await ctx.step("open", int)
        await note(f"fallback.{ITEM}")
        await until("busy")

    return (await asyncio.gather(ctx.step("outer", outer), ctx.step("busy", busy), ctx.step("hold", hold, ITEM)))[0]
"""
# Likewise, but the timeout cancels a step in progress.
CANCELED = """
@mesh.agent
async def canceled(text: str, ctx: Context) -> str:
    async def hold(item: str) -> None:
        await until("canceled")

    async def work() -> None:
        await ctx.step("open", int)
        await until("canceled")

    async def limited() -> str:
        try:
            await asyncio.wait_for(ctx.step("work", work), 2 if ITEM == "pen" else 600)
            return "on time"
        except asyncio.TimeoutError:
            return "late"

    return (await asyncio.gather(limited(), ctx.step("hold", hold, ITEM)))[0]
"""
# With another `ITEM`, the node never answers `price`, so the worker holds back the new step `tax`.
HELD = """
@mesh.agent
async def held(text: str, ctx: Context) -> str:
    async def pay() -> None:
        await ctx.step("open", int)
        await (until("never") if ctx.attempt == 1 else ctx.step("tax", int))

    async def buy() -> str:
        await until("buy")
        return await ctx.step("price", str, ITEM)

    return (await asyncio.gather(ctx.step("pay", pay), buy()))[1]
"""


class NodeStalls(EngineCase):
    def wait_steps(self, run, *keys):
        wait_until(f"it has {keys}", lambda: {step["key"] for step in self.view(run)["steps"]} >= set(keys))

    def output_after_correction(self, run, wrong, program):
        wait_until("it has stalled", lambda: self.view(run)["stalled"])
        self.end(wrong)
        self.open(self.view(run)["agent"])
        self.worker(f"ITEM = 'book'\n{program}")
        return self.wait_run(run)["output"]

    def test_a_fallback_value_is_not_recorded(self):
        old = self.worker(f"ITEM = 'book'\n{FALLBACK}")
        run = self.start("fallback")
        self.wait_steps(run, "outer#0", "outer#0/open#0", "busy#0", "busy#0/open#0", "hold#0")
        self.end(old)
        wrong = self.worker(f"ITEM = 'pen'\n{FALLBACK}")
        self.wait_note("fallback.pen")
        self.open("ask")
        self.wait_note("fallback.late")
        self.open("busy")
        self.assertEqual(self.output_after_correction(run, wrong, FALLBACK), "on time")

    def test_the_node_does_not_wait_for_a_step_that_is_canceled_after_the_stall(self):
        old = self.worker(f"ITEM = 'book'\n{CANCELED}")
        run = self.start("canceled")
        self.wait_steps(run, "0/work#0", "0/work#0/open#0", "hold#0")
        self.end(old)
        wrong = self.worker(f"ITEM = 'pen'\n{CANCELED}")
        self.assertEqual(self.output_after_correction(run, wrong, CANCELED), "on time")

    def test_the_node_does_not_wait_for_a_step_whose_new_inner_step_is_held_back(self):
        old = self.worker(f"ITEM = 'book'\n{HELD}")
        run = self.start("held")
        self.wait_steps(run, "pay#0", "pay#0/open#0")
        self.open("buy")
        self.wait_steps(run, "0/price#0")
        self.end(old)
        wrong = self.worker(f"ITEM = 'pen'\n{HELD}")
        self.assertEqual(self.output_after_correction(run, wrong, HELD), "book")


if __name__ == "__main__":
    unittest.main()
