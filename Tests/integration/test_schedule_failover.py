"""Schedules of agents while leaders are killed, and while runs continue as new."""

import json
import unittest

from schedule_support import ECHO, document, due
from sdk_support import start_worker
from support import MeshCase

ENDLESS = """
from meshnode import AgentMesh, Context

mesh = AgentMesh()


@mesh.agent()
async def endless(turn: int, ctx: Context) -> None:
    await ctx.sleep(0.1)
    await ctx.continue_as_new(turn + 1)
"""


class ScheduleFailover(MeshCase):
    def define(self, node, *documents):
        file = self.mesh.folder / "definitions.yaml"
        file.write_text("\n---\n".join(documents))
        return node.command("apply", "-f", file)

    def test_each_due_time_starts_one_run(self):
        nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_replicas()
        names = [f"{overlap}{number}" for overlap in ("allow", "queue") for number in range(2)]
        schedules = [document("Schedule", name, agent="tick", input=1, every="1s", overlap=name[:-1]) for name in names]
        self.succeed(self.define(nodes[0], document("Flow", "tick", flow=ECHO), *schedules))

        def view(node, name):
            return node.request("GET", f"/v1/schedules/{name}").json

        def wait_for_runs(node):
            before = {name: view(node, name) for name in names}
            for name, old in before.items():
                goal = old["sent"] + old["waiting"] + 2
                node.wait_until(f"{name} goes on", lambda name=name, goal=goal: view(node, name)["sent"] >= goal)

        # Each node dies once, so every schedule loses its leader.
        for victim, survivor in zip(nodes, nodes[1:] + nodes[:1], strict=True):
            wait_for_runs(survivor)
            victim.kill()
            wait_for_runs(survivor)
            victim.start("--bind", victim.address)
            self.mesh.wait_members(3)
            self.mesh.wait_replicas()

        for name in names:
            last = view(nodes[0], name)
            self.assertEqual((last["given_up"], last["missed"], last["skipped"]), (0, 0, 0), last)
            runs = nodes[0].request("GET", f"/v1/runs?label=schedule={name}&limit=500").json["runs"]
            times = sorted(map(due, runs))[: last["sent"]]
            self.assertEqual(times, [times[0] + 1000 * number for number in range(last["sent"])], name)

    def test_a_run_that_continues_as_new_stays_open(self):
        node = self.mesh.create("alpha")
        (self.mesh.folder / "endless.py").write_text(ENDLESS)
        start_worker(self.mesh, [node], "endless.py")
        plan = {"agent": "endless", "input": 0, "every_ms": 1000}

        def view():
            return node.request("GET", "/v1/schedules/endless").json

        def latest_runs():
            runs = node.request("GET", "/v1/runs?label=schedule=endless&limit=500").json["runs"]
            return [run["status"] for run in sorted(runs, key=due) if "continued_as" not in run]

        node.request("PUT", "/v1/schedules/endless", json.dumps(plan))
        node.wait_until("four are skipped", lambda: view()["skipped"] >= 4)
        self.assertEqual(view()["sent"], 1)
        node.request("PUT", "/v1/schedules/endless", json.dumps({**plan, "overlap": "replace"}))
        node.wait_until("three have replaced another", lambda: view()["sent"] >= 3)
        node.wait_until("those are canceled", lambda: latest_runs()[:3] == ["canceled"] * 3)


if __name__ == "__main__":
    unittest.main()
