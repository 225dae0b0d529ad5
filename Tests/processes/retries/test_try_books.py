"""Generated flows, traversals, workflows and chains try their children again, and each order must be paid exactly once.

`BOOK_SEEDS=FIRST:COUNT` chooses other seeds.
"""

import os
import random
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from agent_support import NUMBERS
from try_support import TryCase, call, policy, retry

# isort: split
from scripted import echo

WAYS = ("flow", "fallback", "traverse", "workflow", "jump", "chain")
PLANTED = {"fresh_child": WAYS, "assumed_child": WAYS, "revived_failure": ("fallback",)}
STORIES_AT_ONCE = 4
RETRIES_MAX = 40


class WrongBooks(AssertionError):
    pass


class Story:
    """One program, which a person retries and settles until it completes."""

    def __init__(self, case: TryCase, way: str, seed: int) -> None:
        self.case, self.way, self.seed = case, way, seed
        self.tag, self.draw = f"books{next(NUMBERS)}", random.Random(f"{way} {seed}")
        self.owed: Counter[str] = Counter()
        """How often each order must be paid."""
        self.alternatives: list[tuple[str, str]] = []
        """Exactly one order of each pair must be paid."""
        self.count = 0
        self.input: Any = "go"
        self.agent = getattr(self, way)()

    # The programs

    def name(self, *faults: str) -> str:
        self.count += 1
        return f"{self.tag}.i{self.count}.{self.draw.choice(faults)}"

    def order(self, *faults: str, times: int = 1) -> str:
        """The first order of a program fails after its charge."""
        faults = faults or ("ok", "check1", "charge1", "ship1", "ship2")
        order = self.name(*faults if self.count else ["ship1"])
        self.owed[order] = times
        return order

    def callee(self) -> str:
        return self.draw.choice(["pay", "pay", "nested"])

    def node(self, depth: int) -> Any:
        kinds = ["call", "doubt", "each", "loop", "all", "try"] + ["steps", "retry"] * depth
        match self.draw.choice(kinds):
            case "call":
                return call(self.order(), self.callee())
            case "doubt":
                return call(self.order("chargehang1"), self.callee())
            case "each":
                order = self.order(times=2)
                return [{"map": repr([order, order])}, {"each": self.callee(), "concurrency": 1}]
            case "loop":
                turn = [{"and_then": call(self.order(times=2))}, {"map": "{done: 1} if input else {continue: 1}"}]
                return [{"map": "0"}, {"loop": turn}]
            case "all":
                return {"all": [[call(self.order()) for _ in range(self.draw.randint(1, 2))] for _ in range(2)]}
            case "try":
                return self.guarded("ok", "check1", "ship1")
            case "steps":
                return [self.node(depth - 1) for _ in range(2)]
        return retry(self.node(depth - 1), 2)

    def guarded(self, *faults: str) -> Any:
        self.alternatives.append(pair := (self.name("check1", "charge1"), self.name(*faults)))
        return {"try": call(pair[0]), "fallback_to": call(pair[1])}

    def flow(self) -> str:
        body = [call(self.order()), self.node(1), self.node(1)]
        self.draw.shuffle(body)
        # A call after the tries must not be taken for one of them.
        self.owed[first := next(iter(self.owed))] += 1
        return self.case.define(self.tag, flow=[retry(body, self.draw.randint(2, 5)), call(first)])

    def fallback(self) -> str:
        return self.case.define(self.tag, flow=retry([self.guarded("ship1", "ship2"), self.node(0)], 4))

    def traverse(self) -> str:
        orders = [self.order(), self.order(), self.order("ok", "ship2", "chargehang1")]
        self.input = {"orders": orders, "agent": self.callee(), "attempts": self.draw.randint(2, 3)}
        self.input["lanes"] = self.draw.choice([1, 3])
        return "traversing"

    def step(self, **fields: Any) -> dict[str, Any]:
        return {"agent": self.callee(), "input": self.order(), **fields}

    def workflow(self) -> str:
        first, *others = (self.step(name=name, retry=policy(3)) for name in "abc")
        return self.case.define(self.tag, "Workflow", steps=[first, {"name": "both", "parallel": others}])

    def jump(self) -> str:
        steps = [self.step(name="a", on_error="a")]
        steps.append({"name": "both", "parallel": [self.step(name=name) for name in "bc"], "on_error": "both"})
        return self.case.define(self.tag, "Workflow", steps=steps)

    def chain(self) -> str:
        handlers = self.draw.sample([("pay", "count"), ("nested", "continue")], 2)
        links = [self.step(agent=agent, retry=policy(3), on_error=handler) for agent, handler in handlers]
        chain = {"mode": self.draw.choice(["sequential", "parallel"]), "on_complete": links}
        return str(self.case.agent(self.case.model(echo), self.tag, chain=chain))

    # The person

    def play(self) -> None:
        run = self.case.at_rest(self.case.start(self.agent, self.input))
        for _ in range(RETRIES_MAX):
            if run["status"] == "completed":
                return self.check()
            if any(count > self.owed.get(order, 1) for order, count in self.charges().items()):
                self.check()
            assert run["ended"], run
            run = self.case.at_rest(self.case.retry(run, {"settle": self.settlements(run)})["id"])
        raise AssertionError(f"the retries make no progress: {run}")

    def settlements(self, run: Any) -> dict[str, Any]:
        """Only an order that is owed once can be in doubt."""
        decisions = {}
        for doubt in self.case.get(f"/v1/runs/{run['id']}/retry")["unsettled"]:
            owner, rest = run, doubt["step"]
            while calls := [step for step in owner["steps"] if rest.startswith(step["key"] + "/") and step["child"]]:
                owner, rest = self.case.view(calls[0]["child"]), rest[len(calls[0]["key"]) + 1 :]
            if owner is not run:
                decisions[doubt["step"]] = {"result": None} if self.charges()[owner["input"]] else {"execute": True}
        return decisions

    # The books

    def charges(self) -> Counter[str]:
        return Counter(order for order, step, _ in self.case.entries(self.tag) if step == "charge")

    def check(self) -> None:
        entries, owed = self.case.entries(self.tag), self.owed.copy()
        for pair in self.alternatives:
            owed[max(pair, key=self.charges().__getitem__)] = 1
        # A plain step that a cancel has interrupted executes again, with the same key.
        keys = Counter((order, step) for order, step, _ in set(entries) if step != "failed")
        expected = {(order, step): times for order, times in owed.items() for step in ("check", "charge", "ship")}
        shipped = {key: count for key, count in keys.items() if key[0] in owed or key[1] != "check"}
        if self.charges() != owed or shipped != expected:
            raise WrongBooks(f"{self.way} {self.seed}: {dict(owed)} is owed, but the books have {entries}")


class TryBooks(TryCase):
    def test_each_order_is_paid_once(self) -> None:
        first, count = map(int, os.environ.get("BOOK_SEEDS", "0:3").split(":"))
        # Flows differ most from seed to seed.
        seeds = {way: range(first, first + count * (3 if way == "flow" else 1)) for way in WAYS}
        stories = [Story(self, way, seed) for way in WAYS for seed in seeds[way]]
        with ThreadPoolExecutor(STORIES_AT_ONCE) as pool:
            for story, play in [(story, pool.submit(story.play)) for story in stories]:
                with self.subTest(way=story.way, seed=story.seed):
                    play.result()


class PlantedBugs(TryCase):
    def test_the_search_finds_them_in_each_way(self) -> None:
        if b"MESHLOCAL_PLANTED" not in Path(self.mesh.binary).read_bytes():
            self.skipTest("NOT TESTED HERE: only a debug build plants bugs")
        for bug, ways in PLANTED.items():
            self.node.environment["MESHLOCAL_PLANTED"] = bug
            self.mesh.restart([self.node])
            for way in ways:
                with self.subTest(bug=bug, way=way), self.assertRaises(WrongBooks):
                    Story(self, way, 0).play()


if __name__ == "__main__":
    unittest.main()
