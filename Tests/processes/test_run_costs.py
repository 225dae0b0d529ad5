"""The turns, fsyncs and network round trips of a run on three nodes, summed over all of them."""

import asyncio
import time
import unittest
import uuid

from agent_support import AgentCase
from sdk_support import start_worker
from support import PATIENCE

# isort: split
from meshnode import AgentMesh, Context, flow
from run_costs import Cost, average_cost, metric_sum, round_trips, wait_leaders_spread

RUNS, PARTS = 16, 5
# A run's own start and end take fewer round trips than this, so one more for each part would show.
MANY = 20
HEADER, FORWARDED = "Meshnode-Key-Prefix", "messages_forwarded_total"
ECHO = "{apiVersion: meshnode/v1, kind: Flow, metadata: {name: echo}, spec: {flow: []}}"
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

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        applied = cls.node.command("apply", "-f", "-", input=ECHO)
        assert applied.returncode == 0, applied.stderr
        wait_leaders_spread(cls.nodes)

    def cost(self, agent: str, count: int) -> Cost:
        return average_cost(self.nodes, lambda: self.assertEqual(self.ask(agent, PARTS)["output"], PARTS + 1), count)

    def test_a_run_a_step_and_a_child_take_few_commits(self) -> None:
        (self.mesh.folder / "costs.py").write_text(WORKER)
        start_worker(self.mesh, [self.node], "costs.py")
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

    async def serve(self, node) -> AgentMesh:
        """A client and worker at this node, with agents and a flow that are named after the node."""
        mesh = AgentMesh(data=node.data)

        @mesh.agent(name=f"{node.name}.empty")
        async def empty(value: int) -> int:
            return value + 1

        @mesh.agent(name=f"{node.name}.steps")
        async def steps(value: int, ctx: Context) -> int:
            for _ in range(MANY):
                value = await ctx.step("add", empty, value)
            return value

        @mesh.agent(name=f"{node.name}.children")
        async def children(value: int, ctx: Context) -> int:
            for _ in range(MANY):
                value = await ctx.call(empty, value)
            return value

        await flow.steps(*[empty] * MANY).apply(mesh, f"{node.name}.flow")
        return mesh

    async def assert_stays_home(self, run) -> None:
        """A run that another node leads forwards at least two messages, and nodes forward a few of their own.

        Twelve random keys would pass once in 20,000 tries. Further tries allow for leaders that move.
        """
        deadline = time.monotonic() + PATIENCE / 2
        while time.monotonic() < deadline:
            before = await asyncio.to_thread(metric_sum, self.nodes, FORWARDED)
            for _ in range(12):
                await run()
            if await asyncio.to_thread(metric_sum, self.nodes, FORWARDED) - before < 4:
                return
        self.fail("the runs are led by other nodes")

    async def assert_round_trips(self, client, agent, most, prefix_of=None):
        """A busy machine only adds to the count, so one try within the limit shows what the runs need."""
        deadline, counts = time.monotonic() + PATIENCE / 2, []
        while not counts or (counts[-1] > most and time.monotonic() < deadline):
            before = await asyncio.to_thread(round_trips, self.nodes)
            key = prefix_of and self.prefix(prefix_of) + uuid.uuid4().hex
            self.assertEqual(await client.call(agent, 0, idempotency_key=key), MANY)
            counts.append(await asyncio.to_thread(round_trips, self.nodes) - before)
        print(f"\n{agent}: {counts} round trips", flush=True)
        self.assertLessEqual(counts[-1], most, agent)
        self.assertGreaterEqual(counts[-1], MANY, "every part needs a commit, so something is not counted")

    def prefix(self, node) -> str:
        """Of a flow that calls no worker, and so executes on any node."""
        return node.wait_until(
            "the node suggests a prefix", lambda: node.request("GET", "/v1/agents/echo").headers.get(HEADER)
        )

    def test_a_step_takes_one_round_trip_and_a_call_two_or_twice_that_from_elsewhere(self) -> None:
        async def check(index: int) -> None:
            home, *others = self.nodes[index:] + self.nodes[:index]
            async with await self.serve(home) as mesh, AgentMesh(data=others[0].data) as far:
                await self.assert_stays_home(lambda: mesh.call(f"{home.name}.empty", 0))
                for kind, each in {"steps": 1, "children": 2, "flow": 2}.items():
                    agent = f"{home.name}.{kind}"
                    await self.assert_round_trips(mesh, agent, (each + 1) * MANY - 1)
                    # The worst cases, each with one home: the client's node leads the run, or the third one does.
                    for leader in others[index : index + 1]:
                        await asyncio.to_thread(self.wait_workers, others[0], home)
                        await self.assert_round_trips(far, agent, (2 * each + 1) * MANY - 1, prefix_of=leader)

        for index in range(len(self.nodes)):
            asyncio.run(check(index))

    def wait_workers(self, node, home) -> None:
        for agent in "empty", "steps", "children", "flow":
            path = f"/v1/agents/{home.name}.{agent}"
            node.wait_until(f"{agent} is known", lambda path=path: node.request("GET", path).status == 200)

    def leaders(self) -> dict[int, str]:
        partitions = self.get("/v1/partitions")["partitions"]
        return {each["partition"]: r["node"] for each in partitions for r in each["replicas"] if r["role"] == "leader"}

    def test_a_prefix_names_partitions_of_its_node_and_a_repeat_finds_its_run_anywhere(self) -> None:
        def start(key: str, node) -> str:
            return self.post_run("echo", {"input": 1}, headers={"Idempotency-Key": key}, node=node)["id"]

        for node in self.nodes:

            def names_many_that_it_leads(node=node) -> bool:
                named = {int(index) for _ in range(8) for index in self.prefix(node).split("-")[2].split(".")}
                led = {index for index, leader in self.leaders().items() if leader == node.name}
                return len(named) > 8 and named <= led

            node.wait_until("the prefixes name the node's partitions", names_many_that_it_leads)
            key = self.prefix(node) + uuid.uuid4().hex
            self.assertEqual(len({start(key, each) for each in self.nodes}), 1)
        # The ids of other keys are those of 0.2.0, also if they name no partition that exists.
        self.assertEqual(start("order-42", self.node), "3022ae506b05798e6cab6384ab934faa")
        self.assertEqual(start("near-7c41e9b05d2a-65535.x.70000-1", self.node), "796d70e86e653556f89209bd3f6e3bb8")

    def test_the_command_line_keeps_its_runs_on_its_node(self) -> None:
        async def run() -> None:
            self.succeed(self.nodes[1].command("run", "echo", "hello"))

        asyncio.run(self.assert_stays_home(run))


if __name__ == "__main__":
    unittest.main()
