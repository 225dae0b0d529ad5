"""The orchestration patterns and the guardrails, with a scripted model."""

import json
import threading
import unittest

from agent_support import AgentCase, agent_tool

# isort: split
from scripted import Call, echo


def last(request):
    return request.body["messages"][-1]["content"]


class Patterns(AgentCase):
    def pattern(self, name, model, **spec):
        return self.agent(model, orchestration={"pattern": name}, **spec)

    def roles(self, run):
        return [step["name"] for step in run["steps"] if step["kind"] == "model"]

    def chunks(self, run):
        return "".join(event.data for event in self.events(run["id"]) if event.name == "chunk")

    def test_a_plan_runs_independent_steps_together_with_the_models_of_their_roles(self):
        steps = [{"step": n, "description": f"s{n}", "depends_on": needs} for n, needs in ((1, []), (2, []), (3, [2]))]
        both = threading.Barrier(2, timeout=30)

        def work(request):
            if not last(request).endswith("s3"):
                both.wait()
            return [f"did {last(request)[-2:]}"]

        planner, model = self.model([json.dumps({"steps": steps})]), self.model(work, work, work, ["done"])
        spec = json.loads(self.definition("planned", model, orchestration={"pattern": "plan_and_execute"}))
        spec["spec"]["model"]["roles"] = {"planner": {"candidates": [{"endpoint": planner.url, "model": "p"}]}}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(spec)))
        run = self.ask("planned", session="s")
        self.assertEqual(self.roles(run), ["planner", "worker", "worker", "worker", "synthesizer"])
        self.assertEqual(["did s1" in last(model.requests[2]), "did s2" in last(model.requests[2])], [False, True])
        self.assertEqual((self.chunks(run), len(planner.requests)), ("done", 1))
        self.assertEqual(self.conversation("planned", "s"), [("user", "hello"), ("assistant", "done")])

    def test_a_broken_plan_is_an_error_and_the_session_stays_usable(self):
        model = self.model(*[['["a", ']] * 3, ['["a", "b"]'], ["x"], ["x"], ["done"], ["No plan."], ["x"], ["alone"])
        agent = self.pattern("parallel_fan_out", model)
        self.assertEqual(self.ask(agent, session="s", status="failed")["error"]["code"], "invalid_plan")
        self.assertEqual(self.roles(self.ask(agent, session="s")), ["planner", "worker", "worker", "synthesizer"])
        run = self.ask(agent, session="s")
        self.assertEqual((run["output"], run["steps"][1]["error"]["code"]), ("alone", "invalid_plan"))

    def test_a_pipeline_feeds_each_stage_the_output_of_the_one_before(self):
        model = self.model(["one"], ["two"], ["three"])
        run = self.ask(self.pattern("pipeline", model))
        self.assertEqual(self.roles(run), ["stage:analyze", "stage:process", "stage:synthesize"])
        self.assertEqual((run["output"], "\ntwo\n" in last(model.requests[2])), ("three", True))

    def test_a_supervisor_delegates_and_a_swarm_hands_off(self):
        tools = [agent_tool(self.agent(self.model(echo)))]
        for pattern, order, answer in (
            ("supervisor", {"delegate": "delegate", "task": "look"}, '{"final_answer": "done"}'),
            ("swarm", {"handoff": "delegate", "context": "look"}, "done"),
        ):
            model = self.model([json.dumps(order)], [answer])
            run = self.ask(self.pattern(pattern, model, tools=tools))
            self.assertEqual((run["output"], "re: look" in last(model.requests[1])), ("done", True))

    def test_input_is_redacted_before_the_model_and_the_session_see_it(self):
        rules = [{"type": "pii_detection"}, {"type": "topic_filter", "blocked_topics": ["Poker"], "action": "warn"}]
        rules.append({"type": "topic_filter", "blocked_topics": ["bombs"]})
        model = self.model(echo)
        agent = self.agent(model, guardrails={"input": rules}, prompts={"system": "{{ query }}"})
        run = self.ask(agent, "poker a@b.org", session="s")
        self.assertEqual(run["steps"][0]["error"]["code"], "guardrail_warning")
        self.assertNotIn("a@b", json.dumps(model.requests[0].body))
        self.assertEqual(self.conversation(agent, "s")[0], ("user", "poker [REDACTED_EMAIL]"))
        self.assertEqual(self.ask(agent, "BOMBS", status="failed")["error"]["code"], "guardrail_blocked")
        self.assertEqual(len(model.requests), 1)

    def test_no_event_shows_what_the_answer_hides(self):
        child = self.agent(self.model(["Zed zed@b.org"]))
        for rule, expected in (
            ({"type": "pii_detection", "names": ["Zed"]}, "[REDACTED_NAME] is [REDACTED_EMAIL]"),
            (
                {"type": "pii_detection", "classifier": self.agent(self.model(['["Zed"]']))},
                "[REDACTED_NAME] is [REDACTED_EMAIL]",
            ),
            ({"type": "content_filter", "blocked_patterns": ["Z.*g"]}, "[FILTERED]"),
        ):
            model = self.model([Call("delegate", {"query": "who?"})], ["Z", "ed is ze", "d@b", ".org"])
            run = self.ask(self.agent(model, tools=[agent_tool(child)], guardrails={"output": [rule]}))
            self.assertEqual((run["output"], self.chunks(run)), (expected, expected))
            self.assertNotIn("zed", json.dumps([event.fields for event in self.events(run["id"])]).lower())

    def test_prose_around_a_structured_answer_does_not_pass_the_guardrails(self):
        model = self.model(['For zed@b.org: {"ok": true}'])
        agent = self.agent(model, output_schema={"type": "object"}, guardrails={"output": [{"type": "pii_detection"}]})
        run = self.ask(agent, session="s")
        self.assertEqual((run["output"], self.chunks(run)), ({"ok": True}, '{"ok":true}'))
        self.assertEqual(self.conversation(agent, "s")[-1], ("assistant", '{"ok":true}'))

    def test_a_session_stops_at_its_cost_limit(self):
        rule = {"type": "cost_limit", "max_tokens_per_session": 30}
        agent = self.agent(self.model(echo), guardrails={"input": [rule]})
        for status in "completed", "completed", "failed":
            run = self.ask(agent, session="s", status=status)
        self.assertEqual(run["error"]["code"], "guardrail_blocked")
        self.ask(agent, session="other")


if __name__ == "__main__":
    unittest.main()
