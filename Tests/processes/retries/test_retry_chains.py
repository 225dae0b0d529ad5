"""A step marked `once` takes effect once, however often its run or an ancestor is retried."""

import itertools
import os
import random
import unittest

from retry_support import EXECUTE, RetryCase

# A copied child fails the run (26), a task calls a child after its failure (35), and tasks change their numbers (61).
KNOWN_SEEDS = (26, 35, 61)
# A new `once` step follows the copy of a resumed child.
KNOWN_SHARING_SEEDS = (44,)
AGENTS = """
async def need(gate: str) -> None:
    if not os.path.exists(gate):
        raise ConnectionError(f"{gate} is down")

async def perform(program: list, ctx: Context) -> None:
    for operation in program:
        match operation:
            case ["once" | "shared" as kind, name]:
                await ctx.step(name.replace(".", "-") if kind == "once" else kind, note, name, once=True)
            case ["plain", name]:
                await ctx.step("note", note, name)
                open(name, "w").close()
            case ["wait", name]:
                await ctx.step("wait", until, name)
            case ["need", gate]:
                await ctx.step(gate, need, gate)
            case ["call", agent, inner]:
                await ctx.call(agent, inner)
            case ["session", name, inner]:
                await ctx.call("scripted", inner, session=name)
            case ["both", *branches]:
                for error in await asyncio.gather(*(perform(each, ctx) for each in branches), return_exceptions=True):
                    if error:
                        raise error
            case ["beside", task, main]:
                other = asyncio.create_task(perform(task, ctx))
                try:
                    await perform(main, ctx)
                finally:
                    await other
            case ["finally", body, cleanup]:
                try:
                    await perform(body, ctx)
                except Exception:
                    await perform(cleanup, ctx)
                    raise
                await perform(cleanup, ctx)
            case ["catch" | "reraise" as kind, body, handler]:
                try:
                    await perform(body, ctx)
                except Exception:
                    await perform(handler, ctx)
                    if kind == "reraise":
                        raise

@mesh.agent
async def pool(tag: str, ctx: Context) -> None:
    items = [[["once", f"{tag}.pay"], ["plain", f"{tag}-paid"], ["need", f"{tag}-ship"]]]

    async def clerk(program: list, after: list) -> None:
        await asyncio.gather(*after, return_exceptions=True)
        await perform(program, ctx)
        while items:
            await ctx.call("scripted", items.pop())

    first = asyncio.create_task(clerk([["need", f"{tag}-desk"]], []))
    await asyncio.gather(clerk([], [first]), perform([["wait", f"{tag}-paid"]], ctx), return_exceptions=True)
    await first

for name in ["scripted", *(f"child{number}" for number in range(32))]:
    mesh.agent(name=name)(perform)
"""


def generate(tag, draw, shares_names):
    """A program, and the gates without which its steps fail. Steps that share a name may change their keys."""
    numbers, children, gates = itertools.count(), itertools.count(), []
    kinds = ["call", "call", "reraise", "reraise", "catch", "both", "need"]
    if shares_names:
        children, kinds = itertools.repeat(0), [*kinds, "finally", "finally", "beside"]

    def once():
        return ["shared" if shares_names else "once", f"{tag}.{next(numbers)}"]

    def operation(depth):
        kind = draw.choice(kinds if depth else ["need", ""])
        if kind == "need":
            gates.append(f"{tag}-gate{len(gates)}")
            return [kind, gates[-1]]
        if kind == "call":
            return [kind, f"child{next(children)}", block(depth - 1)]
        return [kind, block(depth - 1), block(depth - 1)] if kind else once()

    def block(depth):
        return [once()] + [operation(depth) for _ in range(draw.randint(1, 2))]

    return block(draw.randint(2, 3)), gates


def is_done(program, effects):
    """Whether these effects include all that a generated program has when it completes."""

    def holds(operation):
        match operation:
            case ["once" | "shared", name]:
                return name in effects
            case ["need", _]:
                return True
            case ["call", _, body] | ["reraise", body, _]:
                return is_done(body, effects)
            case ["catch", body, handler]:
                return is_done(body, effects) or (holds(body[0]) and is_done(handler, effects))
        return all(is_done(branch, effects) for branch in operation[1:])

    return all(map(holds, program))


class RetryChains(RetryCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker(AGENTS)

    def retry_with(self, program, *gates):
        """The id of the retry of a program that has failed without these gates."""
        failed = self.wait_run(self.start("scripted", program), "failed")
        for gate in gates:
            self.open(gate)
        return self.retry(failed)["id"]

    def execute(self, run, step):
        return self.retry(run, {"settle": {step: EXECUTE}})["id"]

    def fail_in_cleanup(self, tag):
        """A child fails, and then the handler that would raise its error again."""
        child = ["call", "scripted", [["once", f"{tag}.wire"], ["need", f"{tag}-ship"]]]
        cleanup = [["call", "scripted", [["once", f"{tag}.mail"]]], ["need", f"{tag}-log"]]
        run = self.wait_run(self.start("scripted", [["reraise", [child], cleanup]]), "failed")
        self.open(f"{tag}-log")
        return run

    def test_a_copied_child_that_fails_the_retry_is_resumed_by_the_next(self):
        run = self.wait_run(self.retry(self.fail_in_cleanup("copy"))["id"], "failed")
        preview = self.get(f"/v1/runs/{run['id']}/retry")
        self.assertLessEqual({"scripted#1", "scripted#1/copy-mail#0"}, set(preview["repeats_if_changed"]))
        retry = self.retry(run)
        self.assertEqual((retry["discards"], preview["repeats"]), (["copy-log#0"], ["copy-log#0"]))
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

    def test_a_concurrent_fallback_is_resumed_only_if_it_is_needed_again(self):
        for kind, fixed in itertools.product(("both", "beside"), (["card", "bill"], ["bill"])):
            tag, paid = f"{kind}-{len(fixed)}", fixed[0]
            with self.subTest(tag):
                card, bill = (
                    [
                        "call",
                        "scripted",
                        [["plain", f"{tag}.{way}"], ["need", f"{tag}-{way}"], ["once", f"{tag}.by-{way}"]],
                    ]
                    for way in ("card", "bill")
                )
                program = [[kind, [["wait", f"{tag}.bill"]], [["catch", [card], [bill]]]]]
                run = self.wait_run(self.start("scripted", program), "failed")
                for way in fixed:
                    self.open(f"{tag}-{way}")
                self.wait_run(self.retry(run)["id"])
                self.assertEqual(self.notes(tag), [f"{tag}.card", f"{tag}.bill", f"{tag}.by-{paid}"])

    def test_a_step_or_child_that_gets_another_key_does_not_take_effect_again(self):
        forms = {"step": lambda name: ["shared", name], "child": lambda name: ["call", "scripted", [["once", name]]]}
        for (kind, form), way in itertools.product(forms.items(), ("execute", "match")):
            tag, step = f"{kind}-{way}", "shared#0" if kind == "step" else "scripted#0"
            with self.subTest(tag):
                body = [["need", f"{tag}-gate"], form(f"{tag}.body")]
                program = [["finally", body, [form(f"{tag}.cleanup")]], form(f"{tag}.later")]
                run = self.stalled_at(self.retry_with(program, f"{tag}-gate"), step)
                self.assertEqual(self.notes(tag), [f"{tag}.cleanup"])
                decision = {"settle": {step: EXECUTE}} if way == "execute" else {"match_by_input": True}
                self.assertFalse(self.wait_run(self.retry(run, decision)["id"]).get("warnings"))
                self.assertEqual(self.notes(tag), [f"{tag}.{name}" for name in ("cleanup", "body", "later")])

    def test_equal_once_steps_each_take_effect(self):
        beep = ["shared", "equal.beep"]
        program = [beep, ["finally", [["need", "equal-gate"], beep], [beep]], beep]
        self.wait_run(self.retry_with(program, "equal-gate"))
        self.assertEqual(self.notes("equal"), ["equal.beep"] * 4)

    def test_a_child_with_another_key_takes_the_once_steps_that_had_not_begun(self):
        cleanup = ["call", "scripted", [["once", "rest.a"], ["need", "rest-inner"], ["once", "rest.b"]]]
        body = [["need", "rest-gate"], ["call", "scripted", []]]
        program = [["finally", body, [["catch", [cleanup], []]]]]
        run = self.stalled_at(self.retry_with(program, "rest-gate", "rest-inner"), "scripted#0")
        self.assertEqual((run["doubts"][0]["input"], self.notes("rest")), ([], ["rest.a"]))
        self.wait_run(self.execute(run, "scripted#0"))
        self.assertEqual(self.notes("rest"), ["rest.a", "rest.b"])

    def test_a_child_that_has_moved_does_not_hold_back_an_equal_one_in_the_next_retry(self):
        child = ["call", "scripted", [["once", "next.mail"]]]
        body = [["need", "next-1"], ["call", "scripted", []]]
        program = [["finally", body, [child]], ["need", "next-2"], child]
        run = self.stalled_at(self.retry_with(program, "next-1"), "scripted#0")
        self.assertEqual((run["doubts"][0]["input"], self.notes("next")), ([], ["next.mail"]))
        run = self.wait_run(self.execute(run, "scripted#0"), "failed")
        self.assertEqual(self.notes("next"), ["next.mail"])
        self.open("next-2")
        self.wait_run(self.retry(run)["id"])
        self.assertEqual(self.notes("next"), ["next.mail"] * 2)

    def test_a_resumed_child_that_another_task_takes_repeats_no_once_step(self):
        run = self.wait_run(self.start("pool", "pool"), "failed")
        self.open("pool-desk")
        self.open("pool-ship")
        self.wait_run(self.retry(run)["id"])
        self.assertEqual(self.notes("pool").count("pool.pay"), 1)

    def test_tasks_call_equal_children_in_their_own_sessions(self):
        al, bo = (["session", name, [["once", "own.mail"]]] for name in ("al", "bo"))
        first = [["need", "own-gate"], al, ["plain", "own.sent"]]
        second = [["catch", [["need", "own-gate"], ["wait", "own.sent"]], []], bo]
        self.wait_run(self.retry_with([["both", first, second]], "own-gate"))
        self.assertEqual(self.notes("own").count("own.mail"), 2)

    def test_random_programs_repeat_no_once_step(self):
        self.search("s", KNOWN_SEEDS, shares_names=False)

    def test_random_programs_with_shared_names_repeat_no_once_step(self):
        self.search("n", KNOWN_SHARING_SEEDS, shares_names=True)

    def search(self, prefix, known_seeds, shares_names):
        first, count = map(int, os.environ.get("RETRY_SEEDS", "0:1").split(":"))
        for seed in sorted({*range(first, first + count), *known_seeds}):
            with self.subTest(seed=seed):
                draw, tag = random.Random(seed), f"{prefix}{seed}"
                program, gates = generate(tag, draw, shares_names)
                run = self.at_rest(self.start("scripted", program))
                retries, settled = 4 * len(gates) + 8, set()
                while run["status"] != "completed" and retries:
                    if run["doubts"]:
                        self.assertTrue(shares_names, (run["doubts"], program))
                        run = self.settle_from_notes(run, tag, settled)
                        continue
                    self.assertEqual((run["status"], run["stalled"]), ("failed", None), program)
                    self.assertRegex(run["error"]["message"], r"gate\d+ is down", program)
                    for gate in gates:
                        if draw.random() < (0.8 if f"{gate} is" in run["error"]["message"] else 0.1):
                            self.open(gate)
                    run, retries = self.at_rest(self.retry(run)["id"]), retries - 1
                effects = self.notes(tag)
                self.assertFalse({name for name in effects if effects.count(name) > 1}, program)
                self.assertEqual(run["status"], "completed", (run.get("error"), program))
                self.assertTrue(is_done(program, effects), (effects, program))

    def settle_from_notes(self, run, tag, settled):
        """Inputs are unique, so the node must recognize the steps in the notes, and ask only once about any other."""
        for doubt in run["doubts"]:
            name = doubt["input"]["text"] if doubt["name"] == "shared" else doubt["input"][0][1]
            self.assertNotIn(name, [*self.notes(tag), *settled], doubt)
            settled.add(name)
        settle = {doubt["step"]: EXECUTE for doubt in run["doubts"]}
        return self.at_rest(self.retry(run, {"settle": settle})["id"])


if __name__ == "__main__":
    unittest.main()
