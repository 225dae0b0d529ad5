"""A step of an active run decodes no stored record. A debug node also checks each record that it keeps."""

import unittest

from agent_support import AgentCase
from sdk_support import start_worker

STEPS = 4
WORKER = """
import asyncio
from meshnode import AgentMesh, Context

mesh = AgentMesh()

@mesh.agent
async def leaf(value: int, ctx: Context) -> None:
    await ctx.step("nothing", lambda: None)

@mesh.agent(max_concurrency=2)
async def varied(count: int, ctx: Context) -> int:
    async def slow() -> None:
        await asyncio.sleep(0.06)
        ctx.report_usage(tokens_in=1, tokens_out=2, cost=0.1, model="small")

    async def broken() -> None:
        raise ValueError("broken")

    for number in range(count):
        await asyncio.gather(ctx.step("short", abs, number), ctx.step("slow", slow), ctx.call(leaf, number))
        await ctx.step("once", abs, number, once=True)
        await ctx.sleep(0.001)
        try:
            await ctx.step("broken", broken)
        except Exception:
            pass
    return count

@mesh.agent
async def asking(count: int, ctx: Context) -> int:
    await ctx.ask_human("Go on?", bool)
    return sum([await ctx.step("short", abs, 1) for _ in range(count)])
"""


class Decoding(AgentCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        (cls.mesh.folder / "decoding.py").write_text(WORKER)
        start_worker(cls.mesh, [cls.node], "decoding.py")

    def decoded(self) -> float:
        lines = self.node.request("GET", "/metrics").body.decode().splitlines()
        (line,) = (line for line in lines if line.startswith("meshnode_run_records_decoded_total "))
        return float(line.split()[1])

    def test_no_step_decodes_a_record_for_its_caller_or_a_reader(self) -> None:
        before = self.decoded()
        self.assertEqual(self.ask("varied", STEPS, labels={"shop": "north"})["output"], STEPS)
        self.assertEqual(self.decoded(), before)

        run = self.start("varied", STEPS, session="s")
        self.assertGreater(len(list(self.events(run))), 6 * STEPS)
        self.assertEqual(self.wait_run(run)["output"], STEPS)
        self.assertEqual(self.decoded(), before)

    def test_a_restarted_node_decodes_a_record_only_until_its_next_turn(self) -> None:
        run = self.ask("asking", 5 * STEPS, status="input_required")
        self.mesh.restart(self.nodes)
        self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        self.assertEqual(self.wait_run(run["id"])["output"], 5 * STEPS)
        self.assertIn(self.decoded(), range(1, STEPS + 1))


if __name__ == "__main__":
    unittest.main()
