"""The command line shows the steps that a retry cannot decide, and the commands that it prints settle them."""

import re
import shlex
import unittest

from engine_support import EngineCase

AGENTS = """
async def send(tag: str, text: str) -> str:
    await note(f"{tag}.{text}")
    if not os.path.exists(tag):
        raise TimeoutError("no answer")
    return "sent"

async def need(gate: str) -> None:
    if not os.path.exists(gate):
        raise ConnectionError(f"{gate} is down")

async def write(tag: str, text: str) -> str:
    await note(f"{tag}.{text}")
    return text

@mesh.agent
async def wiring(tag: str, ctx: Context) -> str:
    return await ctx.step("-Ann's a=1", send, tag, "wire", once=True)

@mesh.agent
async def mailing(tag: str, ctx: Context) -> str:
    try:
        await ctx.step("check", need, tag)
    except ConnectionError:
        await ctx.step("mail", write, tag, "sorry", once=True)
        raise
    return await ctx.step("mail", write, tag, "thanks", once=True)

@mesh.agent
async def delegating(tag: str, ctx: Context) -> str:
    return await ctx.call(mailing, tag)
"""


class RetryCommands(EngineCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker(AGENTS)

    def cli(self, *arguments):
        return self.succeed(self.node.command(*arguments)).stdout

    def failed(self, agent, tag):
        """The id of a run that has failed, and whose cause is gone."""
        run = self.wait_run(self.start(agent, tag), "failed")["id"]
        self.open(tag)
        return run

    def follow(self, text, case, result=""):
        """Runs the command that the text gives for this case."""
        [command] = re.findall(rf"if it {case}: +meshnode (.*)", text)
        return self.cli(*(word.replace("JSON", result) for word in shlex.split(command))).strip()

    def stalled(self, agent, tag):
        """The id of a retry that has met the second mail."""
        run = self.cli("runs", "retry", self.failed(agent, tag)).strip()
        self.node.wait_until("a step is unsettled", lambda: "is unsettled" in self.cli("runs", "show", run))
        return run

    def test_the_printed_commands_settle_a_step_with_any_name(self):
        for tag, case, output, wires in ("lost", "has not happened", "sent", 2), ("paid", "has happened", "a=b", 1):
            run = self.failed("wiring", tag)
            self.assertIn("is unsettled", self.cli("runs", "show", run))
            retry = self.follow(self.cli("runs", "retry", run, "--dry-run"), case, '"a=b"')
            self.assertEqual((self.wait_run(retry)["output"], len(self.notes(tag))), (output, wires))

    def test_a_stall_shows_the_earlier_step_and_does_not_advise_accepting_changes(self):
        run = self.stalled("mailing", "doubt")
        shown = self.cli("runs", "show", run)
        self.assertRegex(shown, r"input: .*thanks.*\n.*could be the earlier mail#0: completed, result .*sorry")
        self.assertNotIn("--accept-changes", shown)
        self.wait_run(self.cli("runs", "retry", run, "--match-by-input").strip())
        self.assertEqual(self.notes("doubt"), ["doubt.sorry", "doubt.thanks"])

    def test_a_parent_goes_on_when_the_step_of_its_child_is_settled(self):
        run = self.stalled("delegating", "child")
        self.assertEqual(self.follow(self.cli("runs", "retry", run, "--dry-run"), "has not happened"), run)
        self.assertEqual(self.wait_run(run)["output"], "thanks")


if __name__ == "__main__":
    unittest.main()
