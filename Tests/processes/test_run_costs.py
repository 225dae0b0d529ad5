"""The turns and fsyncs of a run on three nodes, summed over all of them."""

import unittest

from agent_support import AgentCase
from sdk_support import start_worker

# isort: split
from run_costs import Cost, average_cost, wait_leaders_spread

RUNS, PARTS = 16, 5
WORKER = """
from meshnode import AgentMesh, Context

mesh = AgentMesh()

@mesh.agent
async def empty(value: int) -> int:
    return value + 1

@mesh.agent
async def steps(count: int, ctx: Context) -> int:
    value = 1
    for _ in range(count):
        value = await ctx.step("add", empty, value)
    return value

@mesh.agent
async def children(count: int, ctx: Context) -> int:
    value = 1
    for _ in range(count):
        value = await ctx.call(empty, value)
    return value
"""


class RunCosts(AgentCase):
    node_names = ("alpha", "beta", "gamma")

    def cost(self, agent: str, count: int) -> Cost:
        return average_cost(self.nodes, lambda: self.assertEqual(self.ask(agent, PARTS)["output"], PARTS + 1), count)

    def test_a_run_a_step_and_a_child_take_few_commits(self) -> None:
        (self.mesh.folder / "costs.py").write_text(WORKER)
        start_worker(self.mesh, [self.node], "costs.py")
        wait_leaders_spread(self.nodes)
        # A busy machine only adds to the counts, by an election or by a step that is no longer short.
        for _ in range(3):
            run = self.cost("empty", RUNS)
            with_steps, with_children = (self.cost(agent, RUNS // 4) for agent in ("steps", "children"))
            step, child = (with_steps - run) / PARTS, (with_children - run) / PARTS
            print(f"\nan empty run: {run}\na step: {step}\na child: {child}", flush=True)
            limits = {
                "turns of an empty run": (run.turns, 4),
                "fsyncs of an empty run": (run.fsyncs, 16),
                "turns of a step": (step.turns, 1),
                "turns of a child": (child.turns, 5),
            }
            excess = [
                f"{name}: {found:.2f} > {limit}" for name, (found, limit) in limits.items() if round(found, 1) > limit
            ]
            if not excess:
                break
        self.assertEqual(excess, [])
        # A run and each of its parts is synced on a majority. Less would mean that something is not synced or counted.
        for cost, commits in (run, 1), (with_steps, 1 + PARTS), (with_children, 1 + PARTS):
            self.assertGreaterEqual(cost.turns, commits, cost)
            self.assertGreaterEqual(cost.fsyncs, 2 * commits, cost)


if __name__ == "__main__":
    unittest.main()
