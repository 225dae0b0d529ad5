"""Budgets of steps and descendants, paused queues, and limits that change under a backlog."""

import collections
import random
import threading
import unittest
from typing import Any

from growth_support import ECHO, WAIT, GrowthCase
from scripted import Call, Request, echo

SEEDS = (1, 2, 3)
ROUNDS = 8


class Backlog:
    """The runs of one agent. Each is in progress from its request to the model until the test releases it."""

    def __init__(self, case: GrowthCase) -> None:
        self.case, self.gates = case, dict[str, threading.Event]()
        self.runs: dict[str, str] = {}
        self.limits: dict[str, Any] = {}
        self.history: list[object] = []
        self.checked: set[str] = set()
        self.model = case.model(self.reply)
        self.agent = case.agent(self.model)

    def reply(self, request: Request) -> list[object]:
        return [self.gates[request.contents("user")[-1]], "done"]

    def change(self, **limits: Any) -> None:
        self.limits = {name: value for name, value in limits.items() if value}
        self.history.append(self.limits)
        self.case.apply_as(None, "Agent", self.agent, self.case.agent_spec(self.model, **self.limits))

    def add(self, user: str) -> None:
        name = f"{user}.{len(self.runs)}"
        self.history.append(f"add {name}")
        self.gates[name] = self.case.gate()
        self.runs[name] = self.case.start(self.agent, name, user=user)

    def release(self, name: str) -> None:
        self.history.append(f"release {name}")
        self.gates[name].set()
        self.case.wait_run(self.runs[name])

    def begun(self) -> set[str]:
        return {request.contents("user")[-1] for request in list(self.model.requests)}

    def active(self) -> list[str]:
        return sorted(name for name in self.begun() if not self.gates[name].is_set())

    def key(self, name: str) -> str:
        return name.split(".")[0] if "concurrency_key" in self.limits else ""

    def load(self) -> collections.Counter[str]:
        return collections.Counter(map(self.key, self.active()))

    def check(self) -> None:
        """No run waits for a place that is free, and none has begun without one."""
        limit = self.limits.get("max_concurrency", len(self.runs))

        def is_full() -> bool:
            return all(self.load()[self.key(name)] >= limit for name in self.runs.keys() - self.begun())

        self.case.node.wait_until(f"the places are used after {self.history}", is_full)
        new = self.begun() - self.checked
        self.checked |= new
        self.history.append(f"began {sorted(new)}")
        for name in new:
            self.case.assertLessEqual(self.load()[self.key(name)], limit, f"{self.active()} after {self.history}")

    def drain(self) -> None:
        self.check()
        while active := self.active():
            self.release(active[0])
            self.check()
        self.case.assertEqual(len(self.model.requests), len(self.runs))


class Limits(GrowthCase):
    def check_budget(self, agent: str, value: Any, name: str, enough: int) -> None:
        self.ask(agent, value, budget={name: enough})
        failed = self.ask(agent, value, "failed", budget={name: enough - 1})
        self.assertEqual(failed["error"]["code"], "budget_exceeded", failed)

    def test_a_budget_counts_children_exactly(self) -> None:
        leaf = self.flow(ECHO)
        for flow in {"each": leaf}, [leaf] * 4:
            for name in "steps", "descendants":
                with self.subTest(flow=flow, name=name):
                    self.check_budget(self.flow(flow), [1, 2, 3, 4], name, 4)

    def test_a_budget_counts_the_whole_tree(self) -> None:
        leaf = self.flow(ECHO)
        middle = self.flow([leaf, leaf])
        for name in "steps", "descendants":
            with self.subTest(name):
                self.check_budget(self.flow([middle, middle]), "x", name, 6)

    def test_a_budget_ends_a_flow_that_calls_itself(self) -> None:
        self.flow({"all": [{"flow": "runaway"}, {"flow": "runaway"}]}, "runaway")
        run = self.ask("runaway", status="failed", budget={"descendants": 10})
        self.assertEqual(run["error"]["code"], "budget_exceeded")
        self.runs("agent=runaway&open=true", 0)
        self.assertLess(len(self.get("/v1/runs?agent=runaway&brief=true&limit=500")["runs"]), 60)

    def test_a_budget_is_a_whole_number_that_is_not_negative(self) -> None:
        flow = self.flow(ECHO)
        for budget in {"steps": -1}, {"descendants": 1.5}, {"steps": "many"}:
            self.post_run(flow, {"input": 1, "budget": budget}, status=400)

    def test_a_pause_holds_new_runs_also_after_a_crash(self) -> None:
        flow = self.flow(WAIT)
        begun = self.start(flow)
        self.wait_reason(begun, "go")
        self.cli("queue", "pause", flow)
        held = self.start(flow)
        self.signal(held)
        self.signal(begun)
        self.wait_run(begun)
        self.post_run(flow, {"input": 1}, headers={"Meshnode-Delivery": "ephemeral"}, status=409)
        self.restart()
        self.ask(self.flow(ECHO))
        self.wait_reason(held, f"queue resume {flow}")
        self.assertEqual((self.view(held)["status"], self.view(held)["steps"]), ("pending", []))
        self.assertIs(self.get(f"/v1/agents/{flow}")["paused"], True)
        waiting = self.mesh.spawn("run", flow, "later", node=self.node)
        self.eventually("the command names the pause", lambda: f"queue resume {flow}" in waiting.text())
        self.cli("queue", "resume", flow)
        self.wait_run(held)
        self.assertFalse(self.get(f"/v1/agents/{flow}").get("paused"))
        for action in "queue.paused", "queue.resumed":
            self.eventually(action, lambda action=action: action in str(self.get("/v1/audit")))

    def test_a_pause_does_not_count_against_the_timeout_of_a_calling_agent(self) -> None:
        leaf = self.flow(ECHO)
        model = self.model([Call("leaf", {"query": "x"})], ["done"])
        tool = {"name": "leaf", "type": "agent", "agent": self.flow([leaf])}
        caller = self.agent(model, tools=[tool], orchestration={"timeout_seconds": 3})
        self.cli("queue", "pause", leaf)
        run = self.start(caller)
        self.runs(f"agent={leaf}", 1)
        self.ask(self.flow({"sleep": 4}))
        self.assertEqual(self.view(run)["status"], "running")
        self.cli("queue", "resume", leaf)
        self.assertEqual(self.wait_run(run)["output"], "done")

    def test_a_team_pauses_its_agent_and_deleting_that_ends_the_pause(self) -> None:
        key = self.key("admin", namespace="team")
        self.apply_as(key, "Flow", "team-desk", {"flow": ECHO})
        self.assertIs(self.fetch(key, "POST", "/v1/agents/team-desk/pause").json["paused"], True)
        self.fetch(key, "DELETE", "/v1/definitions/team-desk?kind=Flow", status=204)
        self.apply_as(key, "Flow", "team-desk", {"flow": ECHO})
        self.assertEqual(self.run_as(key, "team-desk")["status"], "completed")
        self.request("POST", "/v1/agents/nobody/pause", status=404)

    def test_a_backlog_follows_the_current_limits(self) -> None:
        for seed in SEEDS:
            with self.subTest(seed=seed):
                chance, backlog = random.Random(seed), Backlog(self)
                for _ in range(ROUNDS):
                    limit = chance.choice([None, 1, 1, 2, 3, 4])
                    key = limit and chance.choice([None, "user"])
                    rate = chance.choice([None, None, "1000/s", "5000/m"])
                    backlog.change(max_concurrency=limit, concurrency_key=key, rate=rate)
                    for _ in range(chance.randint(1, 3)):
                        backlog.add(chance.choice(["ann", "bob"]))
                    backlog.check()
                    backlog.release(chance.choice(backlog.active()))
                    backlog.check()
                backlog.drain()
                backlog.change(max_concurrency=2)
                for _ in range(3):
                    backlog.add("ann")
                backlog.drain()

    def test_a_backlog_follows_a_raised_and_a_removed_rate(self) -> None:
        flow = self.flow(ECHO, rate="1/h")
        runs = [self.start(flow) for _ in range(5)]
        self.runs(f"agent={flow}&status=completed", 1)
        self.flow(ECHO, flow, rate="3/h")
        self.runs(f"agent={flow}&status=completed", 3)
        self.wait_reason(runs[-1], "rate")
        self.flow(ECHO, flow)
        for run in runs:
            self.wait_run(run)

    def test_a_waiting_run_follows_the_changed_limits_of_its_model(self) -> None:
        gate = self.gate()
        model = self.model([gate, "first"], echo)
        agent = self.agent(model, primary={"limits": {"concurrency": 1}})
        first = self.start(agent)
        model.wait_requests(1)
        second = self.start(agent)
        self.wait_reason(second, "configured limits")
        self.agent(model, agent, primary={"limits": {"concurrency": 2}})
        self.wait_run(second)
        self.assertIsNone(model.requests[0].hung_up)
        gate.set()
        self.assertEqual(self.wait_run(first)["output"], "first")


if __name__ == "__main__":
    unittest.main()
