"""The protocols with a server of the official A2A SDK, across nodes, and when a node dies."""

import concurrent.futures
import contextlib
import json
import pathlib
import re
import unittest

import openai

from chat_support import ChatCase, Thread, checked, deltas, user
from protocol_support import ProtocolCase, rpc
from sdk_support import spawn_python
from support import PATIENCE, UnixConnection, wait_until

# isort: split
from scripted import Call, echo

HELLO = {"input": "hello"}


class PushCase(ProtocolCase):
    def send_with_push(self, agent, receiver):
        message = {"messageId": "m", "role": "ROLE_USER", "parts": [{"text": "hello"}]}
        push = {"url": f"http://localhost:{receiver.server_port}"}
        body = {"message": message, "configuration": {"returnImmediately": True, "taskPushNotificationConfig": push}}
        return self.request("POST", f"/a2a/{agent}/message:send", body)["task"]["id"]


class OneNode(PushCase):
    def test_many_tasks_are_listed_by_their_last_change(self):
        agent = self.approving_agent()
        oldest = self.ask(agent, status="input_required")["id"]
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            others = set(pool.map(lambda _: self.ask(agent, status="input_required")["id"], range(620)))
        self.request("POST", f"/v1/runs/{oldest}/resume", {"input": True})
        self.wait_run(oldest)
        tasks, token = [], ""
        for _ in range(7):
            page = self.get(f"/a2a/{agent}/tasks?pageSize=100&pageToken={token}")
            tasks, token = tasks + page["tasks"], page["nextPageToken"]
            self.assertEqual(page["totalSize"], 621)
        self.assertEqual(
            (tasks[0]["id"], sorted(task["id"] for task in tasks[1:]), token), (oldest, sorted(others), "")
        )
        times = [task["status"]["timestamp"] for task in tasks]
        self.assertEqual(times, sorted(times, reverse=True))

    def test_an_agent_on_the_official_server_is_a_tool(self):
        for interface in [("JSONRPC", "1.0"), ("HTTP+JSON", "1.0"), ("JSONRPC", "0.3")]:
            with self.subTest(interface):
                server = spawn_python(self.mesh, pathlib.Path(__file__).with_name("a2a_server.py"), *interface)
                url = wait_until("the server listens", lambda server=server: re.search(r"http://\S+\n", server.text()))
                tool = {"name": "greeter", "type": "a2a", "url": url[0].strip()}
                agent = self.agent(self.model([Call("greeter", {"query": "go"})], echo), tools=[tool])
                run = self.ask(agent, status="input_required")
                self.assertEqual(run["question"]["prompt"], "greeter: Your name?")
                self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": "Ann"})
                self.assertEqual(self.wait_run(run["id"])["output"], "re: Hello, Ann")

    def test_a_push_notification_that_a_crash_interrupts_is_sent_after_the_restart(self):
        receiver = self.webhook([self.gate()], [""])
        task = self.send_with_push(self.agent(self.model(echo)), receiver)
        receiver.wait_requests(1)
        self.node.kill()
        self.node.start()
        self.assertEqual(receiver.wait_requests(2).body["task"]["id"], task)


class ThreeNodes(PushCase):
    node_names = ("alpha", "beta", "gamma")

    def test_each_message_of_an_mcp_session_may_go_to_another_node(self):
        alpha, beta, gamma = self.nodes
        start = rpc("initialize", {"protocolVersion": "2025-11-25", "capabilities": {"elicitation": {}}})
        session = {"Mcp-Session-Id": self.post("/mcp", start, node=alpha).headers["Mcp-Session-Id"]}
        call = rpc("tools/call", {"name": self.approving_agent(), "arguments": HELLO}, id=2)
        with contextlib.closing(UnixConnection(beta.data / "api.sock", PATIENCE)) as connection:
            connection.request("POST", "/mcp", json.dumps(call), {**session, "Accept": "text/event-stream"})
            messages = (json.loads(line[6:]) for line in connection.getresponse() if line.startswith(b"data: {"))
            result = {"action": "accept", "content": {"answer": True}}
            answer = {"jsonrpc": "2.0", "id": next(messages)["id"], "result": result}
            self.assertEqual(self.post("/mcp", answer, session, gamma).status, 202)
            self.assertEqual(next(messages)["result"]["content"][0]["text"], "re: shipped")

        model = self.model([self.gate()])
        call = rpc("tools/call", {"name": self.agent(model), "arguments": HELLO}, id=3)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            response = pool.submit(self.post, "/mcp", call, session, beta)
            model.wait_requests(1)
            cancel = {"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": 3}}
            self.post("/mcp", cancel, session, gamma)
            self.assertIn("was canceled", response.result().json["result"]["content"][0]["text"])

    def test_the_end_is_pushed_after_the_node_that_took_the_task_has_died(self):
        model, receiver = self.model([self.gate()], ["done"]), self.webhook([""])
        task = self.send_with_push(self.agent(model, prefers=[{"weight": 100, "when": 'name == "alpha"'}]), receiver)
        model.wait_requests(1)
        self.addCleanup(self.mesh.wait_members, 3)
        self.addCleanup(self.node.start, "--bind", self.node.address)
        self.node.kill()
        pushed = receiver.wait_requests(1).body["task"]
        self.assertEqual((pushed["id"], pushed["artifacts"][0]["parts"]), (task, [{"text": "done"}]))


class KilledNode(ChatCase):
    node_names = ("alpha", "beta", "gamma")

    def test_the_streams_of_chat_completions_responses_and_agui(self):
        alpha, beta, _ = self.nodes
        client = self.client_of(beta)

        def agent():
            model = self.model(["partial", self.gate()], ["the whole answer"])
            return self.agent(model, prefers=[{"weight": 100, "when": 'name == "alpha"'}])

        chat = client.chat.completions.create(model=agent(), messages=[user("hi")], stream=True)
        next(chunk for chunk in chat if chunk.choices[0].delta.content)
        # These two lose the node that they are connected to, which also executes their runs.
        background = self.client.responses.create(model=agent(), input="hi", stream=True, background=True)
        response = next(background).response
        last = next(event for event in background if deltas([event]))
        connected, lost = (Thread(node, agent()).add(role="user", content="hi") for node in (beta, alpha))
        body = lost.body()
        streams = [connected.events(connected.body()), lost.events(body)]
        for events in streams:
            next(event for event in events if event["type"] == "TEXT_MESSAGE_CONTENT")
        alpha.kill()

        self.assertEqual(list(streams[0])[-1]["type"], "RUN_FINISHED")
        streams[1].close()
        lost.node = beta
        lost.run(body)
        self.assertEqual([connected.shown, lost.shown], [["hi", "the whole answer"]] * 2)
        background.close()
        for stream in (chat, client.responses.retrieve(response.id, stream=True, starting_after=last.sequence_number)):
            with self.assertRaises(openai.APIError) as raised:
                list(stream)
            self.assertEqual(raised.exception.code, "stream_reset")
        self.assertEqual(deltas(checked(client.responses.retrieve(response.id, stream=True))), "the whole answer")


if __name__ == "__main__":
    unittest.main()
