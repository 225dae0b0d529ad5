"""Applying agents, and the commands `run`, `chat`, `agents` and `runs`."""

import json
import re
import signal
import subprocess
import unittest

from agent_support import AgentCase, agent_tool, webhook_tool
from scripted import Call, Status, echo
from support import PATIENCE, wait_until

VALID = """\
apiVersion: meshnode/v1
kind: Agent
metadata: {name: checked}
spec:
  model:
    primary:
      provider: openai_compat
      endpoint: ENDPOINT
      model: small
  prompts:
    system: "You work at {{ shop }}."
  tools:
    - name: lookup
      type: exec
      command: [cat]
"""
ESCAPES = "a\x1b[2Jb\x1b]0;title\x07c\x9b31md"
CONTROL = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f]")


class Apply(AgentCase):
    def setUp(self):
        self.server = self.model(echo)
        self.valid = VALID.replace("ENDPOINT", self.server.url)

    def apply_text(self, text, *flags):
        (self.mesh.folder / "agent.yaml").write_text(text)
        return self.node.command("apply", "-f", "agent.yaml", *flags)

    def test_a_mistake_is_refused_with_its_line_and_column(self):
        for old, new, line, word in [
            ("  prompts:", "  promts:", 10, "promts"),
            ("openai_compat", "skynet", 7, "skynet"),
            ("type: exec", "type: telepathy", 14, "telepathy"),
            ("{{ shop }}", "{% if shop %}", 11, "if"),
            ("model: small", "model: small\n      api_key: sk-in-the-file", 10, "api_key_env"),
        ]:
            with self.subTest(word):
                result = self.apply_text(self.valid.replace(old, new))
                self.refuse(result, 1, "agent.yaml", word)
                self.assertRegex(result.stderr, rf"\b{line}(:|, column )\d+")
                self.assertNotIn("sk-in-the-file", result.stderr)
        self.get("/v1/agents/checked", status=404)

    def test_a_dry_run_changes_nothing(self):
        self.assertIn("checked", self.succeed(self.apply_text(self.valid, "--dry-run")).stdout)
        self.get("/v1/agents/checked", status=404)

    def test_a_file_of_astromesh_is_accepted(self):
        self.succeed(self.apply_text(self.valid.replace("meshnode/v1", "astromesh/v1").replace("checked", "astro")))
        self.assertEqual(self.ask("astro", "hi", context={"shop": "Spokes"})["output"], "re: hi")

    def test_a_missing_agent_is_a_warning_and_a_cycle_is_an_error(self):
        def calling(name, other):
            return self.definition(name, self.server, tools=[agent_tool(other)])

        result = self.succeed(self.apply_text(calling("ping", "pong")))
        self.assertRegex(result.stdout + result.stderr, "(?i)warning.*pong")
        result = self.apply_text(calling("pong", "ping"))
        self.refuse(result, 1, "cycle", "ping", "pong")
        self.assertRegex(result.stderr, r"\b1(:|, column )\d+")
        self.refuse(self.apply_text(calling("selfish", "selfish")), 1, "cycle")
        self.get("/v1/agents/pong", status=404)

    def test_a_deleted_agent_takes_no_runs_and_keeps_its_finished_ones(self):
        agent = self.agent(self.server)
        run = self.ask(agent)
        self.succeed(self.node.command("delete", agent))
        self.post_run(agent, {"input": "hi"}, status=404)
        self.assertEqual(self.get(f"/v1/runs/{run['id']}"), run)


class Commands(AgentCase):
    def output(self, *arguments, **options):
        return self.succeed(self.node.command(*arguments, **options)).stdout

    def wait_text(self, command, text):
        self.node.wait_until(f"the command prints {text!r}", lambda: text in command.text())

    def test_run_prints_the_answer_on_stdout_and_tools_on_stderr(self):
        model = self.model([Call("lookup", {"order": 7})], echo)
        agent = self.agent(model, tools=[webhook_tool(self.webhook(["shipped"]))])
        result = self.succeed(self.node.command("run", agent, "where?", "--session", "ann"))
        self.assertEqual(result.stdout, "re: shipped\n")
        self.assertIn("lookup", result.stderr)
        run = json.loads(self.output("run", agent, "thanks", "--session", "ann", "--json"))
        self.assertEqual((run["status"], run["session"], run["output"]), ("completed", "ann", "re: thanks"))
        self.assertEqual(model.requests[-1].contents("user"), ["where?", "thanks"])

    def test_run_streams(self):
        gate = self.gate()
        command = self.mesh.spawn("run", self.agent(self.model(["one ", gate, "two"])), "count", node=self.node)
        self.wait_text(command, "one")
        gate.set()
        self.assertEqual(command.process.wait(PATIENCE), 0)
        self.assertIn("one two", command.text())

    def test_run_reports_failures(self):
        agent = self.agent(self.model([Status(401, {"error": {"message": "bad key"}})]))
        self.refuse(self.node.command("run", agent, "hi"), 1, "bad key", "api_key_env")
        self.refuse(self.node.command("run", "nobody", "hi"), 4, "nobody")
        self.refuse(self.node.command("runs", "show", "no-such-run"), 4, "no-such-run")

    def test_chat_holds_one_conversation(self):
        model = self.model(echo)
        agent = self.agent(model)
        self.assertRegex(self.output("chat", agent, input="one\ntwo\n"), "(?s)re: one.*re: two")
        self.assertEqual(model.requests[-1].contents("user"), ["one", "two"])
        self.output("chat", agent, "--session", "ann", input="three\n")
        self.assertEqual(self.conversation(agent, "ann"), [("user", "three"), ("assistant", "re: three")])

    def test_ctrl_c_cancels_each_answer_of_a_chat(self):
        model = self.model(["thinking", self.gate()])
        agent = self.agent(model)
        chat = self.mesh.spawn("chat", agent, node=self.node, stdin=subprocess.PIPE)
        self.addCleanup(chat.process.stdin.close)
        for count in (1, 2):
            chat.process.stdin.write(b"hello\n")
            chat.process.stdin.flush()
            wait_until("the answer streams", lambda count=count: chat.text().count("thinking") == count)
            chat.process.send_signal(signal.SIGINT)
            self.runs(f"agent={agent}&status=canceled", count)
        self.assertIsNone(chat.process.poll())

    def test_agents_and_runs_are_listed(self):
        agent, other = (self.agent(self.model(echo), identity={"description": "Repeats you."}) for _ in range(2))
        self.assertRegex(self.output("agents"), f"{agent} .*Repeats you")
        run, unrelated = self.ask(agent)["id"], self.ask(other)["id"]
        self.runs(f"agent={agent}&status=completed", 1)
        listing = self.output("runs", "list", "--agent", agent)
        self.assertRegex(listing, f"{run} .*completed")
        self.assertNotIn(unrelated, listing)
        self.assertEqual(json.loads(self.output("runs", "list", "--agent", agent, "-o", "json"))["runs"][0]["id"], run)

    def test_an_open_run_is_shown_watched_and_canceled(self):
        hook = self.webhook([self.gate()])
        model = self.model(["Let me look.", Call("lookup", {"order": 7})])
        run = self.start(self.agent(model, tools=[webhook_tool(hook)]))
        watch = self.mesh.spawn("runs", "watch", run, node=self.node)
        self.wait_text(watch, "Let me look.")
        self.wait_text(watch, "lookup")

        shown = self.output("runs", "show", run)
        self.assertRegex(shown, r"model#0 .*alpha.*\b11\b.*\b7\b")
        self.assertRegex(shown, "(?i)wait.*(lookup|model#0/0)")
        self.output("runs", "cancel", run)
        self.wait_run(run, "canceled")
        watch.process.wait(PATIENCE)
        self.assertIn("canceled", watch.text())

    def test_text_from_models_and_tools_cannot_control_the_terminal(self):
        hook = self.webhook([Status(500, ESCAPES)])
        model = self.model([Call("lookup", {"order": 7}), Call(ESCAPES, {})], [ESCAPES[:2], ESCAPES[2:]])
        agent = self.agent(model, tools=[webhook_tool(hook)], identity={"description": ESCAPES})
        results = [self.node.command("run", agent, ESCAPES), self.node.command("chat", agent, input="hi\n")]
        for run in self.runs(f"agent={agent}", 2):
            self.assertEqual(self.get(f"/v1/runs/{run}")["output"], ESCAPES)
            results += [self.node.command("runs", "show", run), self.node.command("runs", "watch", run)]
        for result in [*results, self.node.command("runs", "list"), self.node.command("agents")]:
            with self.subTest(result.args[1:]):
                self.assertNotRegex(self.succeed(result).stdout + result.stderr, CONTROL)
        self.assertIn("title", results[0].stdout)


if __name__ == "__main__":
    unittest.main()
