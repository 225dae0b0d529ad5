"""A test case for agents. The tests of a class share one mesh; each test has its own agents and scripted servers."""

import itertools
import json
import threading

from support import Mesh, MeshCase, wait_until

# isort: split
import agent_client
from scripted import ModelHandler, ScriptedServer, WebhookHandler

API_KEY = "sk-test-Zq81xWv5Rk20pLm7"
ORDER_SCHEMA = {"type": "object", "properties": {"order": {"type": "integer"}}, "required": ["order"]}
NUMBERS = itertools.count()


def webhook_tool(server, name="lookup", **fields):
    tool = {"name": name, "type": "webhook", "url": f"{server.url}/{name}", "description": "Looks up an order."}
    return {**tool, "parameters": ORDER_SCHEMA, **fields}


def agent_tool(agent):
    return {"name": "delegate", "type": "agent", "agent": agent, "description": "Asks a colleague."}


def read_until(events, condition):
    """The events up to and including the first one that meets the condition."""
    seen = []
    for event in events:
        seen.append(event)
        if condition(event):
            return seen
    raise AssertionError(f"the stream ended without the expected event: {seen}")


def is_chunk(text):
    return lambda event: event.name == "chunk" and text in event.data


class AgentCase(MeshCase):
    node_names = ("alpha",)
    serves_tcp = False

    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        first, *others = cls.node_names
        environment = {"MODEL_KEY": API_KEY}
        flags = ["--http", f"{cls.mesh.address}:0"] if cls.serves_tcp else []
        cls.node = cls.mesh.create(first, *flags, environment=environment)
        cls.nodes = [cls.node, *(cls.mesh.join(name, *flags, environment=environment) for name in others)]
        cls.mesh.wait_settled()

    def setUp(self):
        """Replaces MeshCase's mesh for each test."""

    def gate(self):
        gate = threading.Event()
        self.addCleanup(gate.set)
        return gate

    def serve(self, handler, replies):
        server = ScriptedServer(handler, replies)
        self.addCleanup(server.close)
        return server

    def model(self, *replies):
        return self.serve(ModelHandler, replies)

    def webhook(self, *replies):
        return self.serve(WebhookHandler, replies)

    def definition(self, name, model, primary=None, **spec):
        primary = {"provider": "openai_compat", "endpoint": f"{model.url}/v1", "model": "scripted", **(primary or {})}
        spec = {"model": {"primary": primary}, **spec}
        return json.dumps({"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": name}, "spec": spec})

    def agent(self, model, name=None, **spec):
        """Applies an agent, and returns its name."""
        name = name or f"test.agent_{next(NUMBERS)}"
        agent_client.apply(self.nodes, name, self.definition(name, model, **spec))
        return name

    def request(self, method, path, body=None, headers=None, node=None, status=200):
        """The JSON of a response that must have this status."""
        if body is not None:
            body, headers = json.dumps(body), {"Content-Type": "application/json", **(headers or {})}
        response = (node or self.node).request(method, path, body, headers)
        self.assertEqual(response.status, status, response.body[:2000])
        return response.json if response.body else None

    def get(self, path, **options):
        return self.request("GET", path, **options)

    def post_run(self, agent, body, **options):
        return self.request("POST", f"/v1/agents/{agent}/run", body, **options)

    def ask(self, agent, text="hello", status="completed", **fields):
        """A run that must end with this status."""
        run = self.post_run(agent, {"input": text, **fields})
        self.assertEqual(run["status"], status, run)
        return run

    def start(self, agent, text="hello", **fields):
        return agent_client.start_run(self.node, agent, {"input": text, **fields})

    def stream(self, path, body=None, headers=None, node=None):
        stream = agent_client.EventStream(node or self.node, path, body, headers)
        self.addCleanup(stream.close)
        return iter(stream)

    def events(self, run, **options):
        return self.stream(f"/v1/runs/{run}/events", **options)

    def wait_run(self, run, status="completed", node=None):
        """Waits until the run has ended, which it must do with this status."""

        def ended():
            view = self.get(f"/v1/runs/{run}", node=node)
            return view if view["status"] in agent_client.FINAL_EVENTS else None

        view = (node or self.node).wait_until(f"run {run} ends", ended)
        self.assertEqual(view["status"], status, view)
        return view

    def runs(self, query, count):
        """The ids of the runs that match, once there are `count` of them."""
        wait_until(f"{count} runs match {query}", lambda: len(self.get(f"/v1/runs?{query}")["runs"]) == count)
        return [run["id"] for run in self.get(f"/v1/runs?{query}")["runs"]]

    def conversation(self, agent, session, **options):
        messages = self.get(f"/v1/agents/{agent}/sessions/{session}", **options)["messages"]
        return [(message["role"], message["content"]) for message in messages]

    def cancel(self, run, **options):
        return self.request("POST", f"/v1/runs/{run}/cancel", **options)

    def wait_hang_up(self, request):
        return wait_until("the node closes its request", lambda: request.hung_up)
