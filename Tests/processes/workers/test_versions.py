"""Runs stay with their version, the contract follows the workers, and a bad run or worker harms no other."""

import unittest

from engine_support import PRELUDE, EngineCase
from sdk_support import spawn_python
from support import wait_until

# Every version takes another first step, so a run stalls on any code but its own.
VERSIONED = """
from pydantic import BaseModel

class Ticket(BaseModel):
    text: str
    if CODE == "strict":
        tenant: str

@mesh.agent(NAME, version=VERSION, on_new_version=POLICY)
async def handle(ticket: Ticket, ctx: Context) -> str:
    await ctx.step(f"begin.{CODE}", lambda: None)
    if ticket.text == "wait":
        await ctx.receive("go")
    return CODE
"""
FAMILY = """
from pydantic import create_model

Parcel = create_model("Parcel", **{FIELD: (str, ...)})

@mesh.agent(f"{NAME}.ship", version=VERSION)
async def ship(parcel: Parcel) -> str:
    return FIELD

@mesh.agent(NAME, version=VERSION)
async def order(ticket: dict, ctx: Context) -> str:
    return await ctx.call(ship, await ctx.receive("go") or {FIELD: "Oslo"})
"""
QUEUED_CHILD = """
@mesh.agent(version=VERSION)
async def caller(ticket: dict, ctx: Context) -> str:
    return await ctx.call(handle, ticket, session="one")
"""
CRASHING = """
async def think() -> str:
    await asyncio.sleep(0.3)
    return "fine"

async def crash() -> None:
    await asyncio.sleep(0.1)
    os._exit(137)

@mesh.agent
async def sound(text: str, ctx: Context) -> str:
    return await ctx.step("think", think)

@mesh.agent
async def poison(text: str, ctx: Context) -> None:
    await ctx.step("parse", crash)

mesh.run()
"""
FREEZING = """
import time

async def block() -> None:
    await note("frozen.begin")
    while not os.path.exists("thaw"):
        time.sleep(0.05)

@mesh.agent
async def freezing(text: str, ctx: Context) -> int:
    if text == "block":
        await ctx.step("block", block)
    return os.getpid()
"""
ENDLESS_STEP = """
mesh = AgentMesh(drain_timeout=0.05)

async def hold() -> None:
    await note("orderly.step")
    await until("orderly")

@mesh.agent
async def patient(text: str, ctx: Context) -> None:
    await ctx.step("hold", hold)
"""


class Versions(EngineCase):
    def deploy(self, name, code, version=None, policy="replay"):
        worker = self.worker(f"NAME, CODE, VERSION, POLICY = {(name, code, version, policy)!r}\n{VERSIONED}")
        self.addCleanup(self.end, worker)
        return worker

    def retire(self, name, worker):
        count = self.get(f"/v1/agents/{name}")["workers"]
        self.end(worker)
        wait_until("the worker has gone", lambda: self.get(f"/v1/agents/{name}")["workers"] == count - 1)

    def park(self, name):
        run = self.start(name, {"text": "wait"})
        wait_until("the run waits", lambda: "signal go" in self.view(run)["waiting_for"])
        return run

    def go(self, run):
        self.request("POST", f"/v1/runs/{run}/signals/go", {"input": None}, status=202)

    def versions(self, name, *fields):
        listed = self.get("/v1/versions")["versions"]
        return {each["version"]: tuple(each[field] for field in fields) for each in listed if each["agent"] == name}

    def test_open_runs_keep_their_version_and_new_runs_get_the_newest_or_the_pinned_one(self):
        self.deploy("given", "old", "9")
        parked = [self.park("given") for _ in range(3)]
        canary = self.deploy("given", "strict", "10")
        self.deploy("given", "old", "9")
        ticket = {"text": "now", "tenant": "acme"}
        self.assertEqual({self.ask("given", ticket)["version"] for _ in range(4)}, {"10"})
        self.assertEqual(self.versions("given", "workers", "open", "current"), {"9": (2, 3, False), "10": (1, 0, True)})
        wait_until("the runs have parked", lambda: all("parked" in self.view(run)["waiting_for"] for run in parked))
        for run in parked:
            self.go(run)
            self.assertEqual(self.wait_run(run)["output"], "old")

        self.request("PUT", "/v1/agents/given/version", {"version": "11"}, status=400)
        self.request("PUT", "/v1/agents/given/version", {"version": "9"})
        self.assertEqual(self.ask("given", {"text": "now"})["output"], "old")
        self.request("PUT", "/v1/agents/given/version", {"version": None})
        self.post_run("given", {"input": {"text": "now"}}, status=400)

        self.retire("given", canary)
        wait_until("the contract has left", lambda: self.get("/v1/agents/given")["version"] == "9")
        self.assertEqual(self.ask("given", {"text": "now"})["output"], "old")

    def test_a_child_gets_the_version_of_its_parents_worker_unless_another_is_pinned(self):
        for name, old, new in (("digested", None, None), ("family", "1", "2")):
            self.addCleanup(self.end, self.worker(f"NAME, FIELD, VERSION = {(name, 'city', old)!r}\n{FAMILY}"))
            *runs, last = (self.park(name) for _ in range(4))
            self.addCleanup(self.end, self.worker(f"NAME, FIELD, VERSION = {(name, 'town', new)!r}\n{FAMILY}"))
            for run in runs:
                self.go(run)
                self.assertEqual(self.wait_run(run)["output"], "city")
        self.request("PUT", "/v1/agents/family.ship/version", {"version": "2"})
        self.request("POST", f"/v1/runs/{last}/signals/go", {"input": {"town": "Oslo"}}, status=202)
        self.assertEqual(self.wait_run(last)["output"], "town")

    def test_a_child_whose_inherited_version_leaves_goes_to_the_current_one(self):
        old, new = (
            f"NAME, CODE, VERSION, POLICY = {('heir', code, code, 'replay')!r}\n{VERSIONED}{QUEUED_CHILD}"
            for code in "12"
        )
        worker = self.worker(old)
        first = self.start("caller", {"text": "wait"})
        blocker = wait_until("it has a child", lambda: self.view(first)["steps"])[0]["child"]
        # The child does not exist until a turn after its parent's step.
        path = f"/v1/runs/{blocker}"
        wait_until("the child has the session", lambda: self.node.request("GET", path).json.get("steps"))
        second = self.start("caller", {"text": "now"})
        wait_until("its child waits for the session", lambda: self.view(second)["steps"])
        self.addCleanup(self.end, self.worker(new))
        self.retire("heir", worker)
        self.cancel(blocker)
        self.assertEqual(self.wait_run(second)["output"], "2")

    def test_workers_without_a_given_version_share_new_runs(self):
        self.deploy("derived", "old")
        self.deploy("derived", "new")
        self.assertEqual(self.get("/v1/agents/derived")["version"], "0.1.0")
        runs = [self.ask("derived", {"text": "now"}) for _ in range(6)]
        self.assertEqual({run["output"] for run in runs}, {"old", "new"})
        self.assertEqual(len({(run["output"], run["version"]) for run in runs}), 2)

    def test_a_run_that_must_wait_for_its_version_is_not_replayed_on_another(self):
        old = self.deploy("waiting", "old", "1", "wait")
        run = self.park("waiting")
        self.retire("waiting", old)
        self.deploy("waiting", "new", "2", "wait")
        self.go(run)
        self.assertEqual(self.ask("waiting", {"text": "now"})["output"], "new")
        view = self.view(run)
        self.assertEqual((view["attempts"], view["stalled"]), (1, None))
        self.assertIn("at version 1", view["waiting_for"])
        self.deploy("waiting", "old", "1", "wait")
        self.assertEqual(self.wait_run(run)["output"], "old")


class BadNeighbours(EngineCase):
    def test_a_run_that_crashes_its_worker_fails_alone(self):
        (self.mesh.folder / "crashing.py").write_text(PRELUDE + CRASHING)
        worker = spawn_python(self.mesh, "crashing.py", MESHNODE_DATA=str(self.node.data))
        wait_until("the worker is attached", lambda: "serving" in worker.text())
        sound, poison = [self.start("sound") for _ in range(4)], self.start("poison")

        def have_ended():
            nonlocal worker
            if worker.process.poll() is not None:
                worker = spawn_python(self.mesh, "crashing.py", MESHNODE_DATA=str(self.node.data))
            return all(self.view(run)["ended"] for run in [poison, *sound])

        wait_until("all runs have ended", have_ended)
        self.end(worker)
        self.assertEqual(self.view(poison)["error"]["code"], "attempts_exhausted")
        self.assertEqual([self.view(run)["output"] for run in sound], ["fine"] * 4)

    def test_a_frozen_worker_is_reported_and_gets_no_runs_until_it_thaws(self):
        def frozen():
            return [worker for worker in self.get("/v1/workers")["workers"] if worker.get("frozen")]

        workers = [self.worker(FREEZING) for _ in range(2)]
        culprit = self.start("freezing", "block")
        self.wait_note("frozen.begin")
        wait_until("the worker is frozen", frozen)
        served = {self.ask("freezing")["output"] for _ in range(4)}
        self.assertEqual(len(served), 1)
        self.open("thaw")
        done = self.wait_run(culprit)
        self.assertEqual((served | {done["output"]}, done["attempts"]), ({each.process.pid for each in workers}, 1))
        wait_until("the worker has thawed", lambda: not frozen())

    def test_orderly_restarts_of_a_worker_use_up_no_attempts(self):
        worker = self.worker(ENDLESS_STEP)
        run = self.start("patient")
        for count in range(1, 6):
            wait_until("the step executes", lambda count=count: len(self.notes("orderly")) == count)
            worker.process.terminate()
            worker.process.wait()
            worker = self.worker(ENDLESS_STEP)
        self.open("orderly")
        self.assertEqual(self.wait_run(run)["attempts"], 6)


if __name__ == "__main__":
    unittest.main()
