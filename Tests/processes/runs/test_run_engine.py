"""Waiting holds nothing, a failure of the platform is no result, and a stale attempt does nothing."""

import json
import re
import signal
import unittest
from typing import Any

from agent_support import NUMBERS
from engine_support import EngineCase
from support import PATIENCE, Failure, wait_until

# isort: split
from agent_client import apply, start_run

# A run waits as `plan["wait"]` says, or else stays in a step until its gate opens.
LIMITED = """
async def perform(plan: dict, ctx: Context) -> str:
    name, wait = plan["name"], plan.get("wait")
    await ctx.step("begin", note, f"{name}.begin")
    if wait == "person":
        await ctx.ask_human("Go on?", bool)
    elif wait == "sleep":
        await ctx.sleep(plan["seconds"])
    elif wait == "child":
        await ctx.call("gate", name)
    else:
        await ctx.step("hold", until, name)
    await ctx.step("end", note, f"{name}.end")
    return name

@mesh.agent
async def gate(name: str, ctx: Context) -> None:
    await ctx.step("hold", until, name)

@mesh.agent
async def later(seconds: float, ctx: Context) -> None:
    await ctx.sleep(seconds)

# Calls the first of `names` with the rest, once `together` runs have begun, so that they fill the limit.
begun = {}
async def relay(plan: dict, ctx: Context) -> int:
    async def meet() -> None:
        begun.setdefault(plan["group"], set()).add(ctx.run_id)
        while len(begun[plan["group"]]) < plan["together"]:
            await asyncio.sleep(0.02)

    await ctx.step("meet", meet)
    if not plan["names"]:
        return 0
    return 1 + await ctx.call(plan["names"][0], {**plan, "names": plan["names"][1:]})
"""
YIELDING = """
for wait in ("person", "sleep", "child"):
    mesh.agent(f"yields.{wait}", max_concurrency=1)(perform)
"""
HOLDING = """
mesh.agent("holds", max_concurrency=1, hold_slot=True)(perform)
for name, limit in {"self1": 1, "self2": 2, "self3": 3, "roomy": 3, "ping": 1, "pong": 1}.items():
    mesh.agent(name, max_concurrency=limit)(relay)
"""
PACED = """
for key in ("user", "label.shop"):
    mesh.agent(f"by.{key}", max_concurrency=1, concurrency_key=key)(perform)

@mesh.agent(rate="1/h", timeout=1)
async def rare(text: str) -> str:
    return text

@mesh.agent
async def busy(text: str) -> str:
    raise RetryAfter(0)
"""
ABSENT = """
for number in range(8):
    @mesh.agent(f"absent{number}")
    async def absent(text: str) -> str:
        return text
"""
# The first worker kills itself when all runs have asked for their steps, and the node is about to answer.
DYING = """
begun, together = set(), asyncio.Event()

async def tick(number: int) -> int:
    return number

@mesh.agent
async def burst(count: int, ctx: Context) -> int:
    begun.add(ctx.run_id)
    if len(begun) == count and DIES:
        asyncio.get_running_loop().call_later(0.02, os.kill, os.getpid(), signal.SIGKILL)
    if len(begun) == count or not DIES:
        together.set()
    await together.wait()
    return sum(await asyncio.gather(*(ctx.step("tick", tick, number) for number in range(25))))
"""
STALE = """
@mesh.agent
async def locking(name: str, ctx: Context) -> str:
    await ctx.step("reserve", note, f"{name}.reserve")
    await note(f"{name}.between")
    try:
        await until("go")
        await ctx.step("lock", note, f"{name}.lock")
        await ctx.step("unlock", note, f"{name}.unlock")
    finally:
        await note(f"{name}.left")
    return name
"""


class WaitingGivesUpItsPlace(EngineCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.worker(LIMITED + YIELDING)

    def check_wait(self, wait: str, kind: str, **fields: Any) -> None:
        agent, waiter, other = f"yields.{wait}", f"{wait}-waiter", f"{wait}-other"
        waiting = self.start(agent, {"name": waiter, "wait": wait, **fields})
        self.wait_step(waiting, kind, has_ended=False)
        holding = self.start(agent, {"name": other})
        self.wait_note(f"{other}.begin")

        if wait == "person":
            self.request("POST", f"/v1/runs/{waiting}/resume", {"input": True})
        self.open(waiter)
        self.wait_step(waiting, kind, has_ended=True)
        # Time for the first run to continue, if it wrongly does so without a place.
        self.ask("later", 0.5)
        self.open(other)
        self.assertEqual([self.wait_run(run)["output"] for run in (waiting, holding)], [waiter, other])
        self.assertEqual(
            self.notes(waiter, other), [f"{waiter}.begin", f"{other}.begin", f"{other}.end", f"{waiter}.end"]
        )

    def test_a_run_that_waits_for_a_person(self) -> None:
        self.check_wait("person", "question")

    def test_a_run_that_sleeps_for_long(self) -> None:
        self.open("awake")
        sleeping = self.start("yields.sleep", {"name": "long", "wait": "sleep", "seconds": 3600})
        self.wait_step(sleeping, "sleep", has_ended=False)
        self.assertEqual(self.ask("yields.sleep", {"name": "awake"})["output"], "awake")
        self.assertEqual(self.cancel(sleeping)["status"], "canceled")

    def test_a_run_keeps_its_place_while_its_child_works(self) -> None:
        self.open("next")
        parent = self.start("yields.child", {"name": "parent", "wait": "child"})
        self.node.wait_until("the parent parks", lambda: "parked" in (self.view(parent)["waiting_for"] or ""))
        following = self.start("yields.child", {"name": "next"})
        self.open("parent")
        self.wait_run(following)
        self.assertEqual(self.notes("parent", "next"), ["parent.begin", "parent.end", "next.begin", "next.end"])


class HoldSlot(EngineCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.worker(LIMITED + HOLDING)

    def test_a_run_keeps_its_place_while_it_waits(self) -> None:
        self.open("second")
        first = self.ask("holds", {"name": "first", "wait": "person"}, "input_required")["id"]
        second = self.start("holds", {"name": "second"})
        # The first run parks meanwhile.
        self.ask("later", 3)
        self.assertEqual(self.view(second)["status"], "pending")
        self.request("POST", f"/v1/runs/{first}/resume", {"input": True})
        self.wait_run(second)
        self.assertEqual(self.notes("first", "second"), ["first.begin", "first.end", "second.begin", "second.end"])

    def check_deadlock(self, routes: list[list[str]]) -> None:
        """At least one run fails and names the cycle. That may free the others."""
        views = self.relays(routes)
        errors = [view["error"] for view in views if view["status"] != "completed"]
        self.assertTrue(errors, views)
        for error in errors:
            self.assertEqual(error["code"], "deadlock", error)
            for agent in routes[0]:
                self.assertIn(agent, error["message"])
        self.assertEqual({view["output"] for view in views if not view["error"]} - {1}, set())
        # The places are free again.
        self.assertEqual([view["output"] for view in self.relays([route[:1] for route in routes])], [0] * len(routes))

    def test_calls_that_fill_their_own_limit_fail(self) -> None:
        for limit in (1, 2, 3):
            with self.subTest(limit=limit):
                self.check_deadlock([[f"self{limit}"] * 2] * limit)

    def test_two_agents_that_wait_for_each_other_fail(self) -> None:
        self.check_deadlock([["ping", "pong"], ["pong", "ping"]])

    def test_a_wait_that_can_end_is_no_deadlock(self) -> None:
        views = self.relays([["roomy"] * 2] * 2)
        self.assertEqual([(view["error"], view["output"]) for view in views], [(None, 1)] * 2)


class AbsentWorker(EngineCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.node.flags += ["--max-runs", "16"]
        cls.mesh.restart(cls.nodes)

    def setUp(self) -> None:
        self.end(self.worker(ABSENT))
        self.support = self.agent(self.model(["Here."]))

    def check_first_attempts_complete(self, runs: list[str]) -> None:
        self.addCleanup(self.end, self.worker(ABSENT))
        views = [self.wait_run(run) for run in runs]
        self.assertEqual([(each["output"], each["attempts"]) for each in views], [(each["input"], 1) for each in views])

    def test_its_runs_leave_room_for_other_agents(self) -> None:
        runs = [self.start(f"absent{number % 8}", str(number)) for number in range(24)]
        self.assertEqual(self.wait_run(self.start(self.support))["output"], "Here.")
        self.check_first_attempts_complete(runs)

    def test_a_run_loses_no_attempts_while_it_waits(self) -> None:
        run = self.start("absent0")
        # A run fails after five lost attempts in a row.
        for restarts in range(7):
            # The node has looked at the waiting run when a later one has ended.
            self.ask(self.support)
            view = self.view(run)
            self.assertEqual((view["status"], view["attempts"]), ("pending", 0), f"after {restarts} restarts: {view}")
            self.mesh.restart(self.nodes)
        self.check_first_attempts_complete([run])


class FlowControl(EngineCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.worker(LIMITED + PACED)

    def flow(self, flow: Any, **spec: Any) -> str:
        name = f"flow{next(NUMBERS)}"
        head = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}}
        apply(self.nodes, name, json.dumps({**head, "spec": {"flow": flow, **spec}}))
        return name

    def wait_reason(self, run: str, reason: str) -> None:
        self.node.wait_until(f"the run waits for {reason}", lambda: reason in (self.view(run)["waiting_for"] or ""))

    def test_each_key_has_its_own_limit_also_in_children(self) -> None:
        for key, fields in (("user", lambda v: {"user": v}), ("label.shop", lambda v: {"labels": {"shop": v}})):
            agent, (first, second, other) = f"by.{key}", (f"{key[0]}{number}" for number in range(3))
            self.open(second)
            self.open(other)
            self.start(self.flow(agent), {"name": first}, **fields("ann"))
            self.wait_note(f"{first}.begin")
            waiting = self.start(agent, {"name": second}, **fields("ann"))
            self.ask(agent, {"name": other}, **fields("bob"))
            self.wait_reason(waiting, f"max_concurrency for its {key}")
            self.open(first)
            self.wait_run(waiting)
            self.assertEqual(self.notes(first, second)[1:3], [f"{first}.end", f"{second}.begin"])

    def test_a_queue_counts_only_against_the_timeout_of_a_call(self) -> None:
        # This uses up the rate, even if a busy machine makes it exceed its own second.
        self.post_run("rare", {"input": ""})
        patient, hurried = self.start(self.flow("rare")), self.flow({"agent": "rare", "timeout": 1.3})
        reason = "was waiting for its turn at the rate of 1/h"
        wait_until(
            "a call times out in the queue", lambda: reason in self.ask(hurried, status="failed")["error"]["message"]
        )
        self.assertEqual(self.cancel(patient)["status"], "canceled")

    def test_a_delayed_run_does_not_hold_its_session(self) -> None:
        late = self.node.command("run", "later", "--input", "0", "--session", "s", "--delay", "1h", "--detach").stdout
        self.ask("later", 0, session="s", delay_ms=50)
        self.wait_reason(late.strip(), "the end of its delay")
        self.assertEqual(self.cancel(late.strip())["attempts"], 0)

    def test_a_flow_retries_after_the_pause_that_an_error_names(self) -> None:
        view = self.ask(self.flow({"retry": "busy", "initial_delay_seconds": 600}), status="failed")
        self.assertEqual(view["error"]["code"], "retry_after")

    def test_mistakes_are_refused(self) -> None:
        for spec in ({"rate": "fast"}, {"concurrency_key": "user"}, {"concurrency_key": "x", "max_concurrency": 1}):
            with self.assertRaisesRegex(Failure, "100/m|needs max_concurrency|label.NAME"):
                self.flow("later", **spec)
        for delay in (-1, 0.5, "1s", 10**12):
            self.post_run("later", {"input": 0, "delay_ms": delay}, status=400)
        for agent, body in (("later", {"input": 0, "delay_ms": 1}), ("rare", {"input": ""})):
            self.post_run(agent, body, headers={"Meshnode-Delivery": "ephemeral"}, status=400)

    def test_rates_and_delays_survive_a_restart(self) -> None:
        agents = [self.flow({"map": "input"}, rate="1/h"), self.agent(self.model("Hello."), rate="1/h")]
        for agent in agents:
            self.ask(agent)
        delayed = self.start(self.flow({"map": "input"}), delay_ms=500)
        self.node.kill()
        self.mesh.restart(self.nodes)
        self.wait_run(delayed)
        for agent, run in [(agent, self.start(agent)) for agent in agents]:
            for metric, value in (("waiting_oldest_seconds", "[1-9]"), ("waiting", "1")):
                sample = re.compile(f'meshnode_runs_{metric}{{agent="{agent}",reason="limit"}} {value}'.encode())
                wait_until(str(sample), lambda sample=sample: sample.search(self.node.request("GET", "/metrics").body))
            self.wait_reason(run, "its turn at the rate of 1/h")


class ThreeNodes(EngineCase):
    node_names = ("alpha", "beta", "gamma")

    def test_the_death_of_a_worker_is_no_result(self) -> None:
        self.end(self.worker(f"DIES = False\n{DYING}"))
        for _ in range(2):
            # Runs that start without a worker may execute on another node than the one to which it then connects.
            runs = [start_run(self.nodes[number % 3], "burst", {"input": 9}) for number in range(9)]
            dying = self.worker(f"DIES = True\n{DYING}", wait=False)
            self.assertEqual(dying.process.wait(PATIENCE), -signal.SIGKILL, dying.text())
            successor = self.worker(f"DIES = False\n{DYING}")
            self.addCleanup(self.end, successor)
            for view in map(self.wait_run, runs):
                self.assertEqual((view["output"], [step for step in view["steps"] if step["error"]]), (300, []))
            self.end(successor)

    def test_a_thawed_node_begins_no_step(self) -> None:
        frozen, names = self.nodes[2], [f"stale{number}" for number in range(9)]
        self.addCleanup(self.end, self.worker(STALE, frozen))
        runs = [start_run(self.nodes[number % 3], "locking", {"input": name}) for number, name in enumerate(names)]
        for name in names:
            self.wait_note(f"{name}.between")
        self.addCleanup(self.end, self.worker(STALE))
        frozen.process.send_signal(signal.SIGSTOP)
        try:
            self.open("go")
            self.node.wait_until("the frozen node is missed", lambda: self.node.state_of(frozen.name) != "alive")
            self.assertEqual([self.wait_run(run)["output"] for run in runs], names)
            before = self.notes(*names)
        finally:
            frozen.process.send_signal(signal.SIGCONT)

        def have_left() -> bool:
            notes = [note.split(".")[1] for note in self.notes(*names)]
            return notes.count("left") == notes.count("between")

        self.node.wait_until("the stale executions have stopped", have_left)
        late = self.notes(*names)[len(before) :]
        self.assertEqual([note for note in late if note.endswith(("reserve", "lock"))], [])
        self.mesh.wait_members(3)


if __name__ == "__main__":
    unittest.main()
