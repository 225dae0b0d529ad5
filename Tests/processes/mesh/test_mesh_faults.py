"""Three nodes with a wrong clock, a broken link or a frozen member. The tests share one mesh, which is slow to form."""

import json
import signal
import time
import unittest

from fault_support import DAY, WrongClock, apply_flows, ended, metric, seconds, warns
from namespaces import Wire, unavailable
from sdk_support import start_worker
from support import Mesh, MeshCase

# isort: split
from agent_client import list_runs, start_run

WHY_NOT = unavailable()
ORDERS = 8
WORKER = f"""
import asyncio, os
from meshnode import AgentMesh, Context

mesh = AgentMesh()

async def order(gate: str, ctx: Context) -> None:
    async def effect(name: str) -> None:
        with open("effects", "a") as file:
            print(name, ctx.run_id, ctx.attempt, file=file)
        while not os.path.exists(gate):
            await asyncio.sleep(0.05)

    await ctx.step("prepare", effect, "prepare")
    await ctx.step("pay", effect, "pay", once=True)

# Each agent has its own queue of offers.
for number in range({ORDERS}):
    mesh.agent(f"order{{number}}")(order)

@mesh.agent
async def double(number: int) -> int:
    return 2 * number
"""


class MeshFaults(MeshCase):
    @classmethod
    def setUpClass(cls):
        hosts = [None] * 3
        if not WHY_NOT:
            wire = Wire(3)
            cls.addClassCleanup(wire.close)
            hosts = wire.hosts
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.clock = WrongClock(cls.mesh)
        cls.nodes = [
            cls.mesh.create("alpha", host=hosts[0]),
            cls.mesh.join("beta", host=hosts[1]),
            cls.mesh.join("gamma", host=hosts[2], environment=cls.clock.environment),
        ]
        cls.mesh.wait_replicas()
        apply_flows(cls.nodes, same=[], nap={"sleep": "3s"}, waits={"receive": "go", "timeout": 3600})
        (cls.mesh.folder / "orders.py").write_text(WORKER)
        for node in cls.nodes[1:]:
            start_worker(cls.mesh, [node], "orders.py")

    def setUp(self):
        self.mesh.wait_members(3)
        for node in self.nodes:
            node.wait_until(f"{node.name} leads a good share", lambda node=node: self.leaders().count(node.name) >= 50)

    def leaders(self):
        partitions = self.nodes[0].request("GET", "/v1/partitions").json["partitions"]
        return [replica["node"] for each in partitions for replica in each["replicas"] if replica["role"] == "leader"]

    def test_a_clock_that_jumps_is_named_and_moves_no_sleep_timeout_schedule_or_retention(self):
        alpha, _, gamma = self.nodes
        self.addCleanup(self.clock.set, 0)
        began = time.time()
        for number in range(8):
            plan = {"agent": "same", "input": number, "every_ms": 3000, "overlap": "allow"}
            self.assertEqual(gamma.request("PUT", f"/v1/schedules/s{number}", json.dumps(plan)).status, 200)
            self.addCleanup(alpha.request, "DELETE", f"/v1/schedules/s{number}")
        naps, waiting = [], []
        # More than the retention of runs.
        for ahead, word in (30 * DAY, "ahead of"), (-30 * DAY, "behind"):
            self.clock.set(ahead)
            naps += [start_run(node, "nap", {"input": 1}) for node in self.nodes * 2]
            waiting += [start_run(node, "waits", {"input": 1}) for node in self.nodes * 2]
            alpha.wait_until("status names the clock", lambda word=word: warns(alpha, "clock of gamma", word))
            self.assertAlmostEqual(metric(gamma, "meshnode_clock_error_seconds"), ahead, delta=1)
            self.assertAlmostEqual(metric(alpha, "meshnode_clock_error_seconds"), 0, delta=1)
            for run in naps:
                ended(alpha, run)
        self.clock.set(0)
        alpha.wait_until("the warning goes", lambda: not warns(alpha, "clock"))
        self.assertIn("the clock of gamma is", gamma.log.read_text())

        for view in (ended(alpha, run) for run in naps):
            self.assertEqual(view["status"], "completed")
            self.assertTrue(began - 1 < seconds(view["created"]) < seconds(view["ended"]) - 2.5 < time.time(), view)
        self.assertEqual({alpha.request("GET", f"/v1/runs/{run}").json["status"] for run in waiting}, {"running"})
        due = [seconds(run["labels"]["scheduled_for"]) for run in list_runs(alpha, "agent=same")]
        self.assertTrue(began < min(due) <= max(due) < time.time() + 1, due)
        for schedule in alpha.request("GET", "/v1/schedules").json["schedules"]:
            self.assertTrue(began + 4 < schedule["next_ms"] / 1000 < time.time() + 4, schedule)

    @unittest.skipIf(WHY_NOT, f"NOT TESTED HERE: {WHY_NOT}")
    def test_a_link_that_loses_one_direction_is_relayed_and_reported_until_it_heals(self):
        alpha, beta, gamma = self.nodes

        def complete_runs():
            bodies = [{"input": number, "session": f"s{number}"} for number in range(12)]
            runs = [start_run(node, "double", body) for node, body in zip(self.nodes * 4, bodies, strict=True)]
            self.assertEqual([ended(alpha, run)["output"] for run in runs], list(range(0, 24, 2)))
            self.assertLessEqual(set(runs), {run["id"] for run in list_runs(beta, "agent=double")})

        self.addCleanup(alpha.host.heal)
        alpha.host.drop(f"ip saddr {beta.host.address}")
        complete_runs()
        gamma.wait_until("status names the link", lambda: warns(gamma, "link between alpha and beta is broken"))
        alpha.wait_until("status names the relay", lambda: warns(alpha, "gamma relays their traffic"))
        self.assertIn("is degraded", gamma.command("status").stdout)
        self.assertIn("the link to a member is broken", alpha.log.read_text())
        self.assertEqual(metric(alpha, "meshnode_links_broken"), 1)
        self.assertGreater(metric(gamma, "meshnode_frames_relayed_total"), 0)

        alpha.host.heal()
        alpha.wait_until("the warning goes", lambda: not any(warns(node, "link between") for node in self.nodes))
        complete_runs()

    def test_a_node_that_thaws_does_not_execute_the_attempts_that_it_was_offered(self):
        alpha, beta, gamma = self.nodes
        effects = self.mesh.folder / "effects"
        effects.touch()
        runs = []
        # Either of them may be the first to get an offer.
        for frozen in beta, gamma:
            self.mesh.wait_members(3)
            alpha.wait_until("both workers", lambda: alpha.request("GET", "/v1/agents/double").json["workers"] == 2)
            gate = self.mesh.folder / f"{frozen.name}.gate"
            frozen.process.send_signal(signal.SIGSTOP)
            try:
                runs.extend(start_run(alpha, f"order{number}", {"input": str(gate)}) for number in range(ORDERS))
                alpha.wait_until("the other node executes", lambda: all(run in effects.read_text() for run in runs))
            finally:
                frozen.process.send_signal(signal.SIGCONT)
            # By the end of a new run, the node has also dealt with the offers that were waiting for it.
            ended(frozen, start_run(frozen, "double", {"input": 1}))
            gate.touch()
            self.assertEqual({ended(alpha, run)["status"] for run in runs}, {"completed"})
        lines = effects.read_text().splitlines()
        self.assertEqual(sorted(lines), sorted(set(lines)))
        self.assertCountEqual([line.split()[1] for line in lines if line.startswith("pay")], runs)


if __name__ == "__main__":
    unittest.main()
