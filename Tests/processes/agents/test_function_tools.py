"""Functions of a Python worker as tools of an agent."""

import os
import subprocess
import sys
from pathlib import Path

from memory_support import MemoryCase

SDK = Path(__file__).resolve().parents[3] / "cluster/sdk/python"
WORKER = """
from meshnode import AgentMesh, AgentSpec
from pydantic import BaseModel

mesh = AgentMesh()

class Pair(BaseModel):
    a: int
    b: int

@mesh.agent(AgentSpec(name="math.add", description="Adds."))
async def add(pair: Pair) -> int:
    return pair.a + pair.b

@mesh.agent
async def shout(text: str) -> str:
    return text.upper()

mesh.run()
"""


class FunctionTools(MemoryCase):
    def test_parameters_come_from_the_contract(self):
        add = {"name": "add", "type": "function", "function": "math.add"}
        agent = self.agent_with(add, {"name": "shout", "type": "function"})
        self.assertEqual(self.ask(agent, status="failed")["error"]["code"], "unknown_tool")

        environment = {**os.environ, "PYTHONPATH": str(SDK), "MESHNODE_DATA": str(self.node.data)}
        worker = subprocess.Popen([sys.executable, "-c", WORKER], env=environment)
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        self.node.wait_until("the functions are registered", lambda: len(self.get("/v1/agents")["agents"]) == 3)
        self.assertEqual(self.use(agent, "add", a=2, b=3), "5")
        described = self.tool_model.requests[0].body["tools"][0]["function"]
        self.assertEqual((described["description"], described["parameters"]["required"]), ("Adds.", ["a", "b"]))
        self.assertIn("/b: is missing", self.use(agent, "add", a=2))
        self.assertEqual(self.use(agent, "shout", input="hi"), "HI")
