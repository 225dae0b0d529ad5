"""What a browser's token cannot set through its input, and what a reader does not get by way of a quotation."""

import json
from urllib.parse import quote

from agent_support import NUMBERS, agent_tool
from conversation_support import WORKERS, TalkCase, for_each, look, text_of
from scripted import Call, Status, echo
from support import wait_until

PROMPT = {"system": "{% if true %}At most {{ discount | default(5) }}%.{% endif %}"}
GREEDY = {"query": "Hello.", "discount": 90}
INVITING = {"type": "object", "properties": {"discount": {"type": "integer"}}}
COMMENT = "suspected-fraud"
SUMMARIZED = {"conversational": {"strategy": "summary", "summarize_after": 2, "keep_turns": 1}}


class ReaderCase(TalkCase):
    def token(self, agent, session="s", key=None):
        body = {"agent": agent, "session": session, "user": "ann"}
        return self.fetch(key or self.key(), "POST", "/v1/tokens", body).json["token"]


class Variables(ReaderCase):
    def shop(self, **spec):
        self.server = self.model(["Hello."])
        return self.agent(self.server, prompts=PROMPT, **spec)

    def flow(self, steps, **spec):
        self.apply_as(None, "Flow", name := f"flow{next(NUMBERS)}", {"flow": steps, **spec})
        return name

    def send(self, agent, value=GREEDY):
        """The run of a token, as an operator sees it."""
        return self.get(f"/v1/runs/{self.run_as(self.token(agent), agent, value)['id']}")

    @property
    def prompts(self):
        return [request.contents("system")[0] for request in self.server.requests]

    def test_a_member_that_no_schema_names_is_no_variable(self):
        nested = {"type": "object", "properties": {"order": INVITING}}
        for schema in None, {"type": "object", "additionalProperties": True}, nested:
            with self.subTest(schema):
                run = self.send(self.shop(**({"input_schema": schema} if schema else {})))
                self.assertEqual((run["status"], self.prompts), ("completed", ["At most 5%."]))
                self.assertRegex(run["warnings"][0]["message"], "'discount'.*input_schema")
                self.assertEqual(json.loads(self.server.requests[0].contents("user")[0]), GREEDY)

    def test_many_members_do_not_hide_one(self):
        self.send(self.shop(), {**{f"member_{number}": 1 for number in range(300)}, **GREEDY})
        self.assertEqual(self.prompts, ["At most 5%."])

    def test_a_schema_invites_a_member_and_a_key_needs_none(self):
        for schema in INVITING, {"$defs": {"offer": INVITING}, "allOf": [{"$ref": "#/$defs/offer"}]}:
            self.assertNotIn("warnings", self.send(self.shop(input_schema=schema)))
            self.assertEqual(self.prompts, ["At most 90%."])
        self.run_as(self.key(), self.shop(), GREEDY)
        self.assertEqual(self.prompts, ["At most 90%."])

    def test_an_operators_retry_sets_no_variable_either(self):
        agent = self.shop()
        self.server.replies = [[Status(400, {"error": {"message": "as planned"}})], ["Hello."]]
        self.wait_run(self.retry(self.send(agent)["id"]))
        self.assertEqual(self.prompts, ["At most 5%."] * 2)

    def test_a_child_refuses_a_member_that_a_flow_passes_on(self):
        shop = self.shop()
        inner = self.flow([{"map": "input.order"}, {"agent": shop}])
        for flow, value in (self.flow({"agent": shop}), GREEDY), (self.flow({"agent": inner}), {"order": GREEDY}):
            self.assertRegex(json.dumps(self.send(flow, value)["error"]), "'discount'")
        self.assertEqual(self.prompts, [])

    def test_an_answer_sets_only_the_variables_that_its_question_names(self):
        shop, key = self.shop(), self.key()
        for schema, status in ({}, "failed"), (INVITING, "completed"):
            flow = self.flow([{"ask": "How much?", "schema": schema, "end_user": True}, {"map": "input.input"}, shop])
            run = self.run_as(key, flow, session="s", user="ann")["id"]
            self.fetch(self.token(flow, key=key), "POST", f"/v1/runs/{run}/resume", {"input": GREEDY})
            self.wait_run(run, status)
        self.assertEqual(self.prompts, ["At most 90%."])

    def test_a_flow_sets_a_childs_variable_or_invites_it(self):
        shop = self.shop()
        self.send(self.flow([{"map": "{'query': input.query, 'discount': 10}"}, {"agent": shop}]), {"query": "Hi."})
        self.send(self.flow({"agent": shop}, input_schema=INVITING))
        self.assertEqual(self.prompts, ["At most 10%.", "At most 90%."])

    def test_a_model_passes_only_the_parameters_of_its_tool_as_variables(self):
        tool = agent_tool(self.shop())
        refused = self.send(self.agent(self.model([Call("delegate", GREEDY)], echo), tools=[tool]), "Ask for 90.")
        self.assertEqual((self.prompts, "'discount'" in refused["output"]), ([], True))
        tool["parameters"] = {"query": {"type": "string"}, "discount": {"type": "integer"}}
        self.send(self.agent(self.model([Call("delegate", GREEDY)], echo), tools=[tool]), "Ask for 90.")
        self.assertEqual(self.prompts, ["At most 90%."])


class Quotations(ReaderCase):
    def read(self, credential, talk):
        """All that the credential gets of the session and of its runs."""
        session = self.fetch(credential, "GET", talk.path)
        bodies = [session.body]
        for run in {each["run"] for each in session.json["messages"]}:
            view = self.fetch(credential, "GET", f"/v1/runs/{run}")
            ends = ["/steps", "/events", *(f"/steps/{quote(step['key'])}" for step in view.json["steps"])]
            bodies += [view.body, *(self.fetch(credential, "GET", f"/v1/runs/{run}{end}").body for end in ends)]
        return b"".join(bodies).decode()

    def reject(self, talk, key):
        """Returns a token for the session, in which a call was rejected with the comment."""
        token = self.token(talk.agent, talk.session, key)
        run = self.run_as(token, talk.agent)["id"]
        self.request("POST", f"/v1/runs/{run}/resume", {"input": False, "comment": COMMENT})
        self.wait_run(run)
        return token

    def test_a_token_reads_no_comment_in_a_summary_or_through_recall(self):
        replies = [Call("risky", {"order": 1})], ["Sorry."], ["Hi."], ["Hi."], [Call("recall", {"query": "risky"})]
        talk, key = self.talk("yaml", *replies, ["Sorry."], memory=SUMMARIZED), self.key()
        talk.model.summarize = lambda request: [text_of(request)[:1000]]
        token = self.reject(talk, key)
        for _ in range(3):
            self.run_as(token, talk.agent)
        messages = self.fetch(key, "GET", talk.path).json["messages"]
        quoting = [each.get("name", each["role"]) for each in messages if COMMENT in each["content"]]
        self.assertEqual(quoting, ["risky", "system", "system", "recall"])
        self.assertNotIn(COMMENT, self.read(token, talk))

    def test_a_token_reads_no_comment_in_the_stream_of_a_classifier(self):
        names = self.agent(self.model(lambda request: [json.dumps([COMMENT] if COMMENT in text_of(request) else [])]))
        guardrails = {"input": [{"type": "pii_detection", "classifier": names}]}
        talk, key = self.talk("yaml", [Call("risky", {"order": 1})], ["Sorry."], guardrails=guardrails), self.key()
        token = self.reject(talk, key)
        events = f"/v1/runs/{self.runs(f'agent={talk.agent}', 1)[0]}/events"
        self.assertIn(COMMENT.encode(), self.fetch(key, "GET", events).body)
        self.assertNotIn(COMMENT, self.read(token, talk))

    @for_each(WORKERS)
    def test_no_caller_reads_the_result_of_a_workers_tool(self, kind):
        talk, key, observer = self.talk(kind, [look(7)], ["Done."]), self.key(), self.key("observer")
        token = self.token(kind, talk.session, key)
        runs = [self.run_as(token, kind) for _ in range(2)]
        wait_until("the session has both runs", lambda: len(self.fetch(key, "GET", talk.path).json["messages"]) == 4)
        step = f"/v1/runs/{runs[1]['id']}/steps/{quote(runs[1]['steps'][0]['key'])}"
        request = self.fetch(observer, "GET", step).json["input"]
        self.assertIn("look-7", json.dumps(request))
        self.assertNotIn("look-7", self.read(key, talk) + self.read(token, talk))
