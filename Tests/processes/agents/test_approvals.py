"""Tools that need a person's approval, through HTTP and the command line."""

import json
import subprocess

from agent_support import AgentCase, agent_tool, webhook_tool
from scripted import Call, echo


class Approvals(AgentCase):
    def paying_agent(self, *orders, **fields):
        self.hook = self.webhook(["paid"])
        model = self.model([Call("pay", {"order": order}) for order in orders], echo)
        return self.agent(model, tools=[webhook_tool(self.hook, "pay", requires_approval=True, **fields)])

    def resume(self, run, status=200, **body):
        return self.request("POST", f"/v1/runs/{run}/resume", body, status=status)

    def test_a_tool_runs_only_after_the_first_valid_answer(self):
        agent = self.paying_agent(7)
        run = self.ask(agent, status="input_required", session="s")
        question = run["question"]
        self.assertEqual(question["prompt"], 'Approve the call of pay with {"order":7}?')
        self.assertEqual(self.runs(f"agent={agent}&status=input_required", 1), [run["id"]])

        refused = self.post_run(agent, {"input": "hello?", "session": "s"}, status=409)
        self.assertEqual((refused["run"]["id"], refused["question"]), (run["id"], question))
        self.assertIn("must be boolean", self.resume(run["id"], 400, input="sure")["error"]["message"])
        self.resume(run["id"], 400, answer=True)
        self.resume(run["id"], 404, input=True, question="other")
        self.assertEqual(self.hook.requests, [])

        self.assertIsNone(self.resume(run["id"], input=True, by="ann", comment="checked")["question"])
        late = self.resume(run["id"], 409, input=False, question=question["id"])
        self.assertIn("already answered by ann", late["error"]["message"])
        ended = self.wait_run(run["id"])
        self.assertEqual((ended["output"], len(self.hook.requests)), ("re: paid", 1))
        answer = {"input": True, "by": "ann", "comment": "checked", "credential": "node:admin"}
        self.assertEqual(ended["steps"][1]["answer"], answer)

    def test_the_model_hears_who_rejected_a_call_and_why(self):
        result = self.node.command("run", self.paying_agent(7), "pay", "--json")
        self.assertEqual(result.returncode, 6, result.stderr)
        run = json.loads(result.stdout)["id"]
        self.assertIn("Approve the call of pay", self.succeed(self.node.command("runs", "show", run)).stdout)
        self.succeed(self.node.command("runs", "resume", run, "--reject", "--by", "bob", "--comment", "too much"))
        self.assertEqual(self.wait_run(run)["output"], "re: Error: bob rejected the call of pay: too much")
        self.refuse(self.node.command("runs", "resume", run, "yes"), 1, "no open question")
        self.assertEqual(self.hook.requests, [])

    def test_an_approval_expires(self):
        run = self.start(self.paying_agent(7, approval_timeout="50ms"))
        self.assertIn("nobody answered", self.wait_run(run)["output"])
        self.assertEqual(self.hook.requests, [])

    def test_chat_takes_the_next_lines_as_answers_to_the_questions_of_a_child(self):
        child = self.paying_agent(1, 2)
        parent = self.agent(self.model([Call("delegate", {"query": "pay"})], echo), tools=[agent_tool(child)])
        result = subprocess.run(
            [self.mesh.binary, "chat", parent, "--data", str(self.node.data)],
            input="pay\nperhaps\nyes\nno\n",
            capture_output=True,
            text=True,
            timeout=60,
        )
        self.assertEqual(self.succeed(result).stderr.count("Approve the call of pay"), 2)
        self.assertIn("must be boolean", result.stderr)
        self.assertEqual(len(self.hook.requests), 1)

    def test_a_budget_must_be_well_formed(self):
        agent = self.paying_agent(7)
        for budget in [5, {"tokens": "many"}, {"token": 5}, {"cost": -1}]:
            self.post_run(agent, {"input": "hi", "budget": budget}, status=400)
