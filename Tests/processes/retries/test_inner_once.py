"""A Python step executes again and takes another path to its inner `once` step. Only a real node shows the stall."""

import unittest

from agent_support import AgentCase
from sdk_support import sockets, spawn_python
from support import PATIENCE, wait_until

WORKER = """
import os
from meshnode import Context, Mesh

mesh = Mesh()

def refund() -> None:
    with open("refunds", "a") as file:
        print("refund", file=file)

@mesh.agent
async def shop(text: str, ctx: Context) -> None:
    async def pay() -> None:
        await ctx.step("refund", refund, once=True)

    async def outer() -> None:
        if ctx.attempt == 1:
            await pay()
            os._exit(0)
        await ctx.step("fallback", pay)

    await ctx.step("outer", outer)

mesh.run()
"""


class InnerOnce(AgentCase):
    def test_the_run_stalls_although_the_step_around_the_new_one_cannot_end(self):
        (self.mesh.folder / "shop.py").write_text(WORKER)
        first = spawn_python(self.mesh, "shop.py", MESHNODE_NODE=sockets([self.node]))
        wait_until("the worker is attached", lambda: self.get("/v1/workers")["workers"])
        run = self.start("shop")
        self.assertEqual(first.process.wait(PATIENCE), 0)
        spawn_python(self.mesh, "shop.py", MESHNODE_NODE=sockets([self.node]))
        stall = wait_until("the run stalls", lambda: self.get(f"/v1/runs/{run}")["stalled"])
        self.assertEqual(stall["step"], "outer#0/refund#0")
        self.assertIn("it is marked 'once', so it was not executed again", stall["reason"])
        self.assertEqual((self.mesh.folder / "refunds").read_text(), "refund\n")


if __name__ == "__main__":
    unittest.main()
