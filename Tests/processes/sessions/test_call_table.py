"""One table of conversations for YAML, Python and TypeScript: each kind of tool call, with each way to end.

call_table.py has the kinds. KIND chooses those whose names contain it.
"""

import itertools
import os
import unittest
from concurrent.futures import ThreadPoolExecutor

from agent_support import AgentCase
from api_support import need
from call_conversation import Conversation
from call_table import KINDS, NOT_EXECUTED, PAUSE, SECRET, Kind, Script, Scripts, Use, define, set_secret
from fixture_workers import start_plans, start_typescript
from sandbox_support import require_namespaces
from scripted import ModelHandler, ScriptedServer
from typescript_support import needs_typescript

CASES = itertools.count(1)
# A call that has timed out only waits, so some others go on beside it.
AT_ONCE = 4


def completes_and_is_rewound(talk):
    talk.begin()
    talk.check_steps(talk.finish("completed"))
    talk.check_messages(talk.script.prompts[-1], [talk.results()], [])
    talk.check_images(talk.script.prompts[-1])
    talk.check_next_turn([talk.results()], "Done.")
    removed = talk.rewind()["tool_calls"]
    talk.test.assertEqual([call["name"] for call in removed], [use.tool for use in talk.kind.uses])
    talk.check_note()
    talk.check_effects(talk.kind.effects[0])


def fails_at_the_model_and_is_retried(talk):
    talk.script.then = "fail"
    talk.begin()
    talk.check_steps(talk.finish("failed", "model_request_rejected"))
    talk.check_messages(talk.messages(), [talk.results()], ["[failed: model_request_rejected]"])
    talk.check_steps(talk.retry())
    talk.check_messages(talk.script.prompts[-1], [talk.results()], [])
    talk.check_images(talk.script.prompts[-1])
    talk.check_next_turn([talk.results()], "Done.")
    talk.check_effects(talk.kind.effects[0])


def is_canceled_and_retried(talk):
    talk.reach_hold()
    talk.check_steps(talk.cancel(), is_stopped=True)
    talk.check_messages(talk.messages(), [talk.results("stopped")], ["[canceled]"])
    talk.check_effects(talk.kind.effects[1])
    talk.check_steps(talk.retry())
    talk.check_effects(talk.kind.effects[2])
    # A retry asks the model again if no call was an effect. The session then keeps the stopped call too.
    is_asked_again = all(message["role"] != "tool" for message in talk.script.prompts[1])
    talk.test.assertFalse(is_asked_again and talk.kind.is_effect, "the model is asked again after an effect")
    talk.check_next_turn([talk.results("stopped")] * is_asked_again + [talk.results("retried")], "Done.")


def is_interrupted_and_rewound(talk):
    talk.reach_hold()
    talk.check_next_turn([talk.results("stopped")], "[canceled]", on_busy="interrupt")
    talk.check_steps(talk.finish("canceled"), is_stopped=True)
    talk.rewind()
    talk.check_note()
    talk.check_effects(talk.kind.effects[1])


def reaches_the_limit_of_rounds(talk):
    """A YAML agent executes the calls of the last reply that it allows, and a worker's chat does not."""
    talk.script.then = "call"
    talk.begin()
    talk.check_steps(talk.finish("failed", "max_iterations"))
    last = [(PAUSE, PAUSE.result if talk.agent == "yaml" else NOT_EXECUTED)]
    talk.check_next_turn([talk.results(), last], "[failed: max_iterations]")
    talk.check_effects(talk.kind.effects[0])


ENDINGS = [
    completes_and_is_rewound,
    fails_at_the_model_and_is_retried,
    is_canceled_and_retried,
    is_interrupted_and_rewound,
    reaches_the_limit_of_rounds,
]


class CallTable(AgentCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.scripts = Scripts()
        cls.server = ScriptedServer(ModelHandler, [cls.scripts.reply])
        cls.addClassCleanup(cls.server.close)
        define(cls.node, cls.server.url)

    def converse(self, agent, kind):
        self.scripts[case := next(CASES)] = Script(kind)
        return Conversation(self.node, agent, case, self.scripts)

    def play(self, agent, name, ending):
        if name == "image":
            require_namespaces()
        ending(self.converse(agent, KINDS[name]))

    def check_table(self, agent):
        names = [name for name, kind in KINDS.items() if agent in kind.agents and os.environ.get("KIND", "") in name]
        with ThreadPoolExecutor(AT_ONCE) as pool:
            rows = {row: pool.submit(self.play, agent, *row) for row in itertools.product(names, ENDINGS)}
            for (name, ending), played in rows.items():
                with self.subTest(f"{name}: {ending.__name__}"):
                    played.result()
        with self.subTest("a missing secret"):
            self.check_missing_secret(agent)
        with self.subTest("a call that is cut off"):
            self.check_cut_call(agent)

    def check_missing_secret(self, agent):
        """The run fails once the other call has ended, and its retry makes only the call that is due."""
        talk = self.converse(agent, Kind((Use("locked"), Use("pay")), "pay"))
        talk.begin()
        talk.finish("failed", "secret_unavailable")
        self.assertEqual((talk.script.effects, len(talk.script.prompts)), (["pay 20"], 1))
        set_secret(self.node, self.server.url)
        try:
            talk.retry()
        finally:
            need(self.node, "DELETE", SECRET)
        self.assertEqual((talk.script.effects, len(talk.script.prompts)), (["pay 20", "locked 20"], 2))
        talk.check_next_turn([talk.results()], "Done.")

    def check_cut_call(self, agent):
        talk = self.converse(agent, KINDS["plain" if agent == "yaml" else "own"])
        talk.script.is_cut = True
        talk.begin()
        talk.finish("completed")
        self.assertIn("was cut off at the token limit, and was not executed", talk.script.prompts[-1][-1]["content"])
        talk.check_effects(0)

    def test_yaml(self):
        self.check_table("yaml")

    def test_python(self):
        start_plans(self.mesh, self.node, "call_agents.py", SERVICES=self.server.url)
        self.check_table("python")

    @needs_typescript
    def test_typescript(self):
        start_typescript(self.mesh, self.node, "new", None, "call_agents.ts", SERVICES=self.server.url)
        self.check_table("typescript")


if __name__ == "__main__":
    unittest.main()
