"""`kind: Worker`: the mesh starts, scales and replaces processes that use the Python SDK."""

import sys
import unittest

from serving_support import ServingCase
from support import ROOT

# isort: split
import agent_client

PROGRAM = """
import asyncio, os
from meshnode import AgentMesh, Context

mesh = AgentMesh(slots=1)

async def wait_for(gate):
    with open(gate + ".began", "a") as began:
        began.write("x")
    while not os.path.exists(gate):
        await asyncio.sleep(0.05)
    return {name: os.environ.get(name) for name in ("RELEASE", "CUDA_VISIBLE_DEVICES")}

async def work(gate: str, ctx: Context) -> dict:
    return await ctx.step("wait", wait_for, gate)

work.__name__ = os.environ["MESHNODE_WORKER"]
mesh.agent(work)
mesh.run()
"""
ACTOR = """
from meshnode import AgentMesh

mesh = AgentMesh()

@mesh.actor("/echoes/{id}")
class Echo:
    async def on_receive(self, message):
        return message

mesh.run()
"""


class Workers(ServingCase):
    layout = (("alpha", 0), ("beta", 1))

    def worker(self, name, release="1", **spec):
        env = {"PYTHONPATH": str(ROOT / "cluster/sdk/python"), "RELEASE": release}
        self.deploy(name, "Worker", command=[sys.executable, "-c", PROGRAM], env=env, **spec)

    def start(self, agent, gate):
        return agent_client.start_run(self.node, agent, {"input": str(gate)})

    def output(self, run):
        def ended():
            view = self.node.request("GET", f"/v1/runs/{run}").json
            return view["status"] in agent_client.FINAL_EVENTS and view

        view = self.node.wait_until("the run ends", ended, poll=0.1)
        self.assertEqual(view["status"], "completed", view)
        return view["output"]

    def test_it_registers_and_then_scales_from_zero_and_back(self):
        self.worker(
            "elastic", gpu={"memory": "1GiB"}, replicas={"min": 0, "max": 2, "target_depth": 1, "cooldown": "1s"}
        )
        self.node.wait_until("it registers", lambda: self.node.request("GET", "/v1/agents/elastic").status == 200)
        self.wait_ready("elastic", 0)
        gate = self.mesh.folder / "elastic"
        runs = [self.start("elastic", gate) for _ in range(3)]
        self.assertEqual([each["node"] for each in self.wait_ready("elastic", 2)], ["beta", "beta"])
        gate.touch()
        self.assertEqual([self.output(run)["CUDA_VISIBLE_DEVICES"] for run in runs], ["GPU-00000000-fake"] * 3)
        self.wait_ready("elastic", 0)
        self.assertEqual(self.programs(), [])

    def test_a_call_of_an_actor_starts_its_worker(self):
        env, replicas = {"PYTHONPATH": str(ROOT / "cluster/sdk/python")}, {"min": 0, "max": 1, "cooldown": "1s"}
        self.deploy("echoes", "Worker", command=[sys.executable, "-c", ACTOR], env=env, replicas=replicas)
        self.node.wait_until("it registers", lambda: self.node.request("GET", "/v1/actor-types").json["types"])
        self.wait_ready("echoes", 0)
        response = self.node.request("POST", "/v1/call/echoes/a", "7", {"Meshnode-Deadline-Ms": "120000"})
        self.assertEqual(response.json, 7)

    def test_a_change_replaces_one_process_at_a_time_and_lets_steps_finish(self):
        self.worker("rolling", replicas={"min": 2})
        self.wait_ready("rolling", 2)
        gate = self.mesh.folder / "rolling"
        began = gate.with_suffix(".began")
        runs = [self.start("rolling", gate) for _ in range(2)]
        self.node.wait_until("both processes are in a step", lambda: began.exists() and began.read_text() == "xx")
        self.worker("rolling", "2", replicas={"min": 2})

        def is_replaced(view):
            states = [each["state"] for each in view["replicas"]]
            self.assertTrue(states.count("ready") >= 2 and len(states) <= 3, view)
            if "stopping" in states:
                gate.touch()
            return not any(each["outdated"] for each in view["replicas"]) and len(states) == 2 and gate.exists()

        self.wait_view("rolling", "both are replaced", is_replaced)
        self.assertEqual([self.output(run)["RELEASE"] for run in runs], ["1", "1"])
        self.assertEqual(began.read_text(), "xx")
        self.assertEqual(self.output(self.start("rolling", gate))["RELEASE"], "2")

    def test_a_worker_that_crashes_is_explained(self):
        self.deploy("broken", "Worker", command=[sys.executable, "-c", "import no_such_module"])
        view = self.wait_view("broken", "it fails", lambda view: view["failures"])
        self.assertIn("No module named 'no_such_module'", view["failures"][0]["reason"])


if __name__ == "__main__":
    unittest.main()
