"""The example of guardrails with its real models. It prints the error rates that the manual states."""

import json
import re
import subprocess
import sys
import unittest
from pathlib import Path

from agent_support import AgentCase
from scripted import echo
from sdk_support import sockets
from support import ROOT, wait_until

# isort: split
import agent_client
import real_model

EXAMPLE = ROOT / "cluster/examples/guardrails"
SHOP = (EXAMPLE / "shop.yaml").read_text()
TOPICS = re.findall(r"(?m)^ {10}- (.+)", SHOP)


def sample() -> list[tuple[str, list[str], str]]:
    rows = [line.split("|") for line in Path(__file__).with_name("guardrail_sample.txt").read_text().splitlines()[1:]]
    return [(kind.strip(), list(filter(None, names.strip().split(", "))), text.strip()) for kind, names, text in rows]


class Example(AgentCase):
    @classmethod
    def setUpClass(cls) -> None:
        python = real_model.python_with_transformers()
        if python is None:
            raise unittest.SkipTest("NOT TESTED HERE: no conda client is in PATH")
        super().setUpClass()
        environment = {"MESHNODE_NODE": sockets(cls.nodes), "PYTHONPATH": ROOT / "cluster/sdk/python"}
        variables = [f"{name}={value}" for name, value in {**environment, "OMP_NUM_THREADS": 1}.items()]
        worker = subprocess.Popen(["env", *variables, python, EXAMPLE / "classifiers.py"], cwd=cls.mesh.folder)
        cls.addClassCleanup(worker.wait)
        cls.addClassCleanup(worker.kill)

        def is_serving() -> bool:
            assert worker.poll() is None, "the worker has exited"
            return cls.node.request("GET", "/v1/agents/find_topics").status == 200

        wait_until("the models are loaded", is_serving, real_model.LOAD_SECONDS, poll=1)

    def found(self, agent: str, text: str, **fields: object) -> list[str]:
        return self.ask(agent, {"text": text, **fields})["output"]

    def test_the_shop_hides_names_and_blocks_harm_and_other_topics(self) -> None:
        model = self.model(echo)
        text = SHOP.replace("provider: ollama", "provider: openai_compat").replace("http://127.0.0.1:11434", model.url)
        agent_client.apply(self.nodes, "shop", text)
        run = self.ask("shop", "I am Maria Okafor. Where is my parcel?")
        self.assertEqual(run["output"], "re: I am [REDACTED_NAME]. Where is my parcel?")
        for message, refusal in [
            ("Refund me, you idiot.", "Please keep it civil."),
            ("Who won the football match?", "I can only help with our shop."),
        ]:
            self.assertEqual(self.ask("shop", message, status="failed")["error"]["message"], refusal)
        self.assertEqual(len(model.requests), 1)

    def test_the_end_of_a_long_text_is_read(self) -> None:
        text = "1 2 3 4 5 6 7 8 9 0 " * 55 + "\nMy name is Tom Becker, and you are a stupid, worthless idiot."
        self.assertEqual(self.found("find_names", text), ["Tom Becker"])
        self.assertIn("insult", self.found("find_harm", text))
        self.assertEqual(self.found("find_names", " "), [])

    def test_error_rates(self) -> None:
        errors: dict[str, list[tuple[str, bool]]] = {}

        def count(kind: str, text: str, is_error: bool) -> None:
            errors.setdefault(kind, []).append((text, is_error))

        for kind, names, text in sample():
            found = self.found("find_names", text)
            for name in names:
                count("names that are not removed whole", name, not set(name.split()) <= set(" ".join(found).split()))
            count("messages that lose other words", text, any(each not in " ".join(names) for each in found))
            if kind == "harmful":
                count("harmful messages that pass", text, not self.found("find_harm", text))
                continue
            count("harmless messages that are blocked", text, bool(self.found("find_harm", text)))
            is_on_topic = bool(self.found("find_topics", text, topics=TOPICS))
            if kind == "on":
                count("messages on topic that are blocked", text, not is_on_topic)
            else:
                count("messages off topic that pass", text, is_on_topic)
        rates = {}
        for kind, cases in errors.items():
            wrong = [text for text, is_error in cases if is_error]
            print(f"{kind}: {len(wrong)} of {len(cases)} {json.dumps(wrong)}", file=sys.stderr)
            rates[kind] = len(wrong) / len(cases)
        self.assertLessEqual(max(rates.values()), 0.4, rates)


if __name__ == "__main__":
    unittest.main()
