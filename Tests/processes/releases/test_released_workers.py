"""Runs with tasks move between Python workers of 0.3.0 and of today, and no `once` step executes twice."""

import unittest

from agent_support import AgentCase
from fixture_workers import FIXTURES, released_sdk
from sdk_support import sockets, spawn_python
from support import wait_until

# `AgentMesh` goes on when a replay does not fit, where `Mesh` would stall.
WORKER = """
import asyncio, anyio
from meshnode import AgentMesh, Context

mesh = AgentMesh()

def charge(run: str, card: str) -> None:
    with open(f"{run}.charges", "a") as file:
        print(card, file=file)

@mesh.agent
async def pay(ways: str, ctx: Context) -> None:
    async def pay_with(card: str) -> None:
        await ctx.step("charge", charge, ctx.run_id, card, once=True)

    for number, way in enumerate(ways.split()):
        if way == "asyncio":
            await asyncio.gather(pay_with(f"a{number}"), asyncio.wait_for(pay_with(f"b{number}"), 600))
        elif way == "anyio":
            async with anyio.create_task_group() as group:
                group.start_soon(pay_with, f"a{number}")
                group.start_soon(pay_with, f"b{number}")
        await ctx.receive(f"go{number}")

mesh.run()
"""


class ReleasedWorkers(AgentCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.environments = {"old": released_sdk(cls.mesh, FIXTURES / "1d85fa5"), "new": {}}
        (cls.mesh.folder / "pay.py").write_text(WORKER)

    def setUp(self):
        self.worker = None
        self.addCleanup(self.detach)

    def detach(self):
        if self.worker is not None:
            self.worker.process.kill()
        wait_until("the worker has gone", lambda: not self.get("/v1/workers")["workers"])

    def attach(self, age):
        self.detach()
        self.worker = spawn_python(self.mesh, "pay.py", MESHNODE_NODE=sockets([self.node]), **self.environments[age])
        wait_until("the worker is attached", lambda: self.get("/v1/workers")["workers"])

    def keys(self, run):
        return sorted(step["key"] for step in self.get(f"/v1/runs/{run}")["steps"])

    def reach(self, run, number):
        wait_until(f"the run waits for go{number}", lambda: f"receive:go{number}#0" in self.keys(run))

    def go(self, run, number):
        self.request("POST", f"/v1/runs/{run}/signals/go{number}", {"input": None}, status=202)

    def check_charges(self, run, rounds):
        charges = (self.mesh.folder / f"{run}.charges").read_text().split()
        self.assertEqual(sorted(charges), [f"{card}{number}" for card in "ab" for number in range(rounds)])

    def passed_along(self, ages, *programs):
        """Each worker executes one round of each program, and a last one ends it. Returns the keys of each run."""
        self.attach(ages[0])
        runs = [self.start("pay", ways) for ways in programs]
        for number, age in enumerate(ages[1:]):
            for run in runs:
                self.reach(run, number)
            self.attach(age)
            for run in runs:
                self.go(run, number)
        for run in runs:
            self.assertFalse(self.wait_run(run).get("warnings"))
            self.check_charges(run, len(ages) - 1)
        return [self.keys(run) for run in runs]

    def test_a_run_moves_both_ways_while_no_library_has_made_a_difference(self):
        programs = "asyncio asyncio asyncio", "asyncio anyio anyio"
        began_old = self.passed_along(["old", "new", "old", "new"], *programs, "anyio anyio asyncio")
        began_new = self.passed_along(["new", "old", "new", "new"], *programs)
        self.assertEqual(began_new, began_old[:2])

    def test_an_old_worker_stalls_a_run_whose_keys_it_would_not_find(self):
        self.attach("new")
        self.reach(run := self.start("pay", "anyio"), 0)
        self.attach("old")
        self.go(run, 0)
        stall = wait_until("the run stalls", lambda: self.get(f"/v1/runs/{run}")["stalled"])
        self.check_charges(run, 1)
        self.assertIn("task_keys", stall["reason"])
        self.attach("new")
        self.wait_run(run)
        self.check_charges(run, 1)


if __name__ == "__main__":
    unittest.main()
