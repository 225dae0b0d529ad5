"""Astromesh's WebSocket when a node is killed."""

import asyncio

import aiohttp

from agent_support import AgentCase
from support import PATIENCE


class WebSocketFailover(AgentCase):
    node_names = ("alpha", "beta", "gamma")

    def setUp(self):
        for node in self.nodes:
            if not node.running:
                node.start("--bind", node.address)
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()

    def talk(self, model, victim):
        """Kills the node that `victim` chooses after the first token. Returns the run and later messages."""
        agent = self.agent(model, requires='name != "alpha"')

        async def talk():
            async with (
                aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(self.node.data / "api.sock"))) as client,
                client.ws_connect(f"http://node/v1/ws/agent/{agent}") as socket,
            ):
                await socket.send_json({"query": "where?"})
                status, token = [await socket.receive_json(timeout=PATIENCE) for _ in range(2)]
                self.assertEqual(token["content"], "It is ")
                victim(self.get(f"/v1/runs/{status['run']}")).kill()
                messages = []
                while (message := await socket.receive(timeout=PATIENCE)).type == aiohttp.WSMsgType.TEXT:
                    messages.append(message.json())
                    if messages[-1]["type"] in ("done", "error"):
                        break
                return status["run"], messages

        return asyncio.run(talk())

    def test_the_stream_continues_after_a_reset_if_the_executing_node_dies(self):
        model = self.model(["It is ", self.gate()], ["Shipped."])
        _, messages = self.talk(model, lambda run: next(n for n in self.nodes if n.name == run["steps"][0]["node"]))
        self.assertEqual(
            [(each["type"], each.get("content") or each.get("answer")) for each in messages],
            [("reset", None), ("token", "Shipped."), ("done", "Shipped.")],
        )

    def test_the_run_goes_on_if_the_node_of_the_connection_dies(self):
        gate = self.gate()
        run, messages = self.talk(self.model(["It is ", gate, "shipped."]), lambda _: self.node)
        self.assertEqual(messages, [])
        gate.set()
        self.assertEqual(list(self.events(run, node=self.nodes[1]))[-1].data["output"], "It is shipped.")
