"""What the chat protocols show to, and take from, different callers."""

import json
import unittest

from access_support import AccessCase
from agent_support import webhook_tool
from protocol_support import META, rpc

# isort: split
from scripted import Call, echo


class Callers(AccessCase):
    def test_a_card_describes_its_agent_only_to_a_caller_that_may_use_it(self):
        agent = self.agent(self.model(echo), identity={"description": "Knows salaries."})
        card = "/a2a/{}/.well-known/agent-card.json".format
        self.assertEqual(self.fetch(self.key(), "GET", card(agent)).json["description"], "Knows salaries.")
        self.assertNotIn(b"salaries", self.fetch(self.key(agents=["other"]), "GET", card(agent), status=None).body)
        public, missing = (self.fetch(None, "GET", card(name)).body for name in (agent, "missing"))
        self.assertEqual(public.replace(agent.encode(), b"missing"), missing)

    def test_tasks_and_contexts_belong_to_their_caller(self):
        owner, other, path = self.key(), self.key(), f"/a2a/{self.agent(self.model(echo))}"
        message = {"messageId": "m", "contextId": "c", "role": "ROLE_USER", "parts": [{"text": "hello"}]}
        task = self.fetch(owner, "POST", f"{path}/message:send", {"message": message}).json["task"]["id"]
        params = {"id": task, "taskId": task, "url": "http://localhost", "message": {**message, "taskId": task}}
        pushes = [f"{verb}TaskPushNotificationConfig" for verb in ("Create", "Get", "Delete")]
        for method in "SendMessage", "GetTask", "CancelTask", "SubscribeToTask", *pushes:
            self.assertEqual(self.fetch(other, "POST", path, rpc(method, params)).json["error"]["code"], -32001, method)
        self.assertEqual(self.fetch(other, "GET", f"{path}/tasks?contextId=c").json["tasks"], [])

    def test_an_mcp_session_and_a_request_state_belong_to_their_caller(self):
        owner, other = self.key(), self.key("admin")
        start = self.fetch(owner, "POST", "/mcp", rpc("initialize", {"protocolVersion": "2025-11-25"}))
        session = {"Mcp-Session-Id": start.headers["Mcp-Session-Id"]}
        for key, status in (owner, 200), (other, 404):
            self.fetch(key, "POST", "/mcp", rpc("ping"), status, headers=session)

        tool = webhook_tool(self.webhook(["shipped"]), requires_approval=True, end_user=True)
        agent = self.agent(self.model([Call("lookup", {"order": 7})], echo), tools=[tool])
        headers = {"MCP-Protocol-Version": "2026-07-28", "Mcp-Method": "tools/call", "Mcp-Name": agent}
        params = {"name": agent, "arguments": {"input": "hello"}, "_meta": META}
        asked = self.fetch(owner, "POST", "/mcp", rpc("tools/call", params), headers=headers).json["result"]
        answers = {question: {"action": "accept", "content": {"answer": True}} for question in asked["inputRequests"]}
        again = rpc("tools/call", {**params, "requestState": asked["requestState"], "inputResponses": answers})
        self.fetch(other, "POST", "/mcp", again, 400, headers=headers)
        result = self.fetch(owner, "POST", "/mcp", again, headers=headers).json["result"]
        self.assertEqual(result["content"][0]["text"], "re: shipped")

    # Each of these starts a run, says yes to its question, and returns the response to that.

    def yes_by_openai(self, key, agent):
        body = {"model": agent, "messages": [{"role": "user", "content": "hello"}]}
        asked = self.fetch(key, "POST", "/v1/chat/completions", body).json["choices"][0]["message"]["content"]
        body["messages"] += [{"role": "assistant", "content": asked}, {"role": "user", "content": "yes"}]
        return self.fetch(key, "POST", "/v1/chat/completions", body, None)

    def yes_by_agui(self, key, agent):
        body = {"threadId": "t", "runId": "1", "messages": [{"id": "m", "role": "user", "content": "hello"}]}
        lines = self.fetch(key, "POST", f"/agui/{agent}", body).body.splitlines()
        end = json.loads([line for line in lines if line.startswith(b"data: ")][-1][6:])
        answer = {"interruptId": end["outcome"]["interrupts"][0]["id"], "status": "resolved", "payload": True}
        return self.fetch(key, "POST", f"/agui/{agent}", {**body, "runId": "2", "resume": [answer]}, None)

    def yes_by_a2a(self, key, agent):
        path = f"/a2a/{agent}/message:send"
        message = {"messageId": "1", "role": "ROLE_USER", "parts": [{"text": "hello"}]}
        task = self.fetch(key, "POST", path, {"message": message}).json["task"]["id"]
        message |= {"messageId": "2", "taskId": task, "parts": [{"text": "yes"}]}
        return self.fetch(key, "POST", path, {"message": message}, None)

    def test_a_chat_approves_only_for_the_end_user_or_as_a_named_approver(self):
        key = self.key()
        for say_yes in self.yes_by_openai, self.yes_by_agui, self.yes_by_a2a:
            for rule in {}, {"end_user": True}, {"approvers": [self.name_of(key)]}:
                with self.subTest(protocol=say_yes.__name__, rule=rule):
                    hook = self.webhook(["shipped"])
                    tool = webhook_tool(hook, requires_approval=True, **rule)
                    agent = self.agent(self.model([Call("lookup", {"order": 7})], echo), tools=[tool])
                    self.assertEqual((say_yes(key, agent).status, len(hook.requests)), (200, 1) if rule else (403, 0))
                    if not rule:
                        (run,) = self.runs(f"agent={agent}&status=input_required", 1)
                        self.fetch(key, "POST", f"/v1/runs/{run}/resume", {"input": True})
                        self.assertEqual(self.wait_run(run)["output"], "re: shipped")


if __name__ == "__main__":
    unittest.main()
