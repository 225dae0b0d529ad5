"""AG-UI, with the types of ag-ui-protocol."""

import json
import unittest

from agent_support import webhook_tool
from chat_support import IMAGE, OSLO, WEATHER, ChatCase, Thread, sent

# isort: split
from scripted import CUT, TOKENS_IN, Call, Status, echo

LOOKUP = Call("lookup", {"order": 7})
SHOWN = 'lookup({"order": 7})'


class Threads(ChatCase):
    def thread(self, agent, **fields):
        return Thread(self.node, agent, **fields).add(role="user", content="hi")

    def test_text_and_calls_of_both_sides(self):
        model, hook = self.model(["Look", "ing.", LOOKUP], [OSLO], echo), self.webhook(["shipped"])
        agent = self.agent(model, tools=[webhook_tool(hook)], prompts={"system": "Page {{ state.page }}."})
        context = [{"description": "Language", "value": "en"}]
        thread = self.thread(agent, tools=[WEATHER], context=context, state={"page": 2})
        (call,) = thread.run()["outcome"]["pendingToolCallIds"]
        end = thread.add(role="tool", toolCallId=call, content="rain").run(runId="second")
        self.assertEqual(
            (end["runId"], end["result"], end["usage"][0]["inputTokens"]), ("second", "re: rain", TOKENS_IN)
        )
        shown = ["hi", "Looking.", SHOWN, "shipped", 'weather({"city":"Oslo"})', "rain", "re: rain"]
        self.assertEqual(thread.shown, shown)
        given = ["Page 2.\n\nLanguage: en", "hi", ["lookup"], "shipped", ["weather"], "rain"]
        self.assertEqual([text for _, text in sent(model.requests[2])], given)
        thread.add(role="user", content="bye").run()
        self.assertEqual(model.requests[3].contents("user"), ["hi", "bye"])

    def test_a_thread_is_a_session_for_a_client_that_sends_one_message(self):
        model = self.model(["Seen."])
        thread = Thread(self.node, self.agent(model), forwardedProps={"user": "ann"})
        source = {"type": "data", "mimeType": "image/png", "value": IMAGE.split(",")[1]}
        thread.add(role="user", content=[{"type": "image", "source": source}]).run()
        thread.messages = []
        thread.add(role="user", content="bye").run()
        self.assertIn(IMAGE, str(model.requests[1].contents("user")[0]))
        run = self.get(f"/v1/runs/{thread.run_id}")
        self.assertEqual((run["session"], run["user"]), (thread.fields["threadId"], "ann"))

    def test_an_approval_is_an_interrupt(self):
        for entry, result in [
            ({"status": "resolved", "payload": True}, "shipped"),
            ({"status": "resolved", "payload": {"approved": True}}, "shipped"),
            ({"status": "resolved", "payload": {"approved": False, "why": "late"}}, "Error: the call was not approved"),
            ({"status": "cancelled"}, "Error: the call was not approved"),
        ]:
            agent, _, hook = self.approving()
            thread = self.thread(agent)
            (interrupt,) = thread.run()["outcome"]["interrupts"]
            self.assertEqual(interrupt["toolCallId"], thread.messages[-1]["toolCalls"][0]["id"])
            path, answer = f"/agui/{agent}", {"interruptId": interrupt["id"], **entry}
            for status, fields in [
                (409, {"messages": thread.messages[:1]}),
                (400, {"resume": [answer], "threadId": "another"}),
                (400, {"resume": [{**answer, "status": "resolved", "payload": "perhaps"}]}),
            ]:
                self.request("POST", path, json.loads(thread.body(**fields)), status=status)
            body = thread.body(resume=[answer])
            for _ in range(2):
                self.assertNotIn("outcome", thread.run(body))
                self.assertEqual(thread.shown[:-1], ["hi", "Looking.", SHOWN, result])
            self.assertEqual(len(hook.requests), int(result == "shipped"))

    def test_the_same_run_id_resumes_after_a_lost_connection(self):
        gate = self.gate()
        model = self.model(["one ", gate, "two"])
        thread = self.thread(self.agent(model))
        events = thread.events(thread.body(runId="r"))
        next(event for event in events if event["type"] == "TEXT_MESSAGE_CONTENT")
        events.close()
        for event in thread.events(thread.body(runId="r")):
            if event["type"] == "TEXT_MESSAGE_CONTENT":
                gate.set()
        self.assertEqual((thread.shown, len(model.requests)), (["hi", "one two"], 1))
        other = json.loads(thread.add(role="user", content="bye").body(runId="r"))
        self.assertIn("new runId", str(self.request("POST", f"/agui/{thread.agent}", other, status=409)))

    def test_a_snapshot_withdraws_text(self):
        gate = self.gate()
        thread = self.thread(self.agent(self.model(["partial", gate, CUT], ["whole"])))
        for event in thread.events(thread.body()):
            if event["type"] == "TEXT_MESSAGE_CONTENT":
                gate.set()
        self.assertEqual(thread.shown, ["hi", "whole"])

    def test_output_guardrails_hide_arguments_and_results(self):
        model, hook = self.model([LOOKUP], ["Done."]), self.webhook(["ann@example.com"])
        rules = {"output": [{"type": "pii_detection", "action": "redact"}]}
        thread = self.thread(self.agent(model, tools=[webhook_tool(hook)], guardrails=rules))
        thread.run()
        self.assertEqual(thread.shown, ["hi", "lookup({})", "", "Done."])

    def test_a_failure_and_a_cancel_end_the_stream(self):
        end = self.thread(self.agent(self.model([Status(500, "broken")]), primary={"max_retries": 0})).run()
        self.assertEqual((end["type"], end["code"]), ("RUN_ERROR", "model_provider_unavailable"))
        thread = self.thread(self.agent(self.model(["partial", self.gate()])))
        for event in thread.events(thread.body()):
            if event["type"] == "TEXT_MESSAGE_CONTENT":
                self.cancel(thread.run_id)
        self.assertEqual(event["outcome"], {"type": "cancelled"})

    def test_bad_input_is_refused(self):
        thread = self.thread(self.agent(self.model(echo)))
        good = json.loads(thread.body())
        self.request("POST", "/agui/missing", good, status=404)
        for fields in ({"runId": None}, {"messages": []}, {"tools": [{}]}, {"context": [1]}, {"resume": [{}]}):
            self.request("POST", f"/agui/{thread.agent}", {**good, **fields}, status=400)


if __name__ == "__main__":
    unittest.main()
