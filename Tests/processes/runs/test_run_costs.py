"""The turns, fsyncs and network round trips of a run on three nodes, summed over all of them."""

import asyncio
import contextlib
import functools
import time
import unittest
import uuid
from unittest import mock

from agent_support import AgentCase, agent_tool, webhook_tool
from scripted import Call
from sdk_support import start_worker
from support import PATIENCE

# isort: split
from meshnode import AgentMesh, Context, flow
from run_costs import Cost, average_cost, metric_sum, round_trips, wait_leaders_spread

RUNS, PARTS = 16, 5
MIXED = "alpha", "beta", "gamma", "beta", "alpha"
HEADER, FORWARDED = "Meshnode-Key-Prefix", "messages_forwarded_total"
ECHO = "{apiVersion: meshnode/v1, kind: Flow, metadata: {name: echo}, spec: {flow: []}}"
# A busy worker reads the log levels from the store once a second. No run waits for that, but the nodes would count it.
NOTE_LOG_EVENT = "meshnode._mesh._logs.LogPublisher.note"
WORKER = f"""
from unittest import mock

from meshnode import AgentMesh, Context

mock.patch("{NOTE_LOG_EVENT}").start()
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
        cls.enterClassContext(mock.patch(NOTE_LOG_EVENT))
        applied = cls.node.command("apply", "-f", "-", input=ECHO)
        assert applied.returncode == 0, applied.stderr
        # Few partitions spread unevenly, and one for each node is enough.
        wait_leaders_spread(cls.nodes, share=0.01)

    def cost(self, agent: str, count: int) -> Cost:
        return average_cost(self.nodes, lambda: self.assertEqual(self.ask(agent, PARTS)["output"], PARTS + 1), count)

    def test_a_run_a_step_and_a_child_take_few_commits(self) -> None:
        (self.mesh.folder / "costs.py").write_text(WORKER)
        start_worker(self.mesh, [self.node], "costs.py")
        # A busy machine only adds to the counts, by an election or by a step that is no longer short.
        deadline = time.monotonic() + PATIENCE
        while True:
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
            if not excess or time.monotonic() > deadline:
                break
        self.assertEqual(excess, [])
        # A run and each of its parts is synced on a majority. Less would mean that something is not synced or counted.
        for cost, commits in (run, 1), (with_steps, 1 + PARTS), (with_children, 1 + PARTS):
            self.assertGreaterEqual(cost.turns, commits, cost)
            self.assertGreaterEqual(cost.fsyncs, 2 * commits, cost)

    async def serve_at(self, node) -> AgentMesh:
        """A client and worker at this node, with agents that are named after the node. Only alpha's have parts."""
        mesh = AgentMesh(data=node.data)

        @mesh.agent(name=f"{node.name}.empty")
        async def empty(value: int) -> int:
            return value + 1

        @mesh.agent(name=f"{node.name}.tool")
        async def tool(order: dict) -> str:
            return "shipped"

        if node.name != "alpha":
            return mesh

        @mesh.agent(name="alpha.steps")
        async def steps(value: int, ctx: Context) -> int:
            for _ in range(PARTS):
                value = await ctx.step("add", empty, value)
            return value

        def calling(callee: str):
            async def children(value: int, ctx: Context) -> int:
                for _ in range(PARTS):
                    value = await ctx.call(callee, value)
                return value

            return children

        mesh.agent(name="alpha.children")(calling("alpha.empty"))
        mesh.agent(name="alpha.distant")(calling("beta.empty"))
        await flow.steps(*[empty] * PARTS).apply(mesh, "alpha.flow")
        return mesh

    @contextlib.asynccontextmanager
    async def workers(self):
        """One at each node."""
        async with contextlib.AsyncExitStack() as stack:
            meshes = [await stack.enter_async_context(await self.serve_at(node)) for node in self.nodes]
            await flow.steps(*(f"{name}.empty" for name in MIXED)).apply(meshes[0], "mixed")
            expected = {"mixed", "beta.tool", *(f"{name}.empty" for name in self.node_names)}
            expected |= {f"alpha.{kind}" for kind in ("steps", "children", "distant", "flow")}

            def knows_all(node) -> bool:
                return expected <= {agent["name"] for agent in self.get("/v1/agents", node=node)["agents"]}

            for node in self.nodes:
                await asyncio.to_thread(node.wait_until, "the agents are known", lambda node=node: knows_all(node))
            yield meshes

    async def assert_stays_home(self, run, count: int = 12) -> None:
        """A run that another node leads forwards messages, so twelve random keys would pass once in 500,000 tries.

        Further tries allow for leaders that move, and for what nodes forward by themselves: the audit entries of a
        worker's registration, and once a minute each node's question about the latest erasure.
        """
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            before = await asyncio.to_thread(metric_sum, self.nodes, FORWARDED)
            for _ in range(count):
                await run()
            if await asyncio.to_thread(metric_sum, self.nodes, FORWARDED) == before:
                return
        self.fail("the runs are led by other nodes")

    async def assert_round_trips(self, client, agent, needed, leader=None, value=0, output=PARTS) -> None:
        """Other work and a busy machine only add to the count, so one try that reaches it shows what the run needs.

        Once a second, a leader asks about attempts that are older than that. So a slow try may have a few more round
        trips, but never one more for each part.
        """
        deadline, counts = time.monotonic() + PATIENCE, []
        while time.monotonic() < deadline:
            key = leader and await asyncio.to_thread(self.prefix, leader) + uuid.uuid4().hex
            before, began = await asyncio.to_thread(round_trips, self.nodes), time.monotonic()
            self.assertEqual(await client.call(agent, value, idempotency_key=key), output)
            checks = min(int(time.monotonic() - began), PARTS - 1)
            counts.append(await asyncio.to_thread(round_trips, self.nodes) - before)
            if needed <= counts[-1] <= needed + checks:
                return print(f"\n{agent}, led by {leader.name if leader else 'its own key'}: {counts}", flush=True)
        self.fail(f"{agent} should take {needed} round trips, and took {counts}")

    def prefix(self, node) -> str:
        """Of a flow that calls no worker, and so executes on any node."""
        return node.wait_until(
            "the node suggests a prefix", lambda: node.request("GET", "/v1/agents/echo").headers.get(HEADER)
        )

    def test_a_step_takes_one_round_trip_and_a_call_two_or_twice_that_from_elsewhere(self) -> None:
        _, beta, gamma = self.nodes

        async def check() -> None:
            async with self.workers() as meshes:
                for node, mesh in zip(self.nodes, meshes, strict=True):
                    await self.assert_stays_home(functools.partial(mesh.call, f"{node.name}.empty", 0))
                near, far, _ = meshes
                # The empty run pins what a run's own start and end take, so the rest is that of its parts.
                for client, leader, own, factor in (near, None, 2, 1), (far, beta, 6, 2), (far, gamma, 7, 2):
                    await self.assert_round_trips(client, "alpha.empty", own, leader, output=1)
                    for kind, each in {"steps": 1, "children": 2, "flow": 2}.items():
                        await self.assert_round_trips(client, f"alpha.{kind}", own + factor * each * PARTS, leader)

        asyncio.run(check())

    def test_a_call_of_a_worker_on_another_node_takes_four_round_trips(self) -> None:
        alpha, beta, gamma = self.nodes

        async def check() -> None:
            async with self.workers() as (near, far, _):
                await self.assert_round_trips(near, "alpha.distant", 2 + 4 * PARTS)
                await self.assert_round_trips(near, "mixed", 2 + sum(2 if name == "alpha" else 4 for name in MIXED))
                await self.assert_round_trips(far, "alpha.distant", 6 + 4 * PARTS, beta)
                # Neither the parent's node nor the child's leads them, so both forward their command.
                await self.assert_round_trips(far, "alpha.distant", 7 + 5 * PARTS, gamma)
                # Each of the model's two answers takes a turn for its start, and the ledger takes one for their usage.
                model = self.model(lambda request: request.contents("tool") or [Call("delegate", {"order": 7})])
                tool = {**agent_tool("beta.tool"), "parameters": {"type": "object"}}
                agent = await asyncio.to_thread(self.agent, model, tools=[tool])
                await self.assert_round_trips(near, agent, 2 + 2 + 1 + 4, alpha, value="hello", output="shipped")

        asyncio.run(check())

    def calling_agent(self, tool: dict, call) -> str:
        """Its model makes `call(number)` as often as the first message says."""

        def reply(request):
            made = len(request.contents("tool"))
            return [call(made)] if made < int(request.contents("user")[0]) else ["done"]

        return self.agent(self.model(reply), tools=[tool])

    def assert_least(self, limit: int, counter, run) -> None:
        """Other work and a busy machine only add to a counter, so one try within the limit shows what the run needs."""
        deadline, counts = time.monotonic() + PATIENCE, []
        while time.monotonic() < deadline and min(counts, default=limit + 1) > limit:
            before = counter()
            run()
            counts.append(counter() - before)
        self.assertLessEqual(min(counts), limit, counts)

    def test_a_yaml_round_takes_two_round_trips_on_the_leader_of_its_run(self) -> None:
        agent = self.calling_agent(
            webhook_tool(self.webhook("shipped")), lambda number: Call("lookup", {"order": number})
        )
        # Besides the rounds: the start, the first step's start, the finish and the ledger.
        self.assert_least(4 + 2 * 2, lambda: round_trips(self.nodes), lambda: self.ask(agent, "2"))
        for leader in self.nodes:

            def executes_there(leader=leader) -> bool:
                headers = {"Idempotency-Key": self.prefix(leader) + uuid.uuid4().hex}
                return self.post_run(agent, {"input": "1"}, headers=headers)["steps"][0]["node"] == leader.name

            self.node.wait_until(f"a run that {leader.name} leads executes there", executes_there)

    def test_writing_files_and_taking_turns_ask_no_other_leader(self) -> None:
        tool = {"name": "workspace", "type": "builtin"}
        agent = self.calling_agent(tool, lambda number: Call("write", {"path": "notes", "content": str(number)}))
        forwarded = functools.partial(metric_sum, self.nodes, FORWARDED)
        # A run with a workspace asks once whether its store has room.
        self.assert_least(1, forwarded, lambda: self.ask(agent, "4"))
        agent = self.agent(self.model(["done"]))
        for node in self.nodes:
            path = f"/v1/agents/{agent}"
            prefix = node.wait_until(
                "a prefix", lambda node=node, path=path: node.request("GET", path).headers.get(HEADER)
            )

            def turn(session="s", node=node, **options):
                return self.post_run(agent, {"input": "0", "session": session}, node=node, **options)

            self.assert_least(0, forwarded, turn)
            headers, before = {"Idempotency-Key": prefix + uuid.uuid4().hex}, len(self.conversation(agent, "s"))
            self.assertEqual(len({turn(node=each, headers=headers)["id"] for each in self.nodes}), 1)
            self.assertEqual(len(self.conversation(agent, "s")), before + 2)
            turn("other", headers=headers, status=409)

    def test_a_key_that_names_its_session_asks_no_other_leader_and_starts_one_run(self) -> None:
        agent, session = self.agent(self.model(["done"])), "ann/é"
        forwarded = functools.partial(metric_sum, self.nodes, FORWARDED)
        for node in self.nodes:

            async def turn(node=node, session=session) -> None:
                async with AgentMesh(data=node.data) as client:
                    self.assertEqual(await client.call(agent, "go", session=session), "done")

            self.assert_least(0, forwarded, lambda: asyncio.run(turn()))
        asyncio.run(turn(session="x" * 100))  # This name does not fit into a key.
        prefix = self.node.request("GET", f"/v1/agents/{agent}").headers["Meshnode-Session-Key-Prefix"]
        for named in "s", "other", "%zz", "":
            post = functools.partial(self.post_run, agent, headers={"Idempotency-Key": f"{prefix}{named}/1"})
            self.assertEqual(len({post({"input": "go", "session": "s"}, node=each)["id"] for each in self.nodes}), 1)
            post({"input": "go", "session": "other"}, status=409)
            post({"input": "go"}, status=409)

    def test_children_on_other_nodes_keep_their_order_and_every_kind_of_end(self) -> None:
        parent, far = AgentMesh(data=self.nodes[0].data), AgentMesh(data=self.nodes[1].data)
        began = set()

        async def child(kind: str, ctx: Context) -> str:
            began.add(kind)
            if kind == "fails":
                raise ValueError("on purpose")
            if kind == "canceled":
                await ctx.sleep(3600)
            return "x" * 100_000 if kind == "large" else kind

        parent.agent(name="order.near")(child)
        far.agent(name="order.far")(child)
        # The second group has more children than stay in their parent's partition.
        groups = [["a", "b", "large", "c", "fails"], [str(number) for number in range(10)]]

        @parent.agent(name="order.parent")
        async def gather(kinds: list[str], ctx: Context) -> list[int | None]:
            calls = [ctx.call("order.near" if index % 2 else "order.far", kind) for index, kind in enumerate(kinds)]
            ends = await asyncio.gather(*calls, return_exceptions=True)
            return [len(end) if isinstance(end, str) else None for end in ends]

        def check() -> None:
            path = "/v1/agents/order.far"
            self.node.wait_until("the child is known", lambda: self.node.request("GET", path).status == 200)
            for kinds, lengths in zip(groups, [[1, 1, 100_000, 1, None], [1] * 10], strict=True):
                run = self.wait_run(self.start("order.parent", kinds))
                self.assertEqual(run["output"], lengths)
                names = [step["name"] for step in self.get(f"/v1/runs/{run['id']}/steps")["steps"]]
                self.assertEqual(names, (["order.far", "order.near"] * 5)[: len(kinds)])
            run = self.start("order.parent", ["canceled"])
            self.node.wait_until("the child begins", lambda: "canceled" in began)
            self.node.request("POST", f"/v1/runs/{run}/cancel")
            self.wait_run(run, "canceled")
            self.runs("agent=order.far&status=canceled", 1)

        async def serve() -> None:
            async with parent, far:
                await asyncio.to_thread(check)

        asyncio.run(serve())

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
                return len(named) >= min(9, len(led)) and named <= led

            node.wait_until("the prefixes name the node's partitions", names_many_that_it_leads)
            key = self.prefix(node) + uuid.uuid4().hex
            self.assertEqual(len({start(key, each) for each in self.nodes}), 1)
        # The ids of other keys are those of 0.2.0, also if they name no partition that exists.
        self.assertEqual(start("order-42", self.node), "3022ae506b05798e6cab6384ab934faa")
        self.assertEqual(start("near-7c41e9b05d2a-65535.x.70000-1", self.node), "796d70e86e653556f89209bd3f6e3bb8")

    def test_the_command_line_keeps_its_runs_on_its_node(self) -> None:
        async def run() -> None:
            self.succeed(self.nodes[1].command("run", "echo", "hello"))

        async def evaluate() -> None:
            self.succeed(self.nodes[1].command("eval", "echo", cases))

        cases = self.mesh.folder / "cases.jsonl"
        cases.write_text("".join(f'{{"input": {n}, "expect": {{"equals": {n}}}}}\n' for n in range(12)))
        asyncio.run(self.assert_stays_home(run))
        asyncio.run(self.assert_stays_home(evaluate, count=1))


if __name__ == "__main__":
    unittest.main()
