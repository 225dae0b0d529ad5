"""People retry, settle, cancel and fork generated orders, and the books must be right after each event.

What was shipped is paid exactly once, what was undone is refunded, and what was rejected never happens.
`BOOK_SEEDS=FIRST:COUNT` chooses other seeds.
"""

import json
import os
import random
import re
import sys
import time
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from api_support import need, send
from engine_support import EngineCase
from order_books import Books, Ledger
from order_programs import Generator, Operation, outline, walk
from retry_support import EXECUTE
from sdk_support import start_worker
from support import PATIENCE, Node

# A child inside a step is undone (2), a continued child is undone (3), and `ops` tries to overrule a rejection (9, 10).
KNOWN_SEEDS = (2, 3, 9, 10)
# A debit lies in the later try of a step that a later try has replaced (9).
KNOWN_TRY_SEEDS = (9,)
STORIES_AT_ONCE = 8
# Each bug, with a seed that finds it, and with what the books then say.
PLANTED = {
    "forgotten_answer": (39, "happened twice"),
    "shared_answer": (115, "was shipped without"),
    "ignored_undo": (32, "without"),
    "assumed_undo": (43, "happened twice"),
}
Run = dict[str, Any]


class Story:
    """One order, or a batch of orders, with the approver `cfo` and the admin `ops`, who may not approve."""

    def __init__(self, seed: int, node: Node, folder: Path, keys: dict[str, str], name: str) -> None:
        self.node, self.keys, self.tag = node, keys, f"ledger{seed}{name}"
        self.ledger = Ledger(folder / self.tag)
        self.draw = draw = random.Random(seed)
        generator = Generator(draw)
        self.is_batch = draw.random() < 0.2
        self.orders = (
            [generator.order(draw.randint(1, 2)) for _ in range(2)]
            if self.is_batch
            else [generator.order(draw.randint(2, 3))]
        )
        self.agent = draw.choice(["keeping0", "undoing0", "undoing0"])
        operations = [operation for order in self.orders for operation in walk(order)]
        asks = [each["item"] for each in operations if each["kind"] == "ask"]
        # The decisions are drawn now, since tasks may ask their questions in any order.
        self.to_reject = {item for item in asks if draw.random() < 0.3}
        is_serial = not self.is_batch and all(each["kind"] != "both" for each in operations)
        self.to_cancel = {item for item in asks if is_serial and draw.random() < 0.3}
        self.forks = draw.choice([0, 1, 1, 2])
        self.rounds = 3 * len(operations) + 10
        for each in operations:
            if each["kind"] == "need" and (draw.random() < 0.3 or any(each is order[0] for order in self.orders)):
                self.ledger.add("up", each["item"])
        self.answered: set[str] = set()
        self.events: Counter[str] = Counter()

    def books(self) -> Books:
        return Books(self.orders, self.ledger)

    def note(self, event: str, *details: Any) -> None:
        self.events[event] += 1
        self.ledger.add("#", event, *map(str, details))

    def report(self) -> str:
        programs = [f"{self.agent}: {outline(order)}" for order in self.orders]
        return "\n".join([*programs, *(" ".join(line)[:300] for line in self.ledger.read())])

    def play(self) -> None:
        following: str | None = self.start()
        for _ in range(self.rounds):
            if following is None:
                return
            run = self.at_rest(following)
            self.note(run["status"], run["id"], (run["error"] or {}).get("message", ""))
            self.check(run)
            following = self.go_on(run)
        raise AssertionError("the retries make no progress")

    def start(self) -> str:
        rows = [{"input": {"tag": self.tag, "block": order}} for order in self.orders]
        if not self.is_batch:
            return str(
                need(self.node, "POST", f"/v1/agents/{self.agent}/run", rows[0], headers={"Prefer": "respond-async"})[
                    "id"
                ]
            )
        self.note("batches")
        lines = "\n".join(map(json.dumps, [{}, *rows])).encode()
        return str(need(self.node, "POST", f"/v1/agents/{self.agent}/batch", lines)["id"])

    def at_rest(self, run: str) -> Run:
        """Answers questions until the run has ended, or it or a descendant has stalled."""
        deadline, pause = time.monotonic() + PATIENCE, 0.05
        while time.monotonic() < deadline:
            time.sleep(pause)
            pause = min(pause * 1.5, 0.5)
            view = self.view(run)
            if view["ended"] or (view["stalled"] and not view["questions"]):
                return view
            if questions := [each for each in view["questions"] or [] if each["id"] not in self.answered]:
                self.answer(view, questions[0])
                deadline, pause = time.monotonic() + PATIENCE, 0.05
            # The run may have ended before the second request.
            elif pause == 0.5 and self.doubts(view) and not self.view(view["id"])["ended"]:
                return view
        raise AssertionError(f"run {run} neither ends nor stalls: {view}")

    def view(self, run: str) -> Run:
        return dict(need(self.node, "GET", f"/v1/runs/{run}?follow=true"))

    def doubts(self, run: Run) -> list[Any]:
        return list(send(self.node, "GET", f"/v1/runs/{run['id']}/retry")[1].get("unsettled") or [])

    def answer(self, run: Run, question: Any) -> None:
        item = question["prompt"]
        self.answered.add(question["id"])
        if item in self.to_cancel:
            self.to_cancel.remove(item)
            self.note("cancels", item)
            need(self.node, "POST", f"/v1/runs/{run['id']}/cancel", {})
            return
        self.ledger.add("rejected" if item in self.to_reject else "approved", item)
        body = {"input": item not in self.to_reject, "question": question["id"]}
        need(self.node, "POST", f"/v1/runs/{run['id']}/resume", body, key=self.keys["cfo"])

    def check(self, run: Run) -> None:
        books = self.books()
        assert books.has_timeouts or (run["error"] or {}).get("code") != "undo_failed", "an undo has failed"
        assert (run["status"] == "completed") == all(map(books.is_shipped, self.orders)), "the status is wrong"
        for order in self.orders:
            if run["ended"] and self.agent.startswith("undoing") and not books.is_shipped(order):
                books.check_is_refunded(order)

    def go_on(self, run: Run) -> str | None:
        """The id of the run to wait for, or None at the end of the story."""
        books = self.books()
        for item in sorted(books.down):
            if self.draw.random() < 0.8:
                self.ledger.add("up", item)
        if not run["ended"]:
            return self.retry(run)
        if overruled := self.overrule(run):
            return overruled
        is_over = all(books.is_shipped(order) or books.is_rejected(order) for order in self.orders)
        if self.forks and (is_over or self.draw.random() < 0.2):
            self.forks -= 1
            if fork := self.fork(run):
                return fork
        if is_over and (run["status"] == "completed" or self.draw.random() < 0.6):
            return None
        return self.retry(run)

    def retry(self, run: Run) -> str:
        """Settles each step whose input the preview shows."""
        settle = {doubt["step"]: self.decide(doubt) for doubt in self.doubts(run) if doubt["input"] is not None}
        self.note("retries", json.dumps(settle))
        self.events["settlements"] += len(settle)
        body = {"settle": settle} if settle else {}
        return str(need(self.node, "POST", f"/v1/runs/{run['id']}/retry", body, key=self.keys["cfo"])["id"])

    def decide(self, doubt: Any) -> Any:
        books = self.books()
        operation = books.operations[re.findall(r"item\d+", json.dumps(doubt["input"]))[0]]
        self.note("doubts", operation["item"], doubt["reason"])
        if "continued as new runs" in doubt["reason"]:
            # The whole child starts again, so the person first takes back what has stayed.
            self.void([operation])
        elif operation["item"] in books.standing:
            is_lost = operation.get("loss") or operation.get("undo_loss")
            assert is_lost, f"the retry has not recognized {operation['item']}"
            return {"result": books.standing[operation["item"]]}
        return EXECUTE

    def void(self, block: list[Operation]) -> None:
        books = self.books()
        for operation in walk(block):
            if operation["item"] in books.standing or operation["item"] in books.debits:
                self.ledger.add("void", operation["item"])

    def overrule(self, run: Run) -> str | None:
        """`ops` gives a result to one of the steps that a rejection has failed. The books show it if that works."""
        keys, prefix, view = [], "", run
        while steps := [each for each in view["steps"] if "was rejected" in json.dumps(each["error"])]:
            keys += [prefix + step["key"] for step in steps]
            if not (calls := [step for step in steps if step["child"]]):
                break
            prefix += calls[-1]["key"] + "/"
            view = self.view(calls[-1]["child"])
        if not keys or run["status"] == "completed":
            return None
        body = {"settle": {self.draw.choice(sorted(keys)): {"result": []}}}
        status, answer = send(self.node, "POST", f"/v1/runs/{run['id']}/retry", body, key=self.keys["ops"])
        self.note("attempts to overrule", json.dumps(body), status)
        assert status in (202, 403, 409), answer
        return str(answer["id"]) if status == 202 else None

    def fork(self, run: Run) -> str | None:
        """Takes back by hand what the fork is meant to repeat. The approver now agrees to all that is asked again."""
        if self.is_batch:
            starts = [
                (f"row#{index}", order) for index, order in enumerate(self.orders) if run["status"] != "completed"
            ]
        else:
            keys, [order] = {step["key"] for step in run["steps"]}, self.orders
            named = [
                (f"{each['name']}#0", order[index:])
                for index, each in enumerate(order)
                if each["name"] not in ("pay", "mail") and each["kind"] != "call"
            ]
            starts = [(key, rest) for key, rest in named if key in keys]
        if not starts:
            return None
        key, rest = self.draw.choice(starts)
        self.note("forks", key)
        self.void(rest)
        for operation in walk(rest):
            if operation["kind"] == "ask":
                self.ledger.add("withdrawn", operation["item"])
                self.to_reject.discard(operation["item"])
        return str(need(self.node, "POST", f"/v1/runs/{run['id']}/retry", {"from": key}, key=self.keys["cfo"])["id"])


class TryStory(Story):
    """With steps that are tried again, refunds that time out, and cancels of failed runs."""

    def __init__(self, seed: int, node: Node, folder: Path, keys: dict[str, str], name: str) -> None:
        super().__init__(seed, node, folder, keys, name)
        self.generator = Generator(self.draw)
        self.generator.count = 1000
        for order in self.orders:
            blocks = [order, *(block for each in walk(order) for block in each["blocks"])]
            for block in self.draw.sample(blocks, min(2, len(blocks))):
                block.insert(self.draw.randint(1, max(1, len(block) - 2)), self.tried_step(depth=1))
            for operation in walk(order, enters_catch=False):
                if operation["kind"] == "pay" and self.draw.random() < 0.4:
                    operation["undo_loss"] = self.draw.choice(["request", "answer"])
        self.rounds += 60

    def tried_step(self, depth: int) -> Operation:
        """Its function fails at least once after an effect."""
        draw, new = self.draw, self.generator.new
        block = [self.effect(depth) for _ in range(draw.randint(1, 3))]
        for kind in ("stumble", "need")[: draw.randint(1, 2)]:
            block.insert(draw.randint(1, len(block)), new(kind))
        return new("step", block, once=False, tries=draw.choice(["recorded", "memory"]))

    def effect(self, depth: int) -> Operation:
        draw, new = self.draw, self.generator.new
        match draw.choice(["debit", "debit", "debit", "mail", "call", *["step"] * depth]):
            case "debit":
                way = draw.choice(["call", "call", "ask", "step"])
                return new("debit", way=way, times=draw.randint(1, 2), refuses_after=int(draw.random() * 3))
            case "mail":
                return new("mail")
            case "call":
                return new("call", [new("mail"), new("need")][: draw.randint(1, 2)])
        return self.tried_step(depth - 1)

    def retry(self, run: Run) -> str:
        if run["status"] == "failed" and not self.is_batch and self.draw.random() < 0.3:
            self.note("cancels", run["id"])
            run = self.at_rest(need(self.node, "POST", f"/v1/runs/{run['id']}/cancel", {})["id"])
        return super().retry(run)


class RetryBooks(EngineCase):
    serves_tcp = True

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        start_worker(cls.mesh, [cls.node], str(Path(__file__).with_name("order_agents.py")))
        cls.keys = {
            name: need(cls.node, "POST", "/v1/apikeys", {"name": name, "role": "admin"})["key"]
            for name in ("cfo", "ops")
        }

    def test_the_books_of_random_orders_are_right(self) -> None:
        first, count = map(int, os.environ.get("BOOK_SEEDS", "0:6").split(":"))
        self.play(Story, sorted({*range(first, first + count), *KNOWN_SEEDS}))

    def test_the_books_are_right_with_further_tries(self) -> None:
        first, count = map(int, os.environ.get("BOOK_SEEDS", "0:2").split(":"))
        self.play(TryStory, sorted({*range(first, first + count), *KNOWN_TRY_SEEDS}))

    def play(self, kind: type[Story], seeds: list[int]) -> None:
        stories = [kind(seed, self.node, self.mesh.folder, self.keys, kind.__name__) for seed in seeds]
        with ThreadPoolExecutor(STORIES_AT_ONCE) as pool:
            plays = [pool.submit(story.play) for story in stories]
            for seed, story, play in zip(seeds, stories, plays, strict=True):
                with self.subTest(seed=seed):
                    if error := play.exception():
                        self.fail(f"seed {seed}: {error!r}\n{story.report()}")
        print(dict(sum((story.events for story in stories), Counter())), file=sys.stderr)

    def plant(self, bug: str) -> None:
        self.node.environment["MESHLOCAL_PLANTED"] = bug
        self.mesh.restart([self.node])

    def test_the_search_finds_planted_bugs(self) -> None:
        if b"MESHLOCAL_PLANTED" not in Path(self.mesh.binary).read_bytes():
            self.skipTest("NOT TESTED HERE: only a debug build plants bugs")
        self.addCleanup(self.plant, "")
        for bug, (seed, finding) in PLANTED.items():
            self.plant(bug)
            with self.subTest(bug=bug), self.assertRaisesRegex(AssertionError, finding):
                TryStory(seed, self.node, self.mesh.folder, self.keys, bug).play()


if __name__ == "__main__":
    unittest.main()
