"""A step marked `once` takes effect once, however often its run or an ancestor is retried."""

import itertools
import os
import random
import unittest

from support import wait_until
from test_run_engine import EngineCase

# A copied child fails the run (26), a task calls a child after its failure (35), and tasks change their numbers (61).
KNOWN_SEEDS = (26, 35, 61)
AGENTS = """
from meshnode import OutcomeUnknown

async def need(gate: str) -> None:
    if not os.path.exists(gate):
        raise ConnectionError(f"{gate} is down")

async def perform(program: list, ctx: Context) -> None:
    for operation in program:
        match operation:
            case ["once", name]:
                try:
                    await ctx.step(name.replace(".", "-"), note, name, once=True)
                except OutcomeUnknown:
                    pass
            case ["plain", name]:
                await ctx.step("note", note, name)
                open(name, "w").close()
            case ["wait", name]:
                await ctx.step("wait", until, name)
            case ["need", gate]:
                await ctx.step(gate, need, gate)
            case ["call", agent, inner]:
                await ctx.call(agent, inner)
            case ["both", *branches]:
                for error in await asyncio.gather(*(perform(each, ctx) for each in branches), return_exceptions=True):
                    if error:
                        raise error
            case ["catch" | "reraise" as kind, body, handler]:
                try:
                    await perform(body, ctx)
                except Exception:
                    await perform(handler, ctx)
                    if kind == "reraise":
                        raise

for name in ["scripted", *(f"child{number}" for number in range(32))]:
    mesh.agent(name=name)(perform)
"""


def generate(tag, draw):
    """A program, and the gates without which its steps fail. Each step and each child has its own name."""
    numbers, children, gates = itertools.count(), itertools.count(), []

    def once():
        return ["once", f"{tag}.{next(numbers)}"]

    def operation(depth):
        kind = draw.choice(["call", "call", "reraise", "reraise", "catch", "both", "need"] if depth else ["need", ""])
        if kind == "need":
            gates.append(f"{tag}-gate{len(gates)}")
            return [kind, gates[-1]]
        if kind == "call":
            return [kind, f"child{next(children)}", block(depth - 1)]
        return [kind, block(depth - 1), block(depth - 1)] if kind else once()

    def block(depth):
        return [once()] + [operation(depth) for _ in range(draw.randint(1, 2))]

    return block(draw.randint(2, 3)), gates


class RetryChains(EngineCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker(AGENTS)

    def retry(self, run, body=None):
        return self.request("POST", f"/v1/runs/{run['id']}/retry", body or {}, status=202)

    def fail_in_cleanup(self, tag):
        """A child fails, and then the handler that would raise its error again."""
        child = ["call", "scripted", [["once", f"{tag}.wire"], ["need", f"{tag}-ship"]]]
        cleanup = [["call", "scripted", [["once", f"{tag}.mail"]]], ["need", f"{tag}-log"]]
        run = self.wait_run(self.start("scripted", [["reraise", [child], cleanup]]), "failed")
        self.open(f"{tag}-log")
        return run

    def test_a_copied_child_that_fails_the_retry_is_resumed_by_the_next(self):
        run = self.wait_run(self.retry(self.fail_in_cleanup("copy"))["id"], "failed")
        retry = self.retry(run)
        self.assertEqual(retry["discards"], ["scripted#1", "copy-log#0", "scripted#1/copy-mail#0"])
        run = self.wait_run(retry["id"], "failed")
        self.open("copy-ship")
        self.wait_run(self.retry(run)["id"])
        self.assertEqual(self.notes("copy"), ["copy.wire", "copy.mail"])

    def test_the_retry_of_a_fork_leaves_the_child_to_the_first_run(self):
        first = self.fail_in_cleanup("fork")
        fork = self.wait_run(self.retry(first, {"from": "fork-log"})["id"], "failed")
        self.open("fork-ship")
        self.wait_run(self.retry(fork)["id"])
        self.assertEqual(self.notes("fork"), ["fork.wire", "fork.mail"])
        self.assertIsNone(self.view(self.view(first["id"])["steps"][0]["child"]).get("retried_as"))

    def test_a_fallback_in_a_task_is_resumed_only_if_it_is_needed_again(self):
        for tag, fixed, paid in (("first", ["card", "bill"], "card"), ("second", ["bill"], "bill")):
            with self.subTest(tag):
                card, bill = (
                    [
                        "call",
                        "scripted",
                        [["plain", f"{tag}.{way}"], ["need", f"{tag}-{way}"], ["once", f"{tag}.by-{way}"]],
                    ]
                    for way in ("card", "bill")
                )
                program = [["both", [["catch", [card], [bill]]], [["wait", f"{tag}.bill"]]]]
                run = self.wait_run(self.start("scripted", program), "failed")
                for way in fixed:
                    self.open(f"{tag}-{way}")
                self.wait_run(self.retry(run)["id"])
                self.assertEqual(self.notes(tag), [f"{tag}.card", f"{tag}.bill", f"{tag}.by-{paid}"])

    def test_random_programs_repeat_no_once_step(self):
        first, count = map(int, os.environ.get("RETRY_SEEDS", "0:4").split(":"))
        for seed in sorted({*range(first, first + count), *KNOWN_SEEDS}):
            with self.subTest(seed=seed):
                draw, tag = random.Random(seed), f"s{seed}"
                program, gates = generate(tag, draw)
                run = self.ended(self.start("scripted", program))
                for _ in range(4 * len(gates) + 8):
                    if run["status"] == "completed":
                        break
                    for gate in gates:
                        if draw.random() < (0.8 if f"{gate} is" in run["error"]["message"] else 0.1):
                            self.open(gate)
                    run = self.ended(self.retry(run)["id"])
                effects = self.notes(tag)
                self.assertFalse({name for name in effects if effects.count(name) > 1}, program)
                self.assertEqual(run["status"], "completed", (run.get("error"), program))

    def ended(self, run):
        view = wait_until(f"run {run} has ended", lambda: ((now := self.view(run))["ended"] or now["stalled"]) and now)
        self.assertIsNone(view["stalled"])
        return view


if __name__ == "__main__":
    unittest.main()
