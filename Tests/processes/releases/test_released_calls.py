"""The conversations of 0.4.0 go on in YAML, Python and TypeScript, and no call of theirs is lost or repeated.

Tests/fixtures/make_call_directories.py started them. released_calls.py lists them, and call_table.py has their tools.
"""

import json
import unittest
from pathlib import Path

from call_conversation import Conversation
from call_table import AGENTS
from fixture_workers import FIXTURES, LAST_RELEASE
from released_calls import CASES, CallServices
from released_case import ReleasedCase
from scripted import is_summary
from typescript_support import needs_typescript

RELEASE = FIXTURES / "daa9d75"


class ReleasedCalls(ReleasedCase):
    """The effects that a script counts are those since the upgrade."""

    def check_completed(self, talk: Conversation) -> None:
        talk.check_steps(talk.view())
        prompt = talk.go_on()
        talk.check_messages(prompt, [talk.results()], ["Done.", f"Next {talk.case}."])
        talk.check_file(is_there=True)
        talk.rewind()
        talk.check_note()

    def check_rewound(self, talk: Conversation) -> None:
        talk.check_note()

    def check_cut(self, talk: Conversation) -> None:
        sent = json.dumps(talk.go_on())
        self.assertIn("the summary", sent)
        self.assertNotIn("Turn 0: word word", sent)
        asked = self.services.requests("/v1/chat/completions")
        self.assertEqual(sum(map(is_summary, asked)), 0, "the cut is made again")

    def check_failed(self, talk: Conversation) -> None:
        talk.check_steps(talk.view())
        self.check_retry_is_refused(talk.run)
        talk.check_effects(0)

    def check_canceled(self, talk: Conversation) -> None:
        talk.check_steps(talk.view(), is_stopped=True)
        self.check_retry_is_refused(talk.run)
        talk.check_effects(0)

    def check_asking(self, talk: Conversation) -> None:
        talk.check_steps(talk.finish("completed"))
        talk.check_next_turn([talk.results()], "Done.")
        talk.check_effects(1)

    def check_open(self, talk: Conversation) -> None:
        """A call that the upgrade has interrupted ends as it would in the retry of a canceled run."""
        talk.check_steps(talk.finish("completed"))
        talk.check_next_turn([talk.results("retried")], "Done.")
        talk.check_effects(talk.kind.effects[2] - talk.kind.effects[1])

    def check_open_to_be_canceled(self, talk: Conversation) -> None:
        talk.cancel()
        talk.script.holds = False
        talk.check_messages(talk.messages(), [talk.results("stopped")], ["[canceled]"])
        talk.check_effects(0)
        self.check_canceled(talk)

    def check_agent(self, agent: str, sdks: Path | None) -> None:
        self.services.start_worker(agent, self.mesh, self.node, sdks)
        for case, saved in CASES.items():
            if saved.agent == agent:
                with self.subTest(saved):
                    check = getattr(self, "check_" + saved.state.replace(",", "").replace(" ", "_"))
                    check(Conversation(self.node, agent, case, self.services.scripts, self.runs[str(case)]))

    @needs_typescript
    def check_typescript(self, sdks: Path | None) -> None:
        self.check_agent("typescript", sdks)

    def check_archive(self, archive: str, sdks: Path | None) -> None:
        services = CallServices()
        for case, saved in CASES.items():
            services.scripts[case].holds = saved.state == "open, to be canceled"
        self.open(RELEASE / "calls" / archive, services)
        with self.subTest("the saved answers"):
            self.check_saved_answers()
        for agent in AGENTS[:2]:
            self.check_agent(agent, sdks)
        with self.subTest("typescript"):
            self.check_typescript(sdks)

    def test_a_killed_node_of_daa9d75_with_the_last_releases_sdks(self) -> None:
        self.check_archive("killed.tar.xz", LAST_RELEASE)

    def test_a_stopped_node_of_daa9d75_with_these_sdks(self) -> None:
        self.check_archive("stopped.tar.xz", None)


if __name__ == "__main__":
    unittest.main()
