"""The sessions of 0.3.0 go on, and so do the runs that are open in them.

Tests/fixtures/make_conversation_directories.py started them. A session is named AGENT/SESSION.
"""

import base64
import json
import unittest
from collections import Counter
from pathlib import Path
from typing import Any

from api_support import need
from fixture_workers import FIXTURES, LAST_RELEASE, effects, released_sdk, start_plans, start_typescript
from released_case import NEW, ReleasedCase
from released_conversations import NOTE, PICTURE, TOOLS, ConversationServices
from released_support import differences
from scripted import is_summary, text_of
from typescript_support import needs_typescript

RELEASE = FIXTURES / "1d85fa5"


def path_of(session: str) -> str:
    return f"/v1/agents/{session.replace('/', '/sessions/')}"


def dialog(messages: list[dict[str, Any]]) -> list[str]:
    """The questions and answers, without tool calls."""
    return [text_of(each) for each in messages if each["role"] in ("user", "assistant") and not each.get("tool_calls")]


class ReleasedConversations(ReleasedCase):
    def stored(self, session: str) -> list[dict[str, Any]]:
        """The messages as the release has shown them."""
        return self.saved["answers"][path_of(session)]["messages"]

    def calls(self, agent: str) -> Counter[str]:
        """How often each tool has executed since the upgrade."""
        if agent in ("python", "typescript"):
            return Counter(each.partition(".")[2] for each in effects(self.mesh) if each.startswith(agent))
        return +Counter({tool: len(self.services.requests(f"/{tool}")) for tool in TOOLS})

    def post(self, session: str, text: str) -> Any:
        agent, name = session.split("/")
        run = need(self.node, "POST", f"/v1/agents/{agent}/run", {"input": text, "session": name})
        self.assertEqual((run["status"], run["error"]), ("completed", None), session)
        return run["output"]

    def say(self, session: str, text: str = "go on") -> list[dict[str, Any]]:
        """Returns what the model has got."""
        self.assertEqual(self.post(session, text), "said-new")
        return self.services.last_messages()

    def check_shown(self, session: str, *added: str) -> None:
        stored, shown = self.stored(session), self.get(path_of(session))["messages"]
        self.assertEqual(differences(stored, shown[: len(stored)], session), [])
        self.assertEqual(dialog(shown[len(stored) :]), list(added))

    def check_goes_on(self, session: str, *added: str) -> list[dict[str, Any]]:
        """The next turn has the release's messages, and then the questions and answers `added`."""
        stored, sent = self.stored(session), [each for each in self.say(session) if each["role"] != "system"]
        self.assertEqual([each["role"] for each in sent[: len(stored)]], [each["role"] for each in stored], session)
        for old, new in zip(stored, sent, strict=False):
            self.assertIn(text_of(old), text_of(new))
        self.assertEqual(dialog(sent[len(stored) :]), [*added, "go on"])
        calls = [call["id"] for each in sent for call in each.get("tool_calls") or []]
        self.assertEqual([each["tool_call_id"] for each in sent if each["role"] == "tool"], calls)
        self.check_shown(session, *added, "go on", "said-new")
        return sent

    def check_continues(self, session: str, verb: str, body: Any, output: str, **calls: int) -> None:
        """The run executes only `calls`, and its next request begins with the last one of the release."""
        agent = session.split("/")[0]
        before, count = self.calls(agent), len(self.services.accepted)
        self.runs[session] = need(self.node, "POST", f"/v1/runs/{self.runs[session]}/{verb}", body)["id"]
        self.check_outputs({session: output})
        self.assertEqual(self.calls(agent) - before, calls)
        old, new = self.saved["prompts"][session], self.services.accepted[count].body["messages"]
        self.assertEqual(differences(old, new[: len(old)], session), [])

    def check_files(self) -> None:
        sent = json.dumps(self.check_goes_on("yaml/files"))
        self.assertIn(NOTE.decode(), sent)
        self.assertIn(base64.b64encode(PICTURE).decode(), sent)

    def check_canceled(self) -> None:
        results = [text_of(each) for each in self.check_goes_on("yaml/canceled") if each["role"] == "tool"]
        self.assertEqual((len(results), results[0]), (2, "quick-old"))

    def check_summary(self) -> None:
        session, count = "summarizing/summary", len(self.services.accepted)
        sent = json.dumps(self.say(session))
        for text, is_sent in ("summary-old", True), ("second question", False), ("third question", True):
            self.assertEqual(text in sent, is_sent, f"{text}: {sent}")
        self.say(session)
        self.assertIn("summary-new", json.dumps(self.say(session)))
        asked = json.dumps(next(filter(is_summary, self.services.accepted[count:])).body)
        self.assertIn("summary-old", asked)
        self.assertIn("third question", asked)
        self.check_shown(session, *["go on", "said-new"] * 3)

    def check_shortened(self) -> None:
        session, output = "cramped/shortened", "bulky-old quick-old risky-new said-new"
        self.assertNotIn("oldest word", json.dumps(self.saved["prompts"][session]))
        self.assertIn("shortened to fit", json.dumps(self.saved["prompts"][session]))
        self.check_continues(session, "resume", {"input": True}, output, risky=1)
        # The whole session exceeds the window.
        self.say(session)
        self.check_shown(session, "bulky quick risky", output, "go on", "said-new")

    def check_agent(self, agent: str) -> None:
        self.check_goes_on(f"{agent}/ended")

        self.check_retry_is_refused(self.runs[f"{agent}/failed"])
        self.check_goes_on(f"{agent}/failed")

        output = "quick-old risky-new said-new"
        self.check_continues(f"{agent}/asking", "resume", {"input": True}, output, risky=1)
        self.check_outputs({f"{agent}/queued": "said-new"})
        self.assertEqual(dialog(self.services.last_messages())[-3:], ["quick risky", output, "and then"])
        self.check_goes_on(f"{agent}/asking", "quick risky", output, "and then", "said-new")

        self.assertEqual(self.post(f"{agent}/ended", "quick"), "quick-new said-new")

    def check_worker(self, agent: str) -> None:
        self.check_agent(agent)
        self.assertEqual(self.calls(agent), {"quick": 1, "risky": 1})
        texts = [*dialog(self.stored(f"{agent}/ended")), "go on", "said-new", "quick", "quick-new said-new"]
        history = [{"role": ("user", "assistant")[index % 2], "content": text} for index, text in enumerate(texts)]
        self.assertEqual(differences(history, self.post(f"{agent}/ended", "history")), [])

    def check_python(self, release: Path | None) -> None:
        sdk = released_sdk(self.mesh, release) if release else {}
        start_plans(self.mesh, self.node, "conversation_agents.py", PHASE=NEW, **sdk)
        self.check_worker("python")

    @needs_typescript
    def check_typescript(self, release: Path | None) -> None:
        start_typescript(self.mesh, self.node, NEW, release)
        self.check_worker("typescript")

    def check_archive(self, archive: str, sdks: Path | None) -> None:
        self.open(RELEASE / "conversations" / archive, ConversationServices(NEW))
        for check, *arguments in (
            [self.check_saved_answers],
            [self.check_files],
            [self.check_canceled],
            [self.check_summary],
            [self.check_shortened],
            [self.check_agent, "yaml"],
            [self.check_python, sdks],
            [self.check_typescript, sdks],
        ):
            with self.subTest(check.__name__):
                check(*arguments)
        self.assertEqual(self.calls("yaml"), {"quick": 1, "risky": 2})

    def test_a_killed_node_of_1d85fa5_with_the_last_releases_sdks(self) -> None:
        self.check_archive("killed.tar.xz", LAST_RELEASE)

    def test_a_stopped_node_of_1d85fa5_with_these_sdks(self) -> None:
        self.check_archive("stopped.tar.xz", None)


if __name__ == "__main__":
    unittest.main()
