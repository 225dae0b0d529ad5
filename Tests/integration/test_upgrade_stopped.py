"""A mesh of 0.6.0 with three nodes is stopped as a whole, and its runs, timers and messages continue on this build.

Tests/fixtures/actor_agents.py is the worker. It marks each result with the phase, which is "new" after the upgrade.
"""

import datetime
import time
import unittest
from typing import Any

from api_support import need
from fault_support import WrongClock
from fixture_workers import effects, start_plans
from support import MeshCase, Spawned, wait_format
from upgrade_support import program_in, unpack_sdks

# isort: split
from agent_client import list_runs, start_run

# Enough of each kind that every node leads some.
COPIES = 12
KINDS = "sleeping", "listening", "failed"
# The sleeps and most timers take an hour, and the daily timer is due at noon.
MORNING = datetime.datetime(2026, 3, 1, 10, tzinfo=datetime.UTC).timestamp()
SHORTLY_BEFORE_NOON = MORNING + 2 * 3600 - 60


class UpgradeStopped(MeshCase):
    def post(self, path: str, body: Any, key: str | None = None) -> Any:
        return need(self.nodes[1], "POST", path, body, headers={"Idempotency-Key": key} if key else {})

    def view(self, run: str) -> Any:
        return need(self.nodes[2], "GET", f"/v1/runs/{run}")

    def start_worker(self, phase: str, **environment: str) -> Spawned:
        return start_plans(self.mesh, self.nodes[0], "actor_agents.py", PHASE=phase, **environment)

    def leave_work_open(self) -> list[tuple[str, str]]:
        """Returns the kind and the id of each run."""
        worker = self.start_worker("old", PYTHONPATH=str(unpack_sdks(self.mesh, "0af5cc39") / "python"))
        runs = [(kind, start_run(self.nodes[0], "order", {"input": kind})) for kind in COPIES * KINDS]
        for kind, run in runs:

            def is_ready(kind: str = kind, run: str = run) -> bool:
                view = self.view(run)
                return view["status"] == "failed" if kind == "failed" else len(view["steps"]) == 2

            self.nodes[0].wait_until(f"{run} has reached its second step", is_ready)
        for number in range(COPIES):
            for word in "plan", "cancel":
                self.post(f"/v1/call/diaries/planner-{number}", word, word)
        worker.process.terminate()
        self.nodes[0].wait_until("the worker exits", lambda: worker.process.poll() is not None)
        for number in range(COPIES):
            for word in "first", "second":
                self.post(f"/v1/send/diaries/waiting-{number}", word, word)
        return runs

    def upgrade(self, program: str) -> None:
        """The first node starts while all others are still down."""
        addresses = [node.address for node in self.nodes]
        self.assertEqual([node.stop() for node in self.nodes], [0, 0, 0])
        self.mesh.binary = program
        self.clock.set(SHORTLY_BEFORE_NOON - time.time())
        for node, address in zip(self.nodes, addresses, strict=True):
            node.start("--bind", address, wait=False).wait_api()
        for node in self.nodes:
            node.wait_ready()
            wait_format(node)
        self.mesh.wait_replicas()

    def check_runs(self, runs: list[tuple[str, str]]) -> None:
        for kind, run in runs:
            if kind == "listening":
                self.post(f"/v1/runs/{run}/signals/go", {"input": "now"})
            last = self.post(f"/v1/runs/{run}/retry", {})["id"] if kind == "failed" else run
            self.nodes[0].wait_until(f"the {kind} run {last} ends", lambda last=last: self.view(last)["ended"])
            self.assertEqual(self.view(last)["output"], ["old", "new"], self.view(last))
        self.assertLessEqual({run for _, run in runs}, {run["id"] for run in list_runs(self.nodes[0])})
        self.assertCountEqual(effects(self.mesh), [f"{kind}.{step}" for kind, _ in runs for step in ("charge", "ship")])

    def check_notes(self, name: str, notes: list[str]) -> None:
        def read() -> list[str]:
            return self.post(f"/v1/call/diaries/{name}", "read")

        self.nodes[0].wait_until(f"{name} has {len(notes)} notes", lambda: len(read()) >= len(notes))
        self.assertCountEqual(read(), notes, name)

    def check_actors(self) -> None:
        notes = ["plan@old", "cancel@old", "once:alarm@new", "daily:noon@new", "mine:question@new@new"]
        for number in range(COPIES):
            self.post(f"/v1/send/diaries/waiting-{number}", "second", "second")
            self.assertEqual(self.post(f"/v1/call/diaries/waiting-{number}", "read"), ["first@new", "second@new"])
            self.assertEqual(self.post(f"/v1/call/diaries/planner-{number}", "plan", "plan"), ["plan@old"])
            self.check_notes(f"planner-{number}", notes)
        self.check_notes("later", COPIES * ["delayed@new"])
        self.assertEqual(need(self.nodes[0], "GET", "/v1/deadletters")["dead_letters"], [])

    def test_a_stopped_mesh_of_0af5cc3_continues(self) -> None:
        new, self.mesh.binary = self.mesh.binary, program_in("MESHNODE_0AF5CC3")
        self.clock = WrongClock(self.mesh, MORNING - time.time())
        self.nodes = [self.mesh.create("alpha", environment=self.clock.environment)]
        self.nodes += [self.mesh.join(name, environment=self.clock.environment) for name in ("beta", "gamma")]
        self.mesh.wait_settled()
        runs = self.leave_work_open()

        self.upgrade(new)
        self.start_worker("new")
        self.check_runs(runs)
        self.check_actors()
        self.succeed(self.nodes[0].command("partitions", "--verify"))


if __name__ == "__main__":
    unittest.main()
