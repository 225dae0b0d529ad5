"""The streams of A2A and MCP, with the official clients, when a node is killed."""

import asyncio
import contextlib
import json
import unittest

import mcp
from a2a import types
from a2a.client import A2AClientError

from protocol_support import (
    ProtocolCase,
    a2a_client,
    a2a_message,
    artifact_text,
    asynchronous,
    mcp_client,
    read_until_text,
    rpc,
)
from support import PATIENCE, UnixConnection

HELLO = {"input": "hello"}


class Failover(ProtocolCase):
    node_names = ("alpha", "beta", "gamma")

    def interrupted_agent(self):
        """Executes on alpha, where its model stops after the first word."""
        model = self.model(["partial", self.gate()], ["whole"])
        return self.agent(model, prefers=[{"weight": 100, "when": 'name == "alpha"'}])

    def kill_alpha(self):
        self.addCleanup(self.mesh.wait_replicas)
        self.addCleanup(self.mesh.wait_members, 3)
        self.addCleanup(self.node.start, "--bind", self.node.address)
        self.node.kill()

    @asynchronous
    async def test_an_a2a_stream_goes_on_or_is_resumed_at_another_node(self):
        alpha, beta, _ = self.nodes
        agent = self.interrupted_agent()
        async with a2a_client(alpha, agent) as near, a2a_client(beta, agent) as far:
            broken = near.send_message(a2a_message("hello"))
            task = (await read_until_text(broken, "partial"))[0].task
            surviving = far.subscribe(types.SubscribeToTaskRequest(id=task.id))
            events = await read_until_text(surviving, "partial")
            self.kill_alpha()
            with self.assertRaises(A2AClientError):
                await anext(broken)
            events += [event async for event in surviving]
        self.assertEqual(artifact_text(events), "whole")
        self.assertEqual(events[-1].status_update.status.state, types.TaskState.TASK_STATE_COMPLETED)

    @asynchronous
    async def test_mcp_calls_survive_the_node_that_executes_them(self):
        async def call(mode, is_partial):
            async def on_progress(_count, _total, message):
                if message == "partial":
                    is_partial.set()

            agent = self.interrupted_agent()
            async with mcp_client(self.nodes[1], mode) as client:
                return (await client.call_tool(agent, HELLO, progress_callback=on_progress)).content[0].text

        started = {mode: asyncio.Event() for mode in ("auto", "legacy")}
        calls = asyncio.gather(*(call(mode, event) for mode, event in started.items()))
        for event in started.values():
            await event.wait()
        self.kill_alpha()
        self.assertEqual(await calls, ["whole", "whole"])

    @asynchronous
    async def test_a_stateless_mcp_call_fails_with_the_node_that_serves_it(self):
        agent = self.interrupted_agent()

        async def on_progress(_count, _total, message):
            if message == "partial":
                self.kill_alpha()

        async with mcp_client(self.node, "auto") as client:
            with self.assertRaises(mcp.MCPError):
                await client.call_tool(agent, HELLO, progress_callback=on_progress)

    def messages(self, node, method, body, headers):
        """Yields the id and the message of each event."""
        connection = self.enterContext(contextlib.closing(UnixConnection(node.data / "api.sock", PATIENCE)))
        connection.request(method, "/mcp", body and json.dumps(body), {**headers, "Accept": "text/event-stream"})
        event = None
        for line in connection.getresponse():
            if line.startswith(b"id: "):
                event = line[4:].strip()
            elif line.startswith(b"data: {"):
                yield event, json.loads(line[6:])

    def test_an_mcp_stream_is_resumed_at_another_node_and_asks_again_there(self):
        alpha, beta, gamma = self.nodes
        start = rpc("initialize", {"protocolVersion": "2025-11-25", "capabilities": {"elicitation": {}}})
        session = {"Mcp-Session-Id": self.post("/mcp", start).headers["Mcp-Session-Id"]}
        call = rpc("tools/call", {"name": self.approving_agent(), "arguments": HELLO}, id=2)
        event, form = next(self.messages(alpha, "POST", call, session))
        self.kill_alpha()
        resumed = self.messages(beta, "GET", None, {**session, "Last-Event-ID": event})
        for result in 12345, {"action": "accept", "content": {"answer": True}}:
            answer = {"jsonrpc": "2.0", "id": form["id"], "result": result}
            gamma.wait_until("the answer is taken", lambda a=answer: self.post("/mcp", a, session, gamma).status == 202)
            _, form = next(resumed)
        self.assertEqual((form["id"], form["result"]["content"][0]["text"]), (2, "re: shipped"))


if __name__ == "__main__":
    unittest.main()
