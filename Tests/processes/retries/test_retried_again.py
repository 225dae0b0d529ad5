"""A retry that follows an undo leaves a journal from which the next retry or fork still knows what has happened."""

import unittest

from retry_support import RetryCase

# A word is a step. A list is a step or a child with further words, as its first word says.
AGENTS = """
async def need(tag: str, gate: str) -> None:
    if not os.path.exists(f"{tag}-{gate}"):
        raise ConnectionRefusedError(f"{gate} is down")

async def pay(tag: str) -> None:
    await need(tag, "card")
    await note(f"{tag}.pay")

async def perform(job: dict, ctx: Context) -> None:
    tag = job["tag"]
    for word in job["words"]:
        match word:
            case "pay":
                undoable = ctx.with_options(undo=lambda _: note(f"{tag}.refund"))
                await undoable.step(word, pay, tag, once=True)
            case "mail" | "ship":
                await ctx.step(word, note, f"{tag}.{word}", once=True)
            case ["child", *words]:
                await ctx.call("order", {"tag": tag, "words": words})
            case ["step", *words]:
                await ctx.step("outer", perform, {"tag": tag, "words": words}, ctx)
            case ["both", *tasks]:
                jobs = (perform({"tag": tag, "words": words}, ctx) for words in tasks)
                await asyncio.gather(*jobs)
            case _:
                await ctx.step(word, need, tag, word)

mesh.agent(name="order", undo_on_failure=True)(perform)
"""


class RetriedAgain(RetryCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.worker(AGENTS)

    def books(self, tag: str) -> list[str]:
        return [note.split(".")[1] for note in self.notes(tag)]

    def failed(self, tag: str, *words: object) -> dict[str, object]:
        """A run that has passed the gates `stock` and `card`, and has failed at `bank`, which is open now."""
        self.open(f"{tag}-stock")
        self.open(f"{tag}-card")
        run = self.wait_run(self.start("order", {"tag": tag, "words": words}), "failed")
        self.open(f"{tag}-bank")
        return dict(run)

    def test_a_fork_of_a_retry_keeps_what_was_executed_before_a_copied_step(self) -> None:
        cases = {
            "step": (["pay", "stock"], "stock#0"),
            "child": ([["child", "pay"], "stock"], "stock#0"),
            "task": ([["both", ["pay", "stock"], ["stock", "stock", "stock"]]], "0/stock#0"),
        }
        for tag, (words, step) in cases.items():
            with self.subTest(tag):
                run = self.wait_run(self.retry(self.failed(tag, *words, "bank", "ship"))["id"])
                fork = self.wait_run(self.retry(run, {"from": "bank"})["id"])
                for source in run, fork:
                    self.wait_run(self.retry(source, {"from": step})["id"])
                self.assertEqual(self.books(tag), ["pay", "refund", "pay"] + ["ship"] * 4)

    def test_a_fork_of_a_retry_repeats_the_copied_steps_after_an_executed_one(self) -> None:
        run = self.wait_run(self.retry(self.failed("later", "pay", "mail", "bank"))["id"])
        self.wait_run(self.retry(run, {"from": "pay"})["id"])
        self.assertEqual(self.books("later"), ["pay", "mail", "refund", "pay", "pay", "mail"])

    def test_a_fork_repeats_only_the_undone_steps_of_an_earlier_child(self) -> None:
        self.wait_run(self.retry(self.failed("part", ["child", "pay", "mail"], "bank"), {"from": "bank"})["id"])
        self.assertEqual(self.books("part"), ["pay", "mail", "refund", "pay"])

    def test_an_effect_before_a_failure_is_not_taken_for_its_fallback(self) -> None:
        run = self.failed("before", ["step", ["child", "pay"], ["step", "mail", "bank"]])
        self.wait_run(self.retry(run)["id"])
        self.assertEqual(self.books("before"), ["pay", "mail", "refund", "pay"])

    def test_an_effect_inside_a_step_outlasts_a_retry_that_has_not_reached_the_step(self) -> None:
        run = self.failed("outlasts", "pay", ["step", ["child", "pay"], "mail"], "bank")
        (self.mesh.folder / "outlasts-card").unlink()
        run = self.wait_run(self.retry(run)["id"], "failed")
        self.open("outlasts-card")
        self.wait_run(self.retry(run)["id"])
        self.assertEqual(self.books("outlasts"), ["pay", "pay", "mail", "refund", "refund", "pay", "pay"])


if __name__ == "__main__":
    unittest.main()
